package systest

import (
	"bytes"
	"context"
	"crypto/sha512"
	"encoding/hex"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

func TestMain(m *testing.M) {
	// The tests wait for other processes most of the time. The flag -parallel overrides the number.
	if err := flag.Set("test.parallel", strconv.Itoa(2*runtime.GOMAXPROCS(0))); err != nil {
		panic(err)
	}
	testenv.ClearSettings(testenv.TestVariables...)
	http.DefaultTransport.(*http.Transport).DialContext = dialWithFixedBuffer
	code := m.Run()
	testenv.Stop()
	os.Exit(code)
}

// dialWithFixedBuffer keeps a node at most a few MiB ahead of the test that reads a download. Otherwise Linux may enlarge
// the receive buffer to 32 MiB, and the node ends a download that the test wants to keep running.
func dialWithFixedBuffer(ctx context.Context, network, addr string) (net.Conn, error) {
	d := net.Dialer{Control: func(_, _ string, c syscall.RawConn) (err error) {
		closed := c.Control(func(fd uintptr) { err = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 512<<10) })
		return errors.Join(closed, err)
	}}
	return d.DialContext(ctx, network, addr)
}

// api sends requests to an Image API.
type api struct {
	t       *testing.T
	base    string
	token   string
	headers []string // headers of all requests
}

func on(t *testing.T, addr string) api { return api{t: t, base: "http://" + addr} }

// withToken returns the same API with a token.
func (a api) withToken(token string) api {
	a.token = token
	return a
}

// do sends a request. The caller reads the body of the response.
func (a api) do(method, path string, body io.Reader, headers ...string) *http.Response {
	a.t.Helper()
	r, err := http.NewRequestWithContext(a.t.Context(), method, a.base+path, body)
	testkit.Must(a.t, err)
	a.sign(r, headers...)
	resp, err := http.DefaultClient.Do(r)
	testkit.Must(a.t, err)
	return resp
}

// sign sets the headers of one request, and the headers of all requests.
func (a api) sign(r *http.Request, headers ...string) {
	headers = append(slices.Clone(a.headers), headers...)
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	if a.token != "" {
		r.Header.Set("X-Auth-Token", a.token)
	}
}

// text sends a request and reads the body of the response.
func (a api) text(method, path, body string, headers ...string) (int, string) {
	a.t.Helper()
	resp := a.do(method, path, strings.NewReader(body), headers...)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	testkit.Must(a.t, err)
	return resp.StatusCode, string(b)
}

// create creates an image with a disk format. The image has the same id in each run.
func (a api) create(name, format string) string {
	a.t.Helper()
	record := fmt.Sprintf(`{"id": %q, "name": %q, "disk_format": %q, "container_format": "bare"}`, testkit.ID(a.t), name, format)
	code, body := a.text("POST", "/v2/images", record, "Content-Type", "application/json")
	if code != 201 {
		a.t.Fatalf("create: %d %s", code, body)
	}
	var m struct{ ID string }
	testkit.Must(a.t, json.Unmarshal([]byte(body), &m))
	return m.ID
}

// show returns an image's record.
func (a api) show(id string) map[string]any {
	a.t.Helper()
	code, body := a.text("GET", "/v2/images/"+id, "")
	if code != 200 {
		a.t.Fatalf("show: %d %s", code, body)
	}
	var m map[string]any
	testkit.Must(a.t, json.Unmarshal([]byte(body), &m))
	return m
}

// upload sends a file as the data of an image.
func (a api) upload(id, file string) {
	a.t.Helper()
	f, err := os.Open(file)
	testkit.Must(a.t, err)
	defer f.Close()
	st, err := f.Stat()
	testkit.Must(a.t, err)
	r, err := http.NewRequestWithContext(a.t.Context(), "PUT", a.base+"/v2/images/"+id+"/file", f)
	testkit.Must(a.t, err)
	r.ContentLength = st.Size()
	a.sign(r, "Content-Type", "application/octet-stream")
	resp, err := http.DefaultClient.Do(r)
	testkit.Must(a.t, err)
	defer resp.Body.Close()
	if b, _ := io.ReadAll(resp.Body); resp.StatusCode != 204 {
		a.t.Fatalf("upload: %s %s", resp.Status, b)
	}
}

// checkDownload downloads an image and compares it with a file.
func (a api) checkDownload(id, file string) {
	a.t.Helper()
	resp := a.do("GET", "/v2/images/"+id+"/file", nil)
	defer resp.Body.Close()
	if resp.StatusCode != 200 {
		b, _ := io.ReadAll(resp.Body)
		a.t.Fatalf("download: %s %s", resp.Status, b)
	}
	f, err := os.Open(file)
	testkit.Must(a.t, err)
	defer f.Close()
	if err := compareStreams(resp.Body, f); err != nil {
		a.t.Error(err)
	}
}

// canDownload reports whether a download succeeds. While a store recovers, a download may begin and then
// be cut.
func (a api) canDownload(id string) bool {
	a.t.Helper()
	resp := a.do("GET", "/v2/images/"+id+"/file", nil)
	defer resp.Body.Close()
	_, err := io.Copy(io.Discard, resp.Body)
	return err == nil && resp.StatusCode == http.StatusOK
}

// compareStreams returns an error if the streams differ.
func compareStreams(a, b io.Reader) error {
	x, y := make([]byte, 1<<20), make([]byte, 1<<20)
	for at := int64(0); ; {
		n, err := io.ReadFull(a, x)
		k, kerr := io.ReadFull(b, y)
		if !bytes.Equal(x[:n], y[:k]) {
			return fmt.Errorf("wrong data within 1 MiB of offset %d", at)
		}
		at += int64(n)
		if err != nil || kerr != nil {
			if exitStatus(err) && exitStatus(kerr) {
				return nil
			}
			return fmt.Errorf("after %d bytes: %w, %w", at, err, kerr)
		}
	}
}

func exitStatus(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) }

func sha(t *testing.T, file string) string {
	t.Helper()
	f, err := os.Open(file)
	testkit.Must(t, err)
	defer f.Close()
	h := sha512.New()
	_, err = io.Copy(h, f)
	testkit.Must(t, err)
	return hex.EncodeToString(h.Sum(nil))
}

// readMetric returns the value of a metric of a node.
func readMetric(t *testing.T, n *testenv.Node, line string) (v float64) {
	t.Helper()
	_, text := on(t, n.Ops).text("GET", "/metrics", "")
	for l := range strings.Lines(text) {
		if rest, ok := strings.CutPrefix(l, line+" "); ok {
			_, err := fmt.Sscan(rest, &v)
			testkit.Must(t, err)
			return v
		}
	}
	t.Fatalf("no metric %s", line)
	return 0
}

// waitForMetric returns the value of a metric as soon as it has reached least. A node may count a transfer after the client
// has received the last byte.
func waitForMetric(t *testing.T, n *testenv.Node, line string, least float64) (v float64) {
	t.Helper()
	testkit.Eventually(t, func() (bool, string) {
		v = readMetric(t, n, line)
		return v >= least, fmt.Sprintf("%s is %v, want at least %v", line, v, least)
	})
	return v
}

// walkFolder visits the entries of a folder that a running node uses. It omits the probes, which the node writes and removes
// every few seconds, and tolerates entries that disappear.
func walkFolder(t *testing.T, folder string, visit func(path string, d fs.DirEntry) error) {
	t.Helper()
	testkit.Must(t, filepath.WalkDir(folder, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Name() != ".probe" && d.Name() != ".tmp-probe" {
			err = visit(path, d)
		}
		if path != folder && errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}))
}

// findFiles returns the files of walkFolder whose names match.
func findFiles(t *testing.T, folder string, matches func(name string) bool) (paths []string) {
	t.Helper()
	walkFolder(t, folder, func(path string, d fs.DirEntry) error {
		if !d.IsDir() && matches(d.Name()) {
			paths = append(paths, path)
		}
		return nil
	})
	return paths
}

func rangeHeader(off, n int64) string { return fmt.Sprintf("bytes=%d-%d", off, off+n-1) }

// storedFile returns the file of an image in the node's store. Its name begins with the id of the image.
func storedFile(t *testing.T, folder, id string) string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(folder, id+"*"))
	if err != nil || len(found) != 1 {
		t.Fatalf("image %s has the files %v: %v", id, found, err)
	}
	return found[0]
}

// runService starts a run and waits for its end, for up to 20 seconds. It returns the error of the run.
func runService(t *testing.T, n *testenv.Node, name string) error {
	t.Helper()
	code, body := on(t, n.Ops).text("POST", "/services", fmt.Sprintf(`{"do": "run", "name": %q}`, name), "Content-Type", "application/json")
	if code != 200 {
		return fmt.Errorf("%d %s", code, strings.TrimSpace(body))
	}
	return nil
}
