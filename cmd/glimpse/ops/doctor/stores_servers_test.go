//go:build servers

package doctor

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"glimpse/backends/open"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/proxy/images/origin"
	"glimpse/registry/sqlstore"

	"golang.org/x/sys/unix"
)

func TestNearlyFullStoreIsNamed(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root for a small file system")
	}
	dir := testenv.MountPoint(t)
	testkit.Must(t, unix.Mount("tmpfs", dir, "tmpfs", 0, "size=100m"))
	t.Cleanup(func() { testkit.Must(t, unix.Unmount(dir, 0)) })
	c, err := config.Load("", nil, []string{"data_dir=" + t.TempDir(), "stores.main.path=" + dir})
	testkit.Must(t, err)
	store, err := open.Open(t.Context(), "main", diagnosis.DecodeStores(c)["main"])
	testkit.Must(t, err)
	defer store.Close()
	filler, err := os.Create(filepath.Join(dir, "filler"))
	testkit.Must(t, err)
	defer filler.Close()
	n := Node{
		Config:  c,
		FilesIn: func(context.Context, *sqlstore.DB, string, int) ([]string, error) { return nil, nil },
	}
	for _, step := range []struct{ usedMiB, findings int }{{85, 0}, {92, 1}, {99, 1}} {
		testkit.Must(t, unix.Fallocate(int(filler.Fd()), 0, 0, int64(step.usedMiB)<<20))
		var r Report
		_, err := n.checkStore(t.Context(), origin.Store{ID: "main", Backend: store}, &r)
		testkit.Must(t, findRefusal("main", err, &r))
		if len(r.Findings) != step.findings || step.findings > 0 && r.Findings[0].Kind != diagnosis.StoreFull {
			t.Errorf("%d of 100 MiB are used: %+v", step.usedMiB, r.Findings)
		}
	}
}
