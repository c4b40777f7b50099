package systest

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
)

func TestAcceptedClientsGetDataAtLimitOfOpenFiles(t *testing.T) {
	t.Parallel()
	const files = 256
	n := testenv.Glimpse(t, "cache.memory.size=64MiB", "limits.header_timeout=1h",
		"log.trusted_proxies=[127.0.0.1/32]", "api.direct_downloads=[{network: 127.0.0.0/8, scheme: http}]")
	a, file, data := on(t, n.API), filepath.Join(t.TempDir(), "in"), testkit.DataBytes(t, 256<<10)
	testkit.Must(t, os.WriteFile(file, data, 0o600))
	id := a.create("image", "raw")
	a.upload(id, file)
	n.Stop() // afterwards, a download needs a file
	n.Start()
	testkit.Must(t, unix.Prlimit(n.PID(), unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: files, Max: files}, nil))
	var clients []net.Conn
	for range files {
		c, err := net.Dial("tcp", n.API)
		testkit.Must(t, err)
		defer c.Close()
		clients = append(clients, c)
	}
	testkit.WaitUntil(t, "the log names the limit", func() bool { return strings.Contains(n.Log(), "open files") })
	download := func(c net.Conn, program string) {
		c.SetDeadline(time.Now().Add(testkit.WaitLimit))
		fmt.Fprintf(c, "GET /v2/images/%s/file HTTP/1.1\r\nHost: %s\r\nX-Forwarded-For: 127.0.0.9\r\nUser-Agent: %s\r\n\r\n", id, n.API, program)
		resp, err := http.ReadResponse(bufio.NewReader(c), nil)
		testkit.Must(t, err)
		if got, err := io.ReadAll(resp.Body); err != nil || !bytes.Equal(got, data) {
			t.Fatalf("%s with %d bytes, %v", resp.Status, len(got), err)
		}
	}
	download(clients[0], "python-glanceclient") // a redirect would need a new connection
	testkit.WaitUntil(t, "the status names the limit", func() bool {
		resp := on(t, n.Ops).do("GET", "/status.json", nil)
		defer resp.Body.Close()
		text, _ := io.ReadAll(resp.Body)
		return bytes.Contains(text, []byte("open files"))
	})
	for _, c := range clients { // each one makes room for a client that waits
		download(c, "curl")
		c.Close()
	}
}
