package integrity

import (
	"bytes"
	"cmp"
	"crypto/sha512"
	"database/sql"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// coldWebImage returns a node that has the manifest of an image, but must read its data from a web server. The server
// calls send for each part of a response, with the part's offset in the image.
func coldWebImage(t *testing.T, data []byte, send func(off int64, part []byte)) (n *testenv.Node, id string) {
	var isCold atomic.Bool
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		file := readerAtFunc(func(p []byte, off int64) (int, error) {
			k, err := bytes.NewReader(data).ReadAt(p, off)
			if isCold.Load() {
				send(off, p[:k])
			}
			return k, err
		})
		w.Header().Set("Content-Type", "application/octet-stream")
		http.ServeContent(w, r, "", time.Unix(1, 0), io.NewSectionReader(file, 0, int64(len(data))))
	}))
	t.Cleanup(web.Close)
	n = testenv.Glimpse(t, append([]string{"cache.disk.size=0", "audit.store_period=0s"}, nodetest.WebStore...)...)
	a := nodetest.On(t, n.API)
	id = a.Create("web", "raw")
	db := nodetest.RegistryOf(t, n)
	defer db.Close()
	recordHash(t, db, id, data)
	nodetest.ActivateIn(t, db, id, "web", web.URL+"/image", len(data))
	testkit.Eventually(t, func() (bool, string) {
		a.CanDownload(id)
		code, body := a.Text("GET", "/glimpse/v1/images/"+id+"/manifest", "")
		return code == http.StatusOK, body
	})
	n.Stop()
	isCold.Store(true)
	n.Start()
	return n, id
}

// recordHash writes the hash of an image into its record, as a Glance does.
func recordHash(t *testing.T, db *sql.DB, id string, data []byte) {
	hash := fmt.Sprintf("%x", sha512.Sum512(data))
	_, err := db.Exec("UPDATE images SET os_hash_algo = 'sha512', os_hash_value = ? WHERE id = ?", hash, id)
	testkit.Must(t, err)
}

type readerAtFunc func(p []byte, off int64) (int, error)

func (f readerAtFunc) ReadAt(p []byte, off int64) (int, error) { return f(p, off) }

// The store's first answer has a wrong byte near its start, and is slow enough for a node to pass that byte on.
func TestWrongAnswerOfStoreCutsNoClient(t *testing.T) {
	t.Parallel()
	for _, inFront := range []bool{false, true} {
		var hasLied atomic.Bool
		data := testkit.DataBytes(t, 6<<20)
		n, id := coldWebImage(t, data, func(off int64, part []byte) {
			if off > 0 && off < 1<<20 && len(part) > 1<<10 && !hasLied.Swap(true) {
				part[0] ^= 1
			}
			time.Sleep(time.Millisecond)
		})
		if inFront {
			n = testenv.Glimpse(t, "registry.url="+n.URL(""))
		}
		code, got := nodetest.On(t, n.API).Text("GET", "/v2/images/"+id+"/file", "")
		if got != string(data) || !hasLied.Load() {
			t.Errorf("in front: %t; the answer %d has %d other bytes", inFront, code, len(got))
		}
	}
}

// glimpse pull takes a silent node for dead. The store sends the rest of the chunk only after pull has got the start.
func TestPullGetsChunkWhileItArrives(t *testing.T) {
	t.Parallel()
	data, hasArrived := testkit.DataBytes(t, 3<<20), make(chan struct{})
	n, id := coldWebImage(t, data, func(off int64, _ []byte) {
		if off >= 2<<20 {
			select {
			case <-hasArrived:
			case <-t.Context().Done():
			}
		}
	})
	var passed atomic.Int64
	between := proxyTo(t, n.API, func(r *http.Request, part []byte) error {
		isData := strings.HasSuffix(r.URL.Path, "/file")
		if size := int64(len(part)); isData && passed.Load() < 1<<20 && passed.Add(size) >= 1<<20 {
			close(hasArrived)
		}
		return nil
	})
	file := filepath.Join(t.TempDir(), "image")
	nodetest.CommandRunner{T: t, Endpoint: between}.MustRun("pull", id, file)
	if got, err := os.ReadFile(file); err != nil || !bytes.Equal(got, data) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}

// proxyTo returns the URL of a proxy for an address. pass can change each part of a response, or cut the response.
func proxyTo(t *testing.T, address string, pass func(r *http.Request, part []byte) error) string {
	s := httptest.NewServer(&httputil.ReverseProxy{
		FlushInterval: -1, ErrorLog: log.New(io.Discard, "", 0),
		Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: address}) },
		ModifyResponse: func(resp *http.Response) error {
			resp.Body = passingBody{resp.Body, func(part []byte) error { return pass(resp.Request, part) }}
			return nil
		},
	})
	t.Cleanup(func() { s.CloseClientConnections(); s.Close() })
	return s.URL
}

type passingBody struct {
	io.ReadCloser
	pass func(part []byte) error
}

func (b passingBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if n > 0 {
		err = cmp.Or(b.pass(p[:n]), err)
	}
	return n, err
}
