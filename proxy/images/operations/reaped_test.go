package operations

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"glimpse/backends/file"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/registry/image"
)

// A site is cut off for longer than its leases, and returns. The store then misses the unfinished file of a copy before
// the node renews the lease. Only with Gone does the job of the copy begin again at once.
func TestReapedCopyIsNoFaultOfItsStore(t *testing.T) {
	for name, c := range map[string]struct {
		interfere func(b *bench, unfinished string)
		want      image.Kind
	}{
		"reaper":          {func(b *bench, _ string) { b.db().ExpireUploadLeases(); b.reap() }, image.Gone},
		"another program": {func(b *bench, path string) { testkit.Must(b.t, os.Remove(path)) }, image.Unavailable},
		"database is away": {func(b *bench, path string) {
			b.reg.renewErr = image.Wrap(image.Unavailable, errors.New("away"), "The image registry is not available.")
			testkit.Must(b.t, os.Remove(path))
		}, image.Unavailable},
	} {
		t.Run(name, func(t *testing.T) {
			folder := t.TempDir()
			store, err := file.Open(t.Context(), file.Config{Folders: []file.Folder{{Path: folder}}})
			testkit.Must(t, err)
			defer store.Close()
			b := newBench(t, func(s *settings) {
				s.LeaseRenew = time.Hour
				s.Stores = append(s.Stores, origin.Store{ID: "site", Type: "file", Backend: store})
			})
			m := b.filled([]byte("data"))
			err = b.Copier.Copy(t.Context(), m, "site", func(int) {
				unfinished, err := filepath.Glob(filepath.Join(folder, ".glimpse-upload-*"))
				if err != nil || len(unfinished) != 1 {
					t.Fatalf("the unfinished files are %q: %v", unfinished, err)
				}
				c.interfere(b, unfinished[0])
			})
			if image.KindOf(err) != c.want || IsWriteError(err) == (c.want == image.Gone) {
				t.Errorf("got %v", err)
			}
			testkit.Must(t, b.Copier.Copy(t.Context(), m, "site", nil))
		})
	}
}
