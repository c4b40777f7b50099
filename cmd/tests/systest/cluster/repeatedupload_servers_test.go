//go:build servers

package cluster

import (
	"fmt"
	"net"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// A client that repeats an upload can send only the rest of its file. The database knows nothing of a refused request, so
// the nodes must tell each other.
func TestOtherNodeRefusesRestOfRefusedUpload(t *testing.T) {
	t.Parallel()
	nodes := testenv.Cluster(t, 2, "registry.max_staleness=0s")
	first, second := nodetest.On(t, nodes[0].API), nodetest.On(t, nodes[1].API)
	id := first.Create("repeated", "raw")
	file := "/v2/images/" + id + "/file"
	put := func(a nodetest.API, request, data string, want int) {
		t.Helper()
		code, body := a.Text("PUT", file, data, "Content-Type", "application/octet-stream", "X-Openstack-Request-Id", request)
		if code != want {
			t.Fatalf("%s with %q: %d %s, want %d", request, data, code, body, want)
		}
	}

	running, err := net.Dial("tcp", nodes[0].API)
	testkit.Must(t, err)
	defer running.Close()
	const begin = "PUT %s HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/octet-stream\r\nContent-Length: 10000000\r\n\r\n%1000000s"
	_, err = fmt.Fprintf(running, begin, file, "")
	testkit.Must(t, err)
	testkit.WaitUntil(t, "another upload runs", func() bool { return first.Show(id)["status"] == "saving" })
	put(first, "req-1", "the whole file", 409)
	testkit.Must(t, running.Close())
	testkit.WaitUntil(t, "the other upload has failed", func() bool { return second.Show(id)["status"] == "queued" })

	put(second, "req-1", "file", 409)
	put(second, "req-2", "the whole file", 204)
}
