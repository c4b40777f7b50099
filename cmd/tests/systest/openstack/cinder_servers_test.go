//go:build servers

package openstack

import (
	"fmt"
	"net/http"
	"net/http/httptrace"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// Cinder attaches a volume to one reader at a time, and Glance attaches it for each download.
func TestDownloadsShareOneAttachmentOfCinder(t *testing.T) {
	testenv.Need(t, "glance-api", "mariadbd")
	dsn, k := testenv.MariaDB(t), testenv.Keystone(t)
	testenv.GlanceDB(t, dsn)
	g, cinder := testenv.GlanceWithCinder(t, dsn, fmt.Sprintf(testenv.GlanceWithKeystone, k.URL))
	n, token := testenv.Glimpse(t, "registry.url=http://"+g.Addr), k.Token(t, "demo", "demopw", "demo")
	cached, direct := nodetest.On(t, n.API).WithToken(token), nodetest.On(t, g.Addr).WithToken(token)
	file := filepath.Join(t.TempDir(), "image")
	nodetest.WriteRandom(t, file, 12<<20+7)
	id := cached.Create("first", "raw")
	cached.Upload(id, file)

	const clients = 12
	var downloads sync.WaitGroup
	var sent atomic.Int64
	release := cinder.Hold()
	for range clients {
		downloads.Go(func() { checkTracedDownload(cached, id, file, func() { sent.Add(1) }) })
	}
	testkit.WaitUntil(t, "all clients have asked", func() bool { return sent.Load() >= clients })
	release()
	downloads.Wait()
	cached.CheckDownload(id, file)
	testkit.WaitUntil(t, "the volume is detached", func() bool { _, _, open := cinder.Attachments(); return open == 0 })
	if made, refused, _ := cinder.Attachments(); made != 2 || refused != 0 {
		t.Fatalf("the upload and the downloads have made %d attachments, and Cinder has refused %d", made, refused)
	}

	// Without the node, two clients are too many. Whether the second one succeeds later depends on the speed of the first.
	release = cinder.Hold()
	for range 2 {
		downloads.Go(func() { direct.CanDownload(id) })
	}
	testkit.WaitUntil(t, "Cinder refuses an attachment", func() bool { _, refused, _ := cinder.Attachments(); return refused > 0 })
	release()
	downloads.Wait()
}

// checkTracedDownload compares an image with a file. It calls onSent when the request has left.
func checkTracedDownload(a nodetest.API, id, file string, onSent func()) {
	ctx := httptrace.WithClientTrace(a.T.Context(), &httptrace.ClientTrace{WroteHeaders: onSent})
	r, err := http.NewRequestWithContext(ctx, "GET", a.Base+"/v2/images/"+id+"/file", nil)
	testkit.Must(a.T, err)
	a.Sign(r)
	resp, err := http.DefaultClient.Do(r)
	testkit.Must(a.T, err)
	defer resp.Body.Close()
	f, err := os.Open(file)
	testkit.Must(a.T, err)
	defer f.Close()
	if err := nodetest.CompareStreams(resp.Body, f); err != nil {
		a.T.Errorf("%s: %v", resp.Status, err)
	}
}
