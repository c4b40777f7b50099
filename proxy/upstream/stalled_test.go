package upstream

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
)

// twoWays returns two nodes with credentials. The first one is the reader, and has its own way to the Glance.
func twoWays(t *testing.T) (reader, other *node, readersWay, othersWay *glance) {
	nodes := new(sync.Map)
	join := func(id string) (*node, *glance) {
		way := newGlance(t, 1<<20)
		n := newTestNode(t, way, id, testPeers{id, nodes})
		n.cfg.stallInterval = 10 * time.Millisecond
		nodes.Store(id, n)
		_, _, err := n.file("good")
		testkit.Must(t, err)
		return n, way
	}
	reader, readersWay = join("n1")
	var r record
	reader.images.ifKnown(imageID, func(m *imageState) { r = m.record })
	_, err := reader.Readers.findReader(t.Context(), question{Image: imageID, Key: r.object(dataPart, geometry).Key})
	testkit.Must(t, err)
	other, othersWay = join("n2")
	return reader, other, readersWay, othersWay
}

func TestOtherNodeReplacesReaderWithoutUpstream(t *testing.T) {
	for _, fault := range []string{"silent", "refuses"} {
		for _, client := range []string{"of the reader", "of the other node"} {
			t.Run(fault+", client "+client, func(t *testing.T) {
				t.Parallel()
				reader, n, way, _ := twoWays(t)
				way.hanging.Store(fault == "silent")
				way.away.Store(fault == "refuses")
				if client == "of the reader" {
					n = reader
				}
				began := time.Now()
				if got, err := n.read("good", 0, -1); err != nil || got != way.data || time.Since(began) > readTimeout {
					t.Errorf("%d bytes after %s: %v", len(got), time.Since(began), err)
				}
			})
		}
	}
}

func TestReaderStaysWhileUpstreamPrepares(t *testing.T) {
	_, other, way, othersWay := twoWays(t)
	hold, done := make(chan struct{}), make(chan error)
	way.hold.Store(&hold)
	way.small.Store(0)
	go func() { _, err := other.read("good", 0, -1); done <- err }()
	testkit.WaitUntil(t, "the reader has checked its way several times", func() bool { return way.small.Load() > 5 || othersWay.sent.Load() > 0 })
	close(hold)
	if err := <-done; err != nil || othersWay.sent.Load() > 0 {
		t.Errorf("the other node has read %d bytes: %v", othersWay.sent.Load(), err)
	}
}

// cutPeers reaches no other node.
type cutPeers struct{ testPeers }

func (cutPeers) Others() []string { return []string{"n1", "n2"} }

func (cutPeers) Ask(context.Context, string, []byte) ([]byte, error) {
	return nil, chunk.ErrUnavailable
}

func TestNodeWithoutLinksReadsItselfOrBlamesItsLinks(t *testing.T) {
	g := newGlance(t, 1<<20)
	for _, id := range []string{"n2", "n3"} { // a coordinator, and another node
		n := newTestNode(t, g, id, cutPeers{})
		_, err := n.Readers.findReader(t.Context(), question{Image: imageID})
		if !errors.Is(err, chunk.ErrUnavailable) {
			t.Errorf("%s without a token: %v", id, err)
		}
		if got, err := n.read("good", 0, -1); err != nil || got != g.data {
			t.Errorf("%s with a token: %d bytes, %v", id, len(got), err)
		}
	}
}

func TestLongOutageEndsReadsAtOnce(t *testing.T) {
	n, _, way, _ := twoWays(t)
	way.hanging.Store(true)
	n.Client.mu.Lock()
	n.Client.unavailable = time.Now().Add(-readTimeout)
	n.Client.mu.Unlock()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	_, err := n.Copies.fetcher.getFile(ctx, record{ID: imageID}, n.images.credentialsFor(imageID), "", readTimeout)
	if err == nil || err.Error() != unreadable(errAway).Error() {
		t.Errorf("got %v", err)
	}
}
