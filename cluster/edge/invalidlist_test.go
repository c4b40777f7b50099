package edge_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cluster/edge"
	"glimpse/cluster/placement"
	"glimpse/cluster/transport"
)

// invalidPeers answers with invalid member lists.
type invalidPeers struct{}

func (invalidPeers) ExchangeMembers(context.Context, placement.Node, []byte) ([]byte, error) {
	return []byte(`{"edge": [{"id": ""}]}`), nil
}

func (invalidPeers) OpenConn(context.Context, placement.Node, string, transport.Message) (net.Conn, error) {
	return nil, errors.New("not implemented")
}

// twoMembers is a gossip of two nodes.
type twoMembers struct{}

func (twoMembers) Self() placement.Node { return placement.Node{ID: "home-1", Zone: "a"} }

func (t twoMembers) GossipMembers() []placement.Node {
	return []placement.Node{t.Self(), {ID: "home-2", Name: "faulty", Zone: "a"}}
}

func (t twoMembers) Placement() *placement.Map                       { return placement.New(t.GossipMembers(), nil) }
func (twoMembers) SetRemoteMembers([]placement.Node)                 {}
func (twoMembers) Watch(func(old, now *placement.Map)) (stop func()) { return func() {} }

// An invalid list changes nothing. Each one is counted, but only the first one is logged.
func TestInvalidListIsCountedAndLoggedOnce(t *testing.T) {
	log := &testkit.Log{}
	connector := edge.New(edge.Config{Members: twoMembers{}, Peers: invalidPeers{}, Log: slog.New(slog.NewTextHandler(log, nil))})
	t.Cleanup(connector.Close)
	for i := range 3 { // each change is forwarded to the other node
		list := fmt.Sprintf(`{"edge": [{"id": "e", "zone": "x", "peer": "10.0.0.1:1", "edge": true, "weight": %d, "seq": %d}]}`, i, i+1)
		if _, err := connector.ExchangeMembers("e", []byte(list)); err != nil {
			t.Fatal(err)
		}
		testkit.WaitUntil(t, "the list is counted", func() bool { return connector.InvalidLists() == int64(i+1) })
	}
	connector.Close() // no more lines can follow
	if text := log.String(); strings.Count(text, "\n") != 1 || !strings.Contains(text, "node=faulty") {
		t.Errorf("the log has:\n%s", text)
	}
}
