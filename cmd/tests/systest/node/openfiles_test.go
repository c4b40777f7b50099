package node

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

func TestAcceptedClientsGetDataAtLimitOfOpenFiles(t *testing.T) {
	t.Parallel()
	const files = 256
	n := testenv.Glimpse(t, "cache.memory.size=64MiB", "limits.header_timeout=1h",
		"log.trusted_proxies=[127.0.0.1/32]", "api.direct_downloads=[{network: 127.0.0.0/8, scheme: http}]")
	a, file, data := nodetest.On(t, n.API), filepath.Join(t.TempDir(), "in"), testkit.DataBytes(t, 256<<10)
	testkit.Must(t, os.WriteFile(file, data, 0o600))
	id := a.Create("image", "raw")
	a.Upload(id, file)
	n.Stop() // afterwards, a download needs a file
	n.Start()
	testkit.Must(t, unix.Prlimit(n.PID(), unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: files, Max: files}, nil))
	var clients []net.Conn
	for range files {
		c, err := net.Dial("tcp", n.API)
		testkit.Must(t, err)
		defer c.Close()
		fmt.Fprint(c, "GET ") // an idle connection would make room
		clients = append(clients, c)
	}
	testkit.WaitUntil(t, "the log names the limit", func() bool { return strings.Contains(n.Log(), "open files") })
	download := func(c net.Conn, program string) {
		c.SetDeadline(time.Now().Add(testkit.WaitLimit))
		fmt.Fprintf(c, "/v2/images/%s/file HTTP/1.1\r\nHost: %s\r\nX-Forwarded-For: 127.0.0.9\r\nUser-Agent: %s\r\n\r\n", id, n.API, program)
		resp, err := http.ReadResponse(bufio.NewReader(c), nil)
		testkit.Must(t, err)
		if got, err := io.ReadAll(resp.Body); err != nil || !bytes.Equal(got, data) {
			t.Fatalf("%s with %d bytes, %v", resp.Status, len(got), err)
		}
	}
	download(clients[0], "python-glanceclient") // a redirect would need a new connection
	testkit.WaitUntil(t, "the status names the limit", func() bool {
		resp := nodetest.On(t, n.Ops).Do("GET", "/status.json", nil)
		defer resp.Body.Close()
		text, _ := io.ReadAll(resp.Body)
		return bytes.Contains(text, []byte("open files"))
	})
	for _, c := range clients[1:] { // each one makes room for a client that waits
		download(c, "curl")
		c.Close()
	}
}

func TestIdleConnectionsMakeRoom(t *testing.T) {
	t.Parallel()
	for files, setting := range map[uint64]string{256: "limits.max_connections=999", 999: "limits.max_connections=40"} {
		t.Run(setting, func(t *testing.T) {
			t.Parallel()
			n := testenv.Glimpse(t, "cache.memory.size=64MiB", "limits.header_timeout=1h", setting)
			testkit.Must(t, unix.Prlimit(n.PID(), unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: files, Max: files}, nil))
			send := func(text string) net.Conn {
				c, err := net.Dial("tcp", n.API)
				testkit.Must(t, err)
				t.Cleanup(func() { c.Close() })
				c.SetDeadline(time.Now().Add(testkit.WaitLimit))
				io.WriteString(c, text)
				return c
			}
			get := func(path string) net.Conn { return send("GET " + path + " HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n") }
			answer := func(c net.Conn) *http.Response {
				resp, err := http.ReadResponse(bufio.NewReader(c), nil)
				testkit.Must(t, err)
				return resp
			}
			// The kernel takes the whole small image, so its connection looks idle. The large download still runs.
			unread := map[*http.Response][]byte{}
			for _, data := range [][]byte{testkit.DataBytes(t, 256<<10), testkit.DataBytes(t, 12<<20)} {
				a, file := nodetest.On(t, n.API), filepath.Join(t.TempDir(), "in")
				testkit.Must(t, os.WriteFile(file, data, 0o600))
				id := a.Create("image", "raw")
				a.Upload(id, file)
				unread[answer(get("/v2/images/"+id+"/file"))] = data
			}
			for range 45 {
				send("")
				get("/versions")
			}
			testkit.WaitUntil(t, "a new client is served", func() bool {
				c := get("/v2/images")
				defer c.Close()
				return answer(c).StatusCode == http.StatusOK
			})
			for resp, data := range unread {
				if got, err := io.ReadAll(resp.Body); err != nil || !bytes.Equal(got, data) {
					t.Errorf("a slow client has got %d of %d bytes: %v", len(got), len(data), err)
				}
			}
		})
	}
}
