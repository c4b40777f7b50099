package node

import (
	"io"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// The store sends 20 MiB/s. A client receives the first bytes of an image with 64 MiB long
// before the store has sent the last byte.
func TestDownloadStartsBeforeStoreIsRead(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "image")
	nodetest.WriteRandom(t, file, 64<<20)
	n := testenv.Glimpse(t)
	a := nodetest.On(t, n.API)
	id := a.Create("slow", "raw")
	a.Upload(id, file)
	n.Stop()
	n.Start("stores.main.rate_limit=20MiB")
	resp := a.Do("GET", "/v2/images/"+id+"/file", nil)
	defer resp.Body.Close()
	_, err := io.ReadFull(resp.Body, make([]byte, 1<<20))
	testkit.Must(t, err)
	if read := nodetest.ReadMetric(t, n, `glimpse_origin_read_bytes_total{for="fill",store="main"}`); read >= 64<<20 {
		t.Errorf("the first MiB came when %v bytes had been read", read)
	}
	_, err = io.Copy(io.Discard, resp.Body)
	testkit.Must(t, err)
}

func TestDrainLetsTransfersFinish(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "image")
	nodetest.WriteRandom(t, file, 32<<20)
	for _, cut := range []bool{false, true} {
		n := testenv.Glimpse(t)
		a := nodetest.On(t, n.API)
		id := a.Create("drain", "raw")
		a.Upload(id, file)
		n.Stop()
		n.Start("stores.main.rate_limit=8MiB")
		resp := a.Do("GET", "/v2/images/"+id+"/file", nil)
		defer resp.Body.Close()
		_, err := io.ReadFull(resp.Body, make([]byte, 1<<20))
		testkit.Must(t, err)
		n.Signal(syscall.SIGTERM)
		testkit.WaitUntil(t, "not ready any more", func() bool {
			code, _ := nodetest.On(t, n.Ops).Text("GET", "/readyz", "")
			return code == 503
		})
		if cut {
			n.Signal(syscall.SIGTERM)
		}
		rest, err := io.ReadAll(resp.Body)
		if finished := err == nil && len(rest) == 31<<20; finished == cut {
			t.Errorf("second signal %v: %d bytes more, %v", cut, len(rest), err)
		}
		select {
		case <-n.Done():
		case <-time.After(testenv.Limit):
			t.Error("the node does not end")
		}
		n.MarkStopped()
	}
}
