package hostdisk_test

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/hypervisor/hostdisk"
)

// zonedHost is a host whose endpoint is a load balancer. The node b is in zone b, and the node c in zone c.
type zonedHost struct {
	*hostdisk.Nodes
	t       *testing.T
	servers map[string]*fakeNode
	listed  atomic.Value
	log     testkit.Log
}

const nodeB, nodeC = `{"id":"b","zone":"b","api":"b:1"}`, `{"id":"c","zone":"c","api":"c:1"}`

func newZonedHost(t *testing.T) *zonedHost {
	h, n := &zonedHost{t: t, servers: map[string]*fakeNode{"lb": {}, "b": {}, "c": {}}}, newNetwork()
	for id, server := range h.servers {
		n.start(t, id+":1", server.handler(id, newContent(1), func() string { return h.listed.Load().(string) }))
	}
	h.Nodes = &hostdisk.Nodes{Log: slog.New(slog.NewTextHandler(&h.log, nil))}
	h.Login = func(ctx context.Context) (*imageapi.Session, error) {
		return imageapi.Open(ctx, imageapi.Login{Endpoint: "http://lb:1", Token: "t", Dial: n.dial})
	}
	t.Cleanup(h.Close)
	return h
}

func (h *zonedHost) announce(zone, nodes string) {
	h.listed.Store(nodes)
	h.servers["lb"].caller.Store(`"proxied":true,"zone":"` + zone + `"`)
}

// read reads a block, and returns the server that has sent it.
func (h *zonedHost) read() (from string) {
	image := hostdisk.Image{ID: imageID, Size: int64(len(newContent(1)))}
	testkit.Must(h.t, h.ReadBlocks(h.t.Context(), image, []uint32{0}, nil, func(uint32, []byte) error { return nil }))
	for id, server := range h.servers {
		if server.requests.Swap(0) > 0 {
			from += id
		}
	}
	return from
}

// readAfter is read after a pause, and after the search that the first request after this pause starts.
func (h *zonedHost) readAfter(pause time.Duration) string {
	time.Sleep(pause)
	h.read()
	time.Sleep(5 * time.Second)
	return h.read()
}

func TestFirstBlocksDoNotCrossLoadBalancer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newZonedHost(t)
		h.announce("b", nodeC+","+nodeB)
		if from := h.read(); from != "b" || h.log.String() != "" {
			t.Errorf("the block comes from %s; %s", from, &h.log)
		}
	})
}

func TestHostNoticesNewZoneAndNewNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newZonedHost(t)
		h.announce("b", nodeB)
		h.read()
		h.announce("c", nodeB)
		h.readAfter(6 * time.Minute)
		h.readAfter(11 * time.Second)
		if n := h.log.Count("does not come from the nearest nodes", "lists none"); n != 1 {
			t.Errorf("%d warnings: %s", n, &h.log)
		}
		h.announce("c", nodeB+","+nodeC)
		if from := h.readAfter(time.Minute); from != "c" || h.log.Count("nearest nodes again") != 1 {
			t.Errorf("the block comes from %s; %s", from, &h.log)
		}
	})
}
