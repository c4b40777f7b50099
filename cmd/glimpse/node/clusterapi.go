package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"glimpse/cmd/glimpse/status"
)

// drainRequest is the body of POST /cluster/drain.
type drainRequest struct {
	Node   string `json:"node"`   // id or name; "": the node that receives the request
	Within string `json:"within"` // a duration; "": defaultDrainTimeout
	Force  bool   `json:"force"`  // true: also if the node has the only copy of images
}

// keysRequest is the body of POST /cluster/keys.
type keysRequest struct {
	Do  string `json:"do"` // list, add, use or remove
	Key string `json:"key"`
}

// ClusterStatus is the response to GET /cluster.
type ClusterStatus struct {
	Label string         `json:"label"`
	Self  string         `json:"self"`
	Nodes []MemberStatus `json:"nodes"` // the members of the gossip; /status.json also has the missed nodes
	// CanForget is false in the answer of 0.3.0 and earlier versions.
	CanForget bool `json:"can_forget,omitempty"`
}

// MemberStatus describes a node and the extents that it owns.
type MemberStatus struct {
	status.Member
	Edge bool   `json:"edge"`
	Peer string `json:"peer"`
	API  string `json:"api"`
	// Problems are the faults of the node.
	Problems []string `json:"problems,omitempty"`
	// nil: the node did not send statistics
	Stats *Stats `json:"vitals,omitempty"`
}

// Stats has the sizes and counters of a node, in bytes.
type Stats struct {
	Memory     int64   `json:"memory_bytes"`
	Disk       int64   `json:"disk_bytes"`
	HitRatio   float64 `json:"hit_ratio"` // fraction of the bytes for clients that came from the cache of this node
	Sent       int64   `json:"sent_bytes"`
	Received   int64   `json:"taken_bytes"` // from previous owners of its extents
	HandedOver int64   `json:"given_bytes"`
	Handover   string  `json:"handover,omitempty"`
}

func newStats(r status.NodeReport) *Stats {
	return &Stats{
		Memory: r.Cache.Memory, Disk: r.Cache.Disk, HitRatio: float64(r.Traffic.OwnCache) / float64(max(r.Traffic.Clients, 1)), Sent: r.Traffic.Clients,
		Received: r.Received, HandedOver: r.HandedOver, Handover: r.Activity,
	}
}

// DrainResponse contains the stores whose images are unavailable while the node is stopped.
type DrainResponse struct {
	OwnStores []string `json:"own"`
}

// registerClusterCommands adds the requests of glimpse cluster to the operator API.
func (n *Node) registerClusterCommands(mux *http.ServeMux) {
	cl := n.cluster
	mux.HandleFunc("GET /cluster", func(w http.ResponseWriter, r *http.Request) { writeJSON(w, n.clusterStatus(r.Context()), nil) })
	handleCommand(mux, "/cluster/drain", func(ctx context.Context, q drainRequest) (any, error) {
		within, err := time.ParseDuration(cmp.Or(q.Within, defaultDrainTimeout.String()))
		if err != nil || within < 0 {
			return nil, errInvalidRequest
		}
		if err = cl.checkIsSelf(q.Node); err == nil && !q.Force {
			err = cl.files.checkDrain(ctx)
		}
		if err == nil {
			cl.handover.requestDrain(within)
		}
		return DrainResponse{OwnStores: cl.images.LocalStores}, err
	})
	handleCommand(mux, forgetPath, n.forgetNodes)
	handleCommand(mux, "/cluster/keys", func(ctx context.Context, q keysRequest) (_ any, err error) {
		switch q.Do {
		case "list":
		case "add":
			err = cl.members.AddKey(ctx, q.Key)
		case "use":
			err = cl.members.UseKey(ctx, q.Key)
		case "remove":
			err = cl.members.RemoveKey(ctx, q.Key)
		default:
			err = errors.New("use list, add, use or remove")
		}
		return cl.members.Keys(), err
	})
}

// rejectForeignRequest refuses forms of web pages, which can't have the content type of JSON. See also withoutWebPages.
func rejectForeignRequest(w http.ResponseWriter, r *http.Request) bool {
	if r.Header.Get("Content-Type") == "application/json" {
		return false
	}
	http.Error(w, "the operator API requires the content type application/json", http.StatusForbidden)
	return true
}

var errInvalidRequest = errors.New("invalid request")

// handleCommand answers requests of OpsClient. They have a JSON body, except for commands without parameters.
func handleCommand[Q any](mux *http.ServeMux, path string, do func(context.Context, Q) (any, error)) {
	mux.HandleFunc("POST "+path, func(w http.ResponseWriter, r *http.Request) {
		if rejectForeignRequest(w, r) {
			return
		}
		var q Q
		err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 1<<20)).Decode(&q)
		if _, isEmpty := any(q).(struct{}); err != nil && !isEmpty {
			writeJSON(w, nil, errInvalidRequest)
			return
		}
		answer, err := do(r.Context(), q)
		writeJSON(w, answer, err)
	})
}

func writeJSON(w http.ResponseWriter, v any, err error) {
	switch {
	case errors.Is(err, errInvalidRequest):
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	case err != nil:
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v) // an error means that the client has closed the connection
}

func (n *Node) clusterStatus(ctx context.Context) ClusterStatus {
	s := ClusterStatus{Label: n.config.Cluster.Label, Self: n.id, Nodes: []MemberStatus{}, CanForget: true}
	current := n.cluster.members.Placement()
	members := describeMembers(current)
	reports := n.status.NodeReports(ctx, members, 0)
	for i, at := range current.Nodes() {
		m := MemberStatus{Member: members[i], Edge: at.Edge, Peer: at.Peer, API: at.API}
		if r, ok := reports[at.ID]; ok {
			m.Stats, m.Problems = newStats(r), r.Reasons
		}
		s.Nodes = append(s.Nodes, m)
	}
	return s
}
