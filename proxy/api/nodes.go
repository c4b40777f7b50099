package api

import (
	"cmp"
	"slices"
	"time"

	"glimpse/proxy/sending/direct"

	"github.com/valyala/fasthttp"
)

// Node describes a node of the cluster to clients.
type Node struct {
	ID, Zone string
	API      string // host:port of its Image API; "": unknown
	State    string
	Edge     bool
	RTT      time.Duration // estimated round-trip time from the responding node; 0: unknown
}

// maxNodes limits the list to the nearest nodes.
const maxNodes = 64

// listedCaller tells a client what the node knows about its place.
type listedCaller struct {
	Proxied bool   `json:"proxied"`        // a proxy has chosen the responding node
	Direct  bool   `json:"direct"`         // api.direct_downloads says that the caller reaches the nodes
	Zone    string `json:"zone,omitempty"` // from the same entry
}

// listNodes lists the nodes from which a client can download: the responding node, then the other ready nodes.
func listNodes(r *request) error {
	cfg := &r.server.cfg
	if cfg.Nodes == nil {
		return errResourceNotFound
	}
	//mutate:false TestPolicyDecidesWhoSeesNodes
	if err := r.caller.checkPolicyOnTarget("list_nodes", nil); err != nil {
		return err
	}
	self, others := cfg.Nodes()
	caller := r.locateCaller()
	zone := cmp.Or(string(r.http.QueryArgs().Peek("zone")), caller.Zone, self.Zone)
	others = slices.Clone(others)
	slices.SortStableFunc(others, func(a, b Node) int {
		return cmp.Or(cmp.Compare(rankDistance(zone, self, a), rankDistance(zone, self, b)), cmp.Compare(a.RTT, b.RTT))
	})
	all := append([]Node{self}, others[:min(len(others), maxNodes)]...)
	secure := r.findTLSAddresses(all, zone)
	var list []map[string]any
	for i, n := range all {
		// Clients pass the load balancer, so they must not get a node that has left it.
		if i == 0 || cfg.Direct == nil || !cfg.Direct.IsAside(n.ID) {
			list = append(list, renderNode(n, secure[n.ID]))
		}
	}
	return r.respondJSON(fasthttp.StatusOK, map[string]any{"self": list[0], "nodes": list[1:], "caller": caller})
}

// locateCaller takes a zone only from a trusted proxy. Any proxy counts as one, because that permits nothing.
func (r *request) locateCaller() listedCaller {
	d := r.describeClient(direct.Download{})
	c := listedCaller{Proxied: d.Client.IsValid() || d.Scheme != ""}
	if service := r.server.cfg.Direct; service != nil {
		network, ok := service.NetworkOf(d)
		c.Direct, c.Zone = ok, network.Zone
	}
	return c
}

func (r *request) findTLSAddresses(nodes []Node, zone string) map[string]string {
	if r.server.cfg.Direct == nil {
		return nil
	}
	targets := make([]direct.Node, len(nodes))
	for i, n := range nodes {
		targets[i] = direct.Node{ID: n.ID, Zone: n.Zone}
	}
	return r.server.cfg.Direct.TLSAddresses(r.ctx, targets, zone)
}

// rankDistance sorts the nodes of the caller's zone first, and then those of the responding node's zone. In each group,
// nodes with an unknown round-trip time are last.
func rankDistance(zone string, self, n Node) (k int) {
	if n.Zone != zone {
		k += 4
	}
	if n.Zone != self.Zone {
		k += 2
	}
	if n.RTT <= 0 {
		k++
	}
	return k
}

func renderNode(n Node, tlsAddress string) map[string]any {
	v := map[string]any{"id": n.ID, "zone": n.Zone, "api": n.API, "state": n.State, "edge": n.Edge}
	if tlsAddress != "" {
		v["api_tls"] = tlsAddress
	}
	if n.RTT > 0 {
		v["rtt_ms"] = float64(n.RTT.Microseconds()) / 1000
	}
	return v
}
