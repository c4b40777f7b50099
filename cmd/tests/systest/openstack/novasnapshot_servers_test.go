//go:build servers

package openstack

import (
	"io"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// novaUpload sends a file like GlanceClientWrapper.call in Nova: it tries the next server after some errors, and does not go
// back to the start of the file.
const novaUpload = `
import sys
import glanceclient
from glanceclient import exc
from keystoneauth1 import session, token_endpoint

image, path, *servers = sys.argv[1:]
with open(path, "rb") as file:
    for server in servers:
        client = glanceclient.Client("2", session=session.Session(), auth=token_endpoint.Token(server, "token"),
                                     endpoint_override=server, global_request_id="req-4fbd5a2c-3f1c-4b6a-9a39-6a5b8f2f9f10")
        try:
            client.images.upload(image, file)
            print("stored")
            break
        except (exc.ServiceUnavailable, exc.InvalidEndpoint, exc.CommunicationError, IOError) as e:
            print("repeated after", type(e).__name__)
        except exc.HTTPException as e:
            print("failed with", type(e).__name__)
            break
`

// startCuttingProxy passes n bytes of each connection to a server, and then closes the connection.
func startCuttingProxy(t *testing.T, to string, n int64) (addr string) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	t.Cleanup(func() { ln.Close() })
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			if server, err := net.Dial("tcp", to); err == nil {
				_, _ = io.CopyN(server, c, n)
				server.Close()
			}
			c.Close()
		}
	}()
	return ln.Addr().String()
}

// Nova sends only the rest of a snapshot after the connection broke. The image must not become active.
func TestInterruptedSnapshotFails(t *testing.T) {
	t.Parallel()
	testenv.Need(t, "glance")
	central := testenv.Glimpse(t)
	front := testenv.Glimpse(t, "registry.url="+central.URL(""))
	file := filepath.Join(t.TempDir(), "snapshot")
	nodetest.WriteRandom(t, file, 10<<20+7)
	var nodes sync.WaitGroup
	for name, n := range map[string]*testenv.Node{"with a database": central, "in front of an Image service": front} {
		nodes.Go(func() {
			a := nodetest.On(t, central.API)
			id := a.Create("snapshot", "raw")
			out, err := testenv.TryRun(t, nil, "/usr/bin/python3", "-c", novaUpload, id, file, "http://"+startCuttingProxy(t, n.API, 4<<20), n.URL(""))
			if err != nil || !strings.HasSuffix(out, "failed with HTTPConflict\n") {
				t.Errorf("a node %s: %s %v", name, out, err)
			}
			if _, text := a.Text("GET", "/v2/images/"+id, ""); strings.Contains(text, `"active"`) {
				t.Errorf("a node %s: %s", name, text)
			}
		})
	}
	nodes.Wait()
}
