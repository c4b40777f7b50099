//go:build servers

package doctor

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/proxy/origin"
	"glimpse/registry/sqlstore"

	"golang.org/x/sys/unix"
)

func TestNearlyFullStoreIsNamed(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root for a small file system")
	}
	dir := t.TempDir()
	testkit.Must(t, unix.Mount("tmpfs", dir, "tmpfs", 0, "size=100m"))
	t.Cleanup(func() { testkit.Must(t, unix.Unmount(dir, 0)) })
	c, err := config.Load("", nil, []string{"data_dir=" + t.TempDir(), "stores.main.path=" + dir})
	testkit.Must(t, err)
	filler, err := os.Create(filepath.Join(dir, "filler"))
	testkit.Must(t, err)
	defer filler.Close()
	n := Node{Config: c}
	n.FilesIn = func(context.Context, *sqlstore.DB, string, int) ([]string, error) { return nil, nil }
	for _, step := range []struct{ usedMiB, findings int }{{96, 0}, {98, 1}} {
		testkit.Must(t, unix.Fallocate(int(filler.Fd()), 0, 0, int64(step.usedMiB)<<20))
		var r Report
		_, err := n.checkStore(t.Context(), origin.Store{ID: "main", Backend: mem.New("main")}, &r)
		testkit.Must(t, err)
		if len(r.Findings) != step.findings || step.findings > 0 && r.Findings[0].Kind != StoreFull {
			t.Errorf("%d of 100 MiB are used: %+v", step.usedMiB, r.Findings)
		}
	}
}
