//go:build servers

package nodetest

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"sync"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// CreateWebImage creates a WebImage through a node.
func CreateWebImage(t *testing.T, n *testenv.Node, web *testenv.Web, size int) *WebImage {
	return CreateWebImageWithToken(t, n, web, testkit.DataBytes(t, size), "")
}

// CreateWebImageWithToken creates an image with this data. Each image must have a different
// size.
func CreateWebImageWithToken(t *testing.T, n *testenv.Node, web *testenv.Web, data []byte, token string) *WebImage {
	name := fmt.Sprint("image-", len(data))
	testkit.Must(t, os.WriteFile(filepath.Join(web.Root, name), data, 0o600))
	a := On(t, n.API).WithToken(token)
	id := a.Create(name, "raw")
	patch := fmt.Sprintf(`[{"op": "replace", "path": "/locations", "value": [{"url": "%s/%s", "metadata": {}}]}]`, web.URL, name)
	if code, body := a.Text("PATCH", "/v2/images/"+id, patch, "Content-Type", "application/openstack-images-v2.1-json-patch"); code != http.StatusOK {
		t.Fatal(code, body)
	}
	return &WebImage{T: t, Web: web, Data: data, ID: id, token: token}
}

// BytesServed returns the bytes that nginx has sent, as a multiple of the size of the image.
func (w *WebImage) BytesServed() float64 {
	w.T.Helper()
	log, err := os.ReadFile(filepath.Join(w.Web.Logs, "access.log"))
	testkit.Must(w.T, err)
	sent := 0
	for _, m := range regexp.MustCompile(fmt.Sprintf(`"GET /image-%d[^"]*" 20\d (\d+)`, len(w.Data))).FindAllStringSubmatch(string(log), -1) {
		k, err := strconv.Atoi(m[1])
		testkit.Must(w.T, err)
		sent += k
	}
	return float64(sent) / float64(len(w.Data))
}

// DownloadConcurrently downloads the image with many clients at the same time and returns
// their errors.
func (w *WebImage) DownloadConcurrently(clients int, nodes ...*testenv.Node) (failed []error) {
	var wg sync.WaitGroup
	errs := make([]error, clients)
	for i := range clients {
		wg.Go(func() { errs[i] = w.Fetch(nodes[i%len(nodes)]) })
	}
	wg.Wait()
	for _, err := range errs {
		if err != nil {
			failed = append(failed, err)
		}
	}
	return failed
}

// Fetch downloads the image from a node, and compares the data.
func (w *WebImage) Fetch(n *testenv.Node) error {
	body, err := w.Open(n)
	if err != nil {
		return err
	}
	defer body.Close()
	return w.Compare(body)
}

// Open starts a download from a node.
func (w *WebImage) Open(n *testenv.Node) (io.ReadCloser, error) {
	r, err := http.NewRequestWithContext(w.T.Context(), http.MethodGet, n.URL("/v2/images/"+w.ID+"/file"), nil)
	if err != nil {
		return nil, err
	}
	if w.token != "" {
		r.Header.Set("X-Auth-Token", w.token)
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<10))
		resp.Body.Close()
		return nil, fmt.Errorf("%s: %s", resp.Status, text)
	}
	return resp.Body, nil
}

// Compare compares a stream with the image. It keeps no data, because many clients would
// need much memory.
func (w *WebImage) Compare(r io.Reader) error {
	room, at := make([]byte, 256<<10), 0
	for {
		n, err := r.Read(room)
		if n > len(w.Data)-at || !bytes.Equal(room[:n], w.Data[at:at+n]) {
			return fmt.Errorf("bytes that are not the image's, from %d on", at)
		}
		switch at += n; {
		case err == io.EOF && at == len(w.Data):
			return nil
		case err != nil:
			return fmt.Errorf("after %d of %d bytes: %w", at, len(w.Data), err)
		}
	}
}
