//go:build servers

package node

import (
	"log/slog"
	"os"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"

	"golang.org/x/sys/unix"
)

func TestStatusNamesFullAndReadOnlyStores(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root for small file systems")
	}
	t.Parallel()
	dirs, sets := map[string]string{}, []string{"default_store=filled", "stores.archive.read_only=true"}
	for _, id := range []string{"filled", "frozen", "small", "archive"} {
		dirs[id] = testenv.MountPoint(t)
		testkit.Must(t, unix.Mount("tmpfs", dirs[id], "tmpfs", 0, "size=8m"))
		sets = append(sets, "stores."+id+".type=file", "stores."+id+".path="+dirs[id])
	}
	var log testkit.Log
	n := startNode(t, slog.New(slog.NewTextHandler(&log, nil)), sets...)
	for _, id := range []string{"filled", "archive"} {
		_ = os.WriteFile(dirs[id]+"/other", make([]byte, 8<<20), 0o600) // ends when the folder is full
	}
	testkit.Must(t, unix.Mount("", dirs["frozen"], "", unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	reasons := func() string { return strings.Join(n.status.NodeReport().Reasons, "\n") }
	testkit.WaitUntil(t, "the status names both stores before an upload fails", func() bool {
		return strings.Contains(reasons(), "filled is full") && strings.Contains(reasons(), "frozen is read-only")
	})
	u := n.user()
	for id, code := range map[string]int{"filled": 413, "frozen": 502, "small": 413} {
		path := u.create("")
		u.with("X-Image-Meta-Store", id).expect(code, "PUT", path+"/file", strings.Repeat("x", 9<<20))
		if status := u.show(path)["status"]; status != "queued" {
			t.Errorf("%s: the image is %s", id, status)
		}
	}
	log.WaitFor(t, "WARN", "msg=request", "full")
	_, metrics := n.get("ops/metrics")
	for _, want := range []string{`refuses_writes{reason="full",store="filled"} 1`, `free_bytes{store="filled"} 0`, `{kind="store_read_only"} 1`} {
		if !strings.Contains(metrics, want) {
			t.Errorf("the metrics lack %s", want)
		}
	}
	if code, _ := n.get("ops/readyz"); code != 200 || strings.Contains(reasons(), "small") {
		t.Errorf("readiness %d: %s", code, reasons())
	}

	testkit.Must(t, os.Remove(dirs["filled"]+"/other"))
	testkit.Must(t, unix.Mount("", dirs["frozen"], "", unix.MS_REMOUNT, ""))
	testkit.WaitUntil(t, "the problems end", func() bool { return reasons() == "" })
}
