package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"glimpse/cmd/glimpse/ops/opsapi"
	"glimpse/cmd/glimpse/ops/status"
)

func newStats(r status.NodeReport) *opsapi.Stats {
	return &opsapi.Stats{
		Memory: r.Cache.Memory, Disk: r.Cache.Disk, HitRatio: float64(r.Traffic.OwnCache) / float64(max(r.Traffic.Clients, 1)), Sent: r.Traffic.Clients,
		Received: r.Received, HandedOver: r.HandedOver, Handover: r.Activity,
	}
}

// registerClusterCommands adds the requests of glimpse cluster to the operator API.
func (n *Node) registerClusterCommands(mux *http.ServeMux) {
	cl := n.cluster
	mux.HandleFunc("GET /cluster", func(w http.ResponseWriter, r *http.Request) { writeJSON(w, n.clusterStatus(r.Context()), nil) })
	handleCommand(mux, "/cluster/drain", func(ctx context.Context, q opsapi.DrainRequest) (any, error) {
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
		return opsapi.DrainResponse{OwnStores: cl.images.LocalStores}, err
	})
	handleCommand(mux, opsapi.ForgetPath, n.forgetNodes)
	handleCommand(mux, "/cluster/keys", func(ctx context.Context, q opsapi.KeysRequest) (_ any, err error) {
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

// rejectForeignRequest refuses forms of web pages, which can't have the content type of JSON. See also onlyOperators.
func rejectForeignRequest(w http.ResponseWriter, r *http.Request) bool {
	if r.Header.Get("Content-Type") == "application/json" {
		return false
	}
	http.Error(w, "the operator API requires the content type application/json", http.StatusForbidden)
	return true
}

var errInvalidRequest = errors.New("invalid request")

// handleCommand answers requests of opsapi.Client. They have a JSON body, except for commands without parameters.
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

func (n *Node) clusterStatus(ctx context.Context) opsapi.ClusterStatus {
	s := opsapi.ClusterStatus{Label: n.config.Cluster.Label, Self: n.id, Nodes: []opsapi.MemberStatus{}, CanForget: true}
	current := n.cluster.members.Placement()
	members := describeMembers(current)
	reports := n.status.NodeReports(ctx, members, 0)
	for i, at := range current.Nodes() {
		m := opsapi.MemberStatus{Member: members[i], Edge: at.Edge, Peer: at.Peer, API: at.API}
		if r, ok := reports[at.ID]; ok {
			m.Stats, m.Problems, m.TLS = newStats(r), r.Reasons, r.TLSAddress
		}
		s.Nodes = append(s.Nodes, m)
	}
	return s
}
