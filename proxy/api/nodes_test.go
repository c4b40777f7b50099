package api

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"glimpse/proxy/sending/direct"
)

func TestNodesAreSortedByDistance(t *testing.T) {
	n := newNode(t, func(c *Config) {
		c.NodeID = "n0"
		c.Nodes = func() (Node, []Node) {
			return Node{ID: "n0", Zone: "a", API: "10.0.0.1:9292", State: "ready"}, []Node{
				{ID: "far", Zone: "b", API: "10.0.0.9:1", State: "ready", RTT: time.Millisecond},
				{ID: "unknown", Zone: "a", State: "ready"},
				{ID: "second", Zone: "a", State: "ready", RTT: 9 * time.Millisecond},
				{ID: "first", Zone: "a", State: "ready", RTT: 2500 * time.Microsecond, Edge: true},
			}
		}
	})
	if r := n.get("", "/glimpse/v1/nodes"); r.code != 401 {
		t.Errorf("without a token: %d %s", r.code, r.body)
	}
	r := n.get(readerToken, "/glimpse/v1/nodes")
	var got struct {
		Self  struct{ ID, Zone, API string }
		Nodes []struct {
			ID   string
			Edge bool
			RTT  float64 `json:"rtt_ms"`
		}
	}
	if err := json.Unmarshal(r.body, &got); err != nil || r.code != 200 || got.Self.ID != "n0" || got.Self.API != "10.0.0.1:9292" {
		t.Fatalf("%d %s", r.code, r.body)
	}
	if len(got.Nodes) != 4 || got.Nodes[0].ID != "first" || got.Nodes[1].ID != "second" || got.Nodes[2].ID != "unknown" || got.Nodes[3].ID != "far" {
		t.Errorf("in the order %s", r.body)
	}
	if got.Nodes[0].RTT != 2.5 || !got.Nodes[0].Edge {
		t.Errorf("%s", r.body)
	}
	if r := n.get("", "/healthcheck"); r.header.Get("X-Glimpse-Node") != "n0" {
		t.Errorf("the health check names %q", r.header.Get("X-Glimpse-Node"))
	}
}

func TestPolicyDecidesWhoSeesNodes(t *testing.T) {
	for rule, wantForMember := range map[string]int{"default": 200, "list_nodes": 403} {
		n := newNode(t, func(c *Config) {
			c.Nodes = func() (Node, []Node) { return Node{ID: "n0", API: "10.0.0.1:9292"}, nil }
			c.Policy = policyWith(t, map[string]string{rule: "role:admin"})
		})
		r := n.get(memberToken, "/glimpse/v1/nodes")
		if r.code != wantForMember || r.code == 403 && !strings.Contains(string(r.body), "list_nodes") {
			t.Errorf("%s is for admins, and a member gets %d %s", rule, r.code, r.body)
		}
		if r := n.get(adminToken, "/glimpse/v1/nodes"); r.code != 200 {
			t.Errorf("%s is for admins, and an admin gets %d", rule, r.code)
		}
	}
}

func TestCallerWithoutProjectAndRoleSeesNoNodes(t *testing.T) {
	n := newNode(t, func(c *Config) {
		c.Nodes = func() (Node, []Node) { return Node{ID: "n0", API: "10.0.0.1:9292"}, nil }
		c.Direct = direct.New(direct.Config{
			Self: "n0", Nodes: func() []direct.Node { return nil }, Offer: func() direct.Offer { return direct.Offer{} },
		})
	})
	for token, want := range map[string]int{"ann::": 403, "ann:p:other": 200, "ann::reader": 200, "ann::admin": 200} {
		for _, path := range []string{"/glimpse/v1/nodes", "/glimpse/v1/direct-targets"} {
			if r := n.get(token, path); r.code != want {
				t.Errorf("%s gets %s: %d %s", token, path, r.code, r.body)
			}
		}
	}
}

func TestNodeListIsBounded(t *testing.T) {
	n := newNode(t, func(c *Config) {
		c.Nodes = func() (self Node, others []Node) {
			for i := range 1000 {
				others = append(others, Node{ID: fmt.Sprint(i), State: "ready"})
			}
			return Node{}, append(others, Node{ID: "far", Zone: "b"})
		}
	})
	if list := n.get(memberToken, "/glimpse/v1/nodes").decodeJSON(t)["nodes"].([]any); len(list) != maxNodes {
		t.Errorf("%d nodes", len(list))
	}
	list := n.get(memberToken, "/glimpse/v1/nodes?zone=b").decodeJSON(t)["nodes"].([]any)
	if first := list[0].(map[string]any); first["id"] != "far" {
		t.Errorf("the list for zone b begins with %v", first)
	}
}
