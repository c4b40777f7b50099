package edge

import (
	"context"
	"errors"
	"net"
	"os"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cluster/placement"

	"github.com/hashicorp/yamux"
)

// lonelyNode is a gossip without other nodes.
type lonelyNode placement.Node

func (n lonelyNode) Self() placement.Node            { return placement.Node(n) }
func (n lonelyNode) GossipMembers() []placement.Node { return []placement.Node{n.Self()} }

func (n lonelyNode) Placement() *placement.Map                       { return placement.New(n.GossipMembers(), nil) }
func (lonelyNode) SetRemoteMembers([]placement.Node)                 {}
func (lonelyNode) Watch(func(old, now *placement.Map)) (stop func()) { return func() {} }

func TestLinksLeadOnlyToMembersOfCentre(t *testing.T) {
	const peer = "127.0.0.1:1"
	c := New(Config{Members: lonelyNode{ID: "self", Zone: "site", Edge: true}, ListNodes: func(context.Context) ([]placement.Node, error) {
		return []placement.Node{
			{ID: "member", Peer: peer},
			{ID: "self", Peer: peer},
			{ID: "own zone", Peer: peer, Zone: "site"},
			{ID: "edge", Peer: peer, Edge: true},
			{ID: "hypervisor", Peer: peer, Role: placement.Client},
			{ID: "draining", Peer: peer, State: placement.Draining},
			{ID: "no address"},
		}, nil
	}})
	defer c.Close()
	if got := c.linkCandidates(t.Context()); len(got) != 1 || got[0].ID != "member" {
		t.Errorf("got %+v", got)
	}
}

func TestEdgeNodeDescribesOnlyItself(t *testing.T) {
	c := New(Config{Members: lonelyNode{ID: "self", Zone: "centre"}})
	defer c.Close()
	const rest = `"zone": "site", "peer": "127.0.0.1:1", "edge": true, "seq": 1}`
	answer, err := c.ExchangeMembers("sender", []byte(`{"edge": [{"id": "other", `+rest+`, {"id": "sender", `+rest+`]}`))
	testkit.Must(t, err)
	if list, err := decodeList(answer); err != nil || len(list.Edge) != 1 || list.Edge[0].ID != "sender" {
		t.Errorf("%s, %v", answer, err)
	}
}

func TestStreamReportsDeadlineAsTLSExpects(t *testing.T) {
	near, far := net.Pipe()
	server, err := yamux.Server(far, muxConfig())
	testkit.Must(t, err)
	defer server.Close()
	client, err := yamux.Client(near, muxConfig())
	testkit.Must(t, err)
	defer client.Close()
	stream, err := client.Open()
	testkit.Must(t, err)
	testkit.Must(t, stream.SetReadDeadline(time.Unix(1, 0)))
	if _, err := (servedStream{stream}).Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("got %v", err)
	}
}
