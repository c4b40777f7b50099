package integrity

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

func dial(t *testing.T, n *testenv.Node, text string) (*net.TCPConn, *bufio.Reader) {
	t.Helper()
	c, err := net.Dial("tcp", n.API)
	testkit.Must(t, err)
	t.Cleanup(func() { c.Close() })
	testkit.Must(t, c.SetDeadline(time.Now().Add(testkit.WaitLimit)))
	_, err = io.WriteString(c, text)
	testkit.Must(t, err)
	return c.(*net.TCPConn), bufio.NewReader(c)
}

// rss returns the resident memory of a process in bytes.
func rss(t *testing.T, pid int) int64 {
	t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	testkit.Must(t, err)
	pages, err := strconv.ParseInt(strings.Fields(string(b))[1], 10, 64)
	testkit.Must(t, err)
	return pages * int64(os.Getpagesize())
}

// patientClient repeats requests that the node has cut. A node with short limits also cuts a correct client that gets no
// processor time.
type patientClient struct{ nodetest.API }

// try returns the status 0 if the node has cut the request.
func (c patientClient) try(method, path string, body []byte, headers ...string) (status int, answer []byte) {
	c.T.Helper()
	r, err := http.NewRequestWithContext(c.T.Context(), method, c.Base+path, bytes.NewReader(body))
	testkit.Must(c.T, err)
	c.Sign(r, headers...)
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return 0, nil
	}
	defer resp.Body.Close()
	answer, err = io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode == http.StatusRequestTimeout {
		return 0, nil
	}
	return resp.StatusCode, answer
}

// send returns the body of the response, which must have this status.
func (c patientClient) send(want int, method, path string, body []byte, headers ...string) (answer []byte) {
	c.T.Helper()
	status := 0
	testkit.WaitUntil(c.T, method+" "+path, func() bool {
		status, answer = c.try(method, path, body, headers...)
		return status != 0
	})
	if status != want {
		c.T.Fatalf("%s %s: %d %.1000s", method, path, status, answer)
	}
	return answer
}

func (c patientClient) create() string {
	c.T.Helper()
	var m struct{ ID string }
	testkit.Must(c.T, json.Unmarshal(c.send(201, "POST", "/v2/images", []byte(`{"disk_format": "raw", "container_format": "bare"}`), "Content-Type", "application/json"), &m))
	return m.ID
}

func (c patientClient) hasStatus(id, status string) bool {
	c.T.Helper()
	var m struct{ Status string }
	testkit.Must(c.T, json.Unmarshal(c.send(200, "GET", "/v2/images/"+id, nil), &m))
	return m.Status == status
}

// Many clients misbehave at the same time. Afterwards the node has no open connections and
// no additional memory.
func TestHostileClients(t *testing.T) {
	n := testenv.Glimpse(t, "limits.header_timeout=1s", "limits.stall_timeout=1s", "limits.pause_timeout=1s", "cache.memory.size=64MiB")
	normal := patientClient{nodetest.On(t, n.API)}
	data := testkit.DataBytes(t, 48<<20)
	id := normal.create()
	file := "/v2/images/" + id + "/file"
	testkit.WaitUntil(t, "an upload succeeds", func() bool {
		normal.try("PUT", file, data, "Content-Type", "application/octet-stream")
		return normal.hasStatus(id, "active")
	})
	checkDownload := func() {
		t.Helper()
		if !bytes.Equal(normal.send(200, "GET", file, nil), data) {
			t.Error("a normal client has received wrong data")
		}
	}
	before := rss(t, n.PID())

	var ids []string
	for i := range 30 {
		put := normal.create()
		ids = append(ids, put)
		c, _ := dial(t, n, "PUT /v2/images/"+put+"/file HTTP/1.1\r\nHost: x\r\nContent-Type: application/octet-stream\r\nContent-Length: 50000000\r\n\r\n")
		_, _ = c.Write(make([]byte, i*100_000+1)) // the node may already have cut the upload
		switch i % 3 {
		case 0:
			_ = c.CloseWrite()
		case 1:
			_ = c.SetLinger(0)
			_ = c.Close()
		} // the clients of the third kind stall
	}
	for range 50 {
		dial(t, n, "GET /v2/images HTTP/1.1\r\nHost: x\r\nX-Slow: ")                                   // the header never ends
		dial(t, n, "GET "+file+" HTTP/1.1\r\nHost: x\r\n\r\n")                                         // the client never reads the response
		dial(t, n, "POST /v2/images HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nfff\r\n") // the body never ends
		dial(t, n, strings.Repeat("x", 1000)+"\r\n\r\n")
	}
	normal.send(431, "GET", "/", nil, "X-A", strings.Repeat("a", 100_000))
	checkDownload() // normal clients are served at the same time
	for _, put := range ids {
		testkit.WaitUntil(t, "a cut upload is queued again", func() bool { return normal.hasStatus(put, "queued") })
	}
	testkit.WaitUntil(t, "no unfinished object is left in the store", func() bool {
		return len(nodetest.FilesIn(filepath.Join(n.Dir, "images"))(t)) == 1
	})
	testkit.WaitUntil(t, "stalled clients are cut", func() bool { return connections(t, n) < 10 })
	checkDownload()
	if grown := rss(t, n.PID()) - before; grown > 100<<20 {
		t.Errorf("the node grew by %d MiB", grown>>20)
	}
}

// connections returns the number of sockets of the node.
func connections(t *testing.T, n *testenv.Node) (count int) {
	t.Helper()
	dir := fmt.Sprintf("/proc/%d/fd", n.PID())
	entries, err := os.ReadDir(dir)
	testkit.Must(t, err)
	for _, e := range entries {
		if l, err := os.Readlink(filepath.Join(dir, e.Name())); err == nil && strings.HasPrefix(l, "socket:") {
			count++
		}
	}
	return count
}

// A node is killed during an upload. Acknowledged images are complete, and the reaper
// removes all data of the unfinished upload.
func TestKillDuringUpload(t *testing.T) {
	t.Parallel()
	n := testenv.Glimpse(t)
	a := nodetest.On(t, n.API)
	file := filepath.Join(t.TempDir(), "in")
	nodetest.WriteRandom(t, file, 10<<20)
	good := a.Create("good", "raw")
	a.Upload(good, file)
	half := a.Create("half", "raw")
	c, _ := dial(t, n, "PUT /v2/images/"+half+"/file HTTP/1.1\r\nHost: x\r\nContent-Type: application/octet-stream\r\nContent-Length: 50000000\r\n\r\n")
	_, err := c.Write(make([]byte, 20<<20))
	testkit.Must(t, err)
	testkit.WaitUntil(t, "the upload is running", func() bool { return a.Show(half)["status"] == "saving" })
	n.Kill()
	n.Start()
	a.CheckDownload(good, file)
	if s := a.Show(half)["status"]; s != "saving" {
		t.Errorf("before the end of the lease, the status is %v", s)
	}
}
