//go:build servers

package stores

import (
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

// lateS3 is a cluster whose S3 answers late. No cache has its image.
type lateS3 struct {
	nodes  []*testenv.Node
	filter *faulttest.RequestFilter
	image  faulttest.SickImage
}

func startLateS3(t *testing.T, count int, more ...string) *lateS3 {
	s3 := testenv.VersitygwIn(t, t.TempDir())
	c := &lateS3{filter: faulttest.NewRequestFilter(t, strings.TrimPrefix(s3.URL, "http://"))}
	sets := []string{"cache.memory.size=1GiB", "cache.disk.size=0"}
	for _, key := range append(nodetest.OurS3(s3, "images"), "type=s3", "timeout=5m",
		"endpoint=http://"+c.filter.Address) {
		sets = append(sets, "stores.late."+key)
	}
	registry, folder, join := testenv.MariaDB(t), t.TempDir(), ""
	for i := range count {
		member := testenv.MemberSettings(t, fmt.Sprint("n", i), registry, join, folder)
		n := testenv.Glimpse(t, slices.Concat(member, sets, more)...)
		c.nodes, join = append(c.nodes, n), nodetest.SettingOf(n, "listen.gossip")
		if i == 0 {
			var err error
			c.image, err = c.client(0).Upload(t.Context(), "", "late", testkit.DataBytes(t, 160<<20))
			testkit.Must(t, err)
			n.Stop()
			n.Start()
		}
	}
	nodetest.WaitForCluster(t, c.nodes...)
	return c
}

func (c *lateS3) client(node int) faulttest.SickClient {
	return faulttest.SickClient{Name: "n", Base: c.nodes[node].URL(""), Client: &http.Client{
		Transport: &http.Transport{DisableKeepAlives: true},
	}}
}

// delay makes all reads of data late. The ranges that blocks chooses wait until the repair.
func (c *lateS3) delay(blocks func(first, last int) bool) (repair func()) {
	return c.filter.Set(func(r *http.Request) bool {
		var first, last int
		if n, _ := fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-%d", &first, &last); n < 2 || last-first < 4<<20-1 {
			return false
		}
		time.Sleep(time.Second)
		return blocks(first, last)
	}, faulttest.NoAnswer)
}

// The window of the download alone ends 32 MiB behind the chunk that it waits for.
func TestOwnersReadAheadOfDownload(t *testing.T) {
	t.Parallel()
	c := startLateS3(t, 3)
	var isAhead atomic.Bool
	repair := c.delay(func(first, last int) bool {
		isAhead.CompareAndSwap(false, last > 84<<20)
		return first <= 48<<20 && 48<<20 < last
	})
	done := make(chan error, 1)
	go func() { done <- c.client(2).Download(t.Context(), "", c.image) }()
	testkit.WaitUntil(t, "an owner reads beyond the window", isAhead.Load)
	c.nodes[0].Kill()
	repair()
	testkit.Must(t, <-done)
}

func TestOnlyGuestsStartReadOfWholeImage(t *testing.T) {
	t.Parallel()
	testenv.Need(t, "qemu-io")
	c, socket := startLateS3(t, 1), filepath.Join(t.TempDir(), "s")
	defer c.delay(func(first, _ int) bool { return first >= 20<<20 })()
	a := &nodetest.Attached{T: t, Runner: nodetest.CommandRunner{T: t, Endpoint: c.nodes[0].URL("")}}
	a.Args = []string{"attach", "--folder", t.TempDir(), "--socket", socket, c.image.ID}
	a.Start()
	defer a.Stop()
	read := func(mib int) {
		qemu := []string{"-r", "-f", "raw", "-c", fmt.Sprintf("read %dM 512", mib), "nbd+unix:///?socket=" + socket}
		testkit.Must(t, exec.CommandContext(t.Context(), "qemu-io", qemu...).Run())
	}
	for _, mib := range []int{0, 4, 8} {
		read(mib)
	}
	if n := c.filter.Hits.Load(); n > 0 {
		t.Errorf("a few reads have caused %d requests for other data", n)
	}
	read(16)
	testkit.WaitUntil(t, "the node reads ahead", func() bool { return c.filter.Hits.Load() > 0 })
}

func TestExplicitKeysTurnWideReadsOff(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"cache.read_ahead=8", "cache.fill_streams=4"} {
		c := startLateS3(t, 1, key)
		repair := c.delay(func(first, _ int) bool { return first >= 20<<20 })
		for chunk := range 4 {
			path := fmt.Sprintf("/glimpse/v1/images/%s/blocks?boot=true&list=%d", c.image.ID, 64*chunk)
			_, err := c.client(0).Call(t.Context(), "", "GET", path, nil)
			testkit.Must(t, err)
		}
		if n := c.filter.Hits.Load(); n > 0 {
			t.Errorf("%s: the node has sent %d requests for other data", key, n)
		}
		repair()
	}
}
