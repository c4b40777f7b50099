//go:build servers

package openstack

import (
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"glimpse/bench/testenv"
	"glimpse/bench/testenv/browser"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// The page leads from the first command to the stop of all nodes, and names Keystone's users and projects.
func TestStatusPageNamesUsersAndNoticesStopOfAllNodes(t *testing.T) {
	t.Parallel()
	k := testenv.Keystone(t)
	nodes := testenv.Cluster(t, 2,
		"auth.mode=keystone", "auth.keystone.auth_url="+k.URL, "auth.keystone.password=glancepw")
	p := browser.Open(t, "http://"+nodes[0].Ops, 1280)
	p.WaitForText("address", nodes[0].URL(""))
	p.WaitForText("commands", "glimpse push FILE --name first --endpoint "+nodes[0].URL(""))
	p.Capture("new", 1280, "light")

	file, id := filepath.Join(t.TempDir(), "image"), testkit.ID(t)
	nodetest.WriteRandom(t, file, 32<<20)
	testenv.Run(t, k.Env("admin", "secret", "admin"), testenv.Binary(t),
		"push", file, "--name", "first", "--id", id, "--visibility", "public", "--endpoint", nodes[0].URL(""))
	for _, text := range []string{"upload first", "32 MiB in", "127.0.0.1 · user admin · project admin"} {
		p.WaitForText("uploads", text)
	}
	p.WaitFor("document.getElementById('first').hidden")

	var downloads []io.Closer
	for i, user := range []string{"demo", "alt"} {
		conn, err := testkit.DialWithSmallBuffer(t.Context(), nodes[i].API)
		testkit.Must(t, err)
		defer conn.Close()
		downloads = append(downloads, conn)
		_, err = fmt.Fprintf(conn, "GET /v2/images/%s/file HTTP/1.1\r\nHost: localhost\r\nX-Auth-Token: %s\r\n\r\n",
			id, k.Token(t, user, user+"pw", user))
		testkit.Must(t, err)
		who := fmt.Sprintf("127.0.0.1 · user %s · project %s · on n%d", user, user, i+1)
		p.WaitForText("transfers", who+"0 % of 32 MiB") // the send buffer does not count
	}
	p.Capture("running", 1280, "light")
	p.Capture("running-phone", 375, "light")
	top := append([]string{"top", "--check"}, nodes[0].Args()...)
	awaitTop := func(passes bool, want string) {
		t.Helper()
		testkit.Eventually(t, func() (bool, string) {
			out, err := testenv.TryRun(t, nil, testenv.Binary(t), top...)
			return (err == nil) == passes && strings.Contains(out, want), fmt.Sprint(out, err)
		})
	}
	awaitTop(true, "127.0.0.1, user alt, project alt")

	nodes[0].Signal(unix.SIGTERM)
	p.WaitForText("nodes", "draining")
	p.WaitForText("level", "All is well")
	awaitTop(true, "draining")
	nodes[1].Signal(unix.SIGTERM)
	p.WaitForText("level", "Users fail")
	p.WaitForText("problems", "n1, n2: the node can't serve requests: it is stopping, and no other node serves")
	awaitTop(false, "BAD 2 of 2 nodes don't work")
	p.Capture("stopping", 1280, "light")
	if m := p.Messages(); len(m) > 0 {
		t.Errorf("messages in the console: %q", m)
	}
	for i, n := range nodes {
		downloads[i].Close()
		<-n.Done()
		n.MarkStopped()
	}
	p.WaitForText("summary", "The node does not answer")
	p.Capture("stopped", 1280, "light")
}
