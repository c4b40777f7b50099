package integrity

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// restingClient pauses after every few MiB, so that data waits in the connection.
type restingClient struct {
	io.Reader
	read int
}

func (r *restingClient) Read(b []byte) (int, error) {
	if r.read > 9<<20 {
		r.read = 0
		time.Sleep(50 * time.Millisecond)
	}
	n, err := r.Reader.Read(b)
	r.read += n
	return n, err
}

// The kernel sends chunks from the memory of the cache, also after they were evicted.
func TestPausingClientsGetEvictedChunks(t *testing.T) {
	t.Parallel()
	n := testenv.Glimpse(t, "cache.memory.size=64MiB", "cache.disk.size=0")
	a := nodetest.On(t, n.API)
	var ids []string
	var data [][]byte
	for i := range 3 {
		file := filepath.Join(t.TempDir(), "in")
		nodetest.WriteRandom(t, file, 40<<20)
		b, err := os.ReadFile(file)
		testkit.Must(t, err)
		ids, data = append(ids, a.Create(fmt.Sprint("image ", i), "raw")), append(data, b)
		a.Upload(ids[i], file)
	}
	var g errgroup.Group
	for client := range 6 {
		g.Go(func() error {
			for i := range 4 {
				i = (i + client/2) % len(ids)
				resp := a.Do("GET", "/v2/images/"+ids[i]+"/file", nil)
				err := nodetest.CompareStreams(&restingClient{Reader: resp.Body}, bytes.NewReader(data[i]))
				resp.Body.Close()
				if err != nil {
					return fmt.Errorf("image %d: %w", i, err)
				}
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		t.Error(err)
	}
}
