//go:build servers

package faults

import (
	"bytes"
	"context"
	"database/sql"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/backends/driver"
	"glimpse/backends/open"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// pausingServer is a web server that pauses in the middle of each response.
type pausingServer struct {
	*httptest.Server
	reached  chan struct{} // a client has received the first half
	released chan struct{} // closed when the server continues
}

func newGate(t *testing.T, data []byte) *pausingServer {
	g := &pausingServer{reached: make(chan struct{}, 100), released: make(chan struct{})}
	g.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("ETag", `"v1"`)
		http.ServeContent(w, r, "", time.Time{}, &pausingReader{bytes.NewReader(data), g, r.Context(), int64(len(data) / 2)})
	}))
	t.Cleanup(g.Close)
	return g
}

type pausingReader struct {
	*bytes.Reader
	g   *pausingServer
	ctx context.Context
	at  int64
}

func (b *pausingReader) Read(p []byte) (int, error) {
	left := b.at - (b.Size() - int64(b.Len()))
	if left > 0 {
		return b.Reader.Read(p[:min(int64(len(p)), left)])
	}
	select {
	case b.g.reached <- struct{}{}:
	default:
	}
	select {
	case <-b.g.released:
	case <-b.ctx.Done():
		return 0, io.ErrUnexpectedEOF
	}
	return b.Reader.Read(p)
}

// A killed copy leaves unfinished data. After its lease expires, this data is deleted.
// Another running copy is not affected.
func TestUnfinishedCopyIsDeletedAfterKill(t *testing.T) {
	t.Parallel()
	for name, second := range map[string]func(t *testing.T) (keys map[string]any){
		"file": func(t *testing.T) map[string]any { return map[string]any{"type": "file", "path": t.TempDir()} },
		"s3": func(t *testing.T) map[string]any {
			s := testenv.Versitygw(t)
			return map[string]any{
				"type": "s3", "endpoint": s.URL, "bucket": "copies", "access_key": s.Access, "secret_key": s.Secret, "create_bucket": true, "part_size": "8MiB",
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			killCopy(t, second(t))
		})
	}
}

func killCopy(t *testing.T, keys map[string]any) {
	data := testkit.DataBytes(t, 24<<20)
	sets := []string{"stores.web.type=http", "stores.web.allowed_hosts=[127.0.0.1]", "import.allowed_ports=[]"}
	for k, v := range keys {
		if b, ok := v.(bool); ok {
			v = map[bool]string{true: "true", false: "false"}[b]
		}
		sets = append(sets, "stores.second."+k+"="+v.(string))
	}
	n := testenv.Glimpse(t, sets...)
	a := nodetest.On(t, n.API)
	args := func(args ...string) []string { return append(append([]string{"store"}, args...), n.Args()...) }
	clean := func(want string) {
		t.Helper()
		if out := testenv.Run(t, nil, testenv.Binary(t), args("clean")...); !strings.Contains(out, want) {
			t.Errorf("store clean: %s, not %s", out, want)
		}
	}
	unfinished := listUnfinished(t, keys)
	begin := func() (*exec.Cmd, *pausingServer, *bytes.Buffer) {
		t.Helper()
		g, id := newGate(t, data), a.Create("copied", "raw")
		nodetest.ActivateAt(t, n, id, "web", g.URL+"/image", len(data))
		var out bytes.Buffer
		cmd := exec.Command(testenv.Binary(t), args("copy", "--to", "second", id)...)
		cmd.Env, cmd.Stdout, cmd.Stderr = testenv.Environ(), &out, &out
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		older := unfinished()
		testkit.Must(t, cmd.Start())
		select {
		case <-g.reached:
		case <-time.After(testenv.Limit):
			t.Fatalf("the copy does not read: %s", &out)
		}
		// The reaper of the node may delete an older copy at any time, so the number of copies says nothing.
		testkit.WaitUntil(t, "the copy transfers data", func() bool {
			return slices.ContainsFunc(unfinished(), func(at backends.Locator) bool { return !slices.Contains(older, at) })
		})
		return cmd, g, &out
	}

	killed, _, _ := begin()
	testkit.Must(t, killed.Process.Kill())
	_ = killed.Wait()
	clean("deleted 0 unfinished uploads and copies, kept 1")
	expireLeases(t, n)
	live, g, out := begin()
	clean("kept 1") // the reaper of the node may have deleted it already
	if left := len(unfinished()); left != 1 {
		t.Errorf("%d unfinished copies, want the one that is running", left)
	}
	close(g.released)
	if err := live.Wait(); err != nil {
		t.Errorf("the running copy: %v\n%s", err, out)
	}
	clean("deleted 0 unfinished uploads and copies, kept 0")
	if out := testenv.Run(t, nil, testenv.Binary(t), args("verify", "second")...); !strings.Contains(out, "1 images read, 0 damaged") {
		t.Errorf("store verify: %s", out)
	}
	if left := len(unfinished()); left != 0 {
		t.Errorf("%d unfinished copies are left", left)
	}
}

// listUnfinished returns a function that lists the unfinished uploads in a store.
func listUnfinished(t *testing.T, keys map[string]any) func() []backends.Locator {
	t.Helper()
	c, err := open.Decode("second", keys, driver.Dirs{Data: t.TempDir(), Config: t.TempDir()})
	testkit.Must(t, err)
	s, err := open.Open(t.Context(), "second", c)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, s.Close()) })
	return func() (all []backends.Locator) {
		t.Helper()
		testkit.Must(t, s.Pending(t.Context(), func(at backends.Locator, _ time.Time) error { all = append(all, at); return nil }))
		return all
	}
}

// expireLeases ends the leases of all uploads and copies.
func expireLeases(t *testing.T, n *testenv.Node) {
	t.Helper()
	d, err := sql.Open("sqlite", filepath.Join(n.Dir, "registry.db")+"?_pragma=busy_timeout(5000)")
	testkit.Must(t, err)
	defer d.Close()
	_, err = d.ExecContext(t.Context(), "UPDATE glimpse_uploads SET lease_until = 0 WHERE state = 'live'")
	testkit.Must(t, err)
}
