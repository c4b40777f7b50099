//go:build servers

package integrity

import (
	"bytes"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

// flipStoredByte changes one byte of a file, but not its size and time. A second call restores the byte.
func flipStoredByte(file string, at int64) error {
	f, err := os.OpenFile(file, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	b := make([]byte, 1)
	if _, err := f.ReadAt(b, at); err != nil {
		return err
	}
	b[0] ^= 1
	if _, err := f.WriteAt(b, at); err != nil {
		return err
	}
	return os.Chtimes(file, info.ModTime(), info.ModTime())
}

// rottedTwins are two images with the same data on a node with an empty cache. The object of one has rotted.
type rottedTwins struct {
	nodetest.API
	node          *testenv.Node
	database      *faulttest.Proxy
	dsn           string
	rotted, sound string
	data          []byte
}

// newRottedTwins starts the node with the binary, or with the current one for "".
func newRottedTwins(t *testing.T, binary string) *rottedTwins {
	t.Helper()
	r := &rottedTwins{dsn: testenv.MariaDB(t), data: testkit.DataBytes(t, 6<<20)}
	var url string
	r.database, url = faulttest.ProxyURL(t, r.dsn)
	store, cache := t.TempDir(), filepath.Join(t.TempDir(), "cache")
	r.node = testenv.NewGlimpse(t, "registry.url="+url, "stores.main.path="+store, "stores.main.cache=on", "cache.disk.path="+cache)
	if binary != "" {
		r.node.SetBinary(binary)
	}
	r.node.Start()
	r.API = nodetest.On(t, r.node.API)
	r.rotted, r.sound = r.Create("rotted", "raw"), r.Create("sound", "raw")
	for _, id := range []string{r.rotted, r.sound} {
		r.Expect(204, "PUT", "/v2/images/"+id+"/file", string(r.data), "Content-Type", "application/octet-stream")
	}
	r.node.Stop()
	testkit.Must(t, os.RemoveAll(cache))
	objects, err := filepath.Glob(filepath.Join(store, r.rotted+"*"))
	testkit.Must(t, err)
	testkit.Must(t, flipStoredByte(objects[0], 5<<20))
	r.node.Start()
	return r
}

// download returns "correct", "wrong" or "refused", which includes a cut response.
func (r *rottedTwins) download(id string) string {
	resp := r.Do("GET", "/v2/images/"+id+"/file", nil)
	defer resp.Body.Close()
	switch b, err := io.ReadAll(resp.Body); {
	case err != nil || resp.StatusCode >= http.StatusInternalServerError:
		return "refused"
	case bytes.Equal(b, r.data):
		return "correct"
	}
	return "wrong"
}

// readInOutage downloads an image that the node has only found before the database went away.
func (r *rottedTwins) readInOutage(id string) string {
	r.Expect(200, "HEAD", "/v2/images/"+id+"/file", "")
	r.database.SetCut(true)
	defer testkit.WaitUntil(r.T, "the database answers again", func() bool {
		code, _ := r.Text("GET", "/v2/images", "")
		return code == http.StatusOK
	})
	defer r.database.SetCut(false)
	return r.download(id)
}

func TestRottedByteIsNotServedDuringOutage(t *testing.T) {
	t.Parallel()
	r := newRottedTwins(t, "")
	if got := r.readInOutage(r.rotted); got != "refused" {
		t.Errorf("the rotted image is %s", got)
	}
	for _, from := range []string{"its store", "the cache disk"} {
		if got := r.readInOutage(r.sound); got != "correct" {
			t.Errorf("the sound image from %s is %s", from, got)
		}
		r.node.Stop()
		r.node.Start()
	}
}

// Without its manifest, an image is served like one that never had any. No other image gets its chunks.
func TestRottedByteIsNotSharedWithoutManifest(t *testing.T) {
	t.Parallel()
	for _, change := range []string{"DELETE FROM glimpse_manifest", "UPDATE glimpse_manifest SET data = REVERSE(data)"} {
		r := newRottedTwins(t, "")
		db := nodetest.OpenDatabase(t, r.dsn)
		_, err := db.ExecContext(t.Context(), change)
		testkit.Must(t, err)
		resp := r.Do("GET", "/v2/images/"+r.rotted+"/file", nil, "Range", "bytes=4194304-")
		_, _ = io.Copy(io.Discard, resp.Body) // the node cuts this range after its hash
		resp.Body.Close()
		if got := r.download(r.sound); got != "correct" {
			t.Errorf("%s: the sound image is %s", change, got)
		}
		testkit.WaitUntil(t, "the manifest is replaced", func() bool {
			code, _ := r.Text("GET", "/glimpse/v1/images/"+r.sound+"/manifest", "")
			return code == http.StatusOK
		})
	}
}

// Release 0.3.0 caches the rotted chunk for both images.
func TestWrongChunkOfEarlierReleaseIsDropped(t *testing.T) {
	t.Parallel()
	old := testenv.BuildRelease(t, testenv.ReleaseCommit(t, "0.3.0")).Binary
	for _, finder := range []string{"download", "cache verify"} {
		r := newRottedTwins(t, old)
		if got := r.readInOutage(r.rotted); got != "wrong" {
			t.Fatalf("the release has not cached the wrong chunk: the image is %s", got)
		}
		r.node.Stop()
		r.node.SetBinary(testenv.Binary(t))
		r.node.Start()
		if finder == "cache verify" {
			nodetest.On(t, r.node.Ops).Expect(200, "POST", "/cache/verification", "{}",
				"Content-Type", "application/json")
			// The audit fetches the chunk again, perhaps from the rotted object. A download that joined this fetch would be cut.
			testkit.WaitUntil(t, "the audit has found the chunk, and has ended", func() bool {
				isFound := strings.Contains(r.node.Log(), "removed a corrupt chunk")
				_, progress := nodetest.On(t, r.node.Ops).Text("GET", "/cache/verification", "")
				return isFound && strings.Contains(progress, `"pending":false`)
			})
		}
		if got := r.download(r.sound); got != "correct" {
			t.Errorf("%s: the sound image is %s", finder, got)
		}
	}
}
