package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/node/storage"
	"glimpse/cmd/glimpse/ops/doctor"
	"glimpse/cmd/glimpse/ops/opsapi"
)

func (s *imageService) openDoctor(context.Context) error {
	s.registerDoctor(s.admin)
	return nil
}

func (u *upstreamCache) openDoctor(context.Context) error {
	u.registerDoctor(nil)
	return nil
}

// registerDoctor answers the questions of glimpse doctor. admin is nil in front of another Image service.
func (n *Node) registerDoctor(admin *storage.Admin) {
	n.addQuestion(doctor.ExamineTopic, func(ctx context.Context, _ struct{}) (doctor.Examination, error) {
		return n.forDoctor(admin).Examine(ctx), nil
	})
	n.addQuestion(doctor.ShareTopic, func(ctx context.Context, q doctor.ShareRequest) ([]doctor.Sighting, error) {
		return n.forDoctor(admin).Share(ctx, q)
	})
	n.addQuestion(doctor.LookTopic, func(ctx context.Context, p doctor.Probe) (doctor.Sighting, error) {
		return n.forDoctor(admin).Look(ctx, p)
	})
	n.opsRoutes = append(n.opsRoutes, func(mux *http.ServeMux) {
		handleCommand(mux, opsapi.DoctorPath, func(ctx context.Context, _ struct{}) (any, error) { return n.allNodes().Examine(ctx), nil })
		handleCommand(mux, opsapi.SettingsPath, func(context.Context, struct{}) (any, error) {
			c := n.config
			return opsapi.Settings{Running: true, NodeID: n.id, DataDir: c.DataDir, File: c.File, Settings: c.Effective(*n.reloader.latest.Load())}, nil
		})
	})
}

func (n *Node) forDoctor(admin *storage.Admin) doctor.Node {
	d := doctor.Node{
		Parts: parts, ID: n.id, Config: n.config, Latest: *n.reloader.latest.Load(), Load: n.reloader.Load, Cluster: n.allNodes(),
		Targets: n.directTargets(), Offer: n.offerDownloads, Stores: n.stores.All(), HasNodes: n.hasNodes, Network: n.doctorNetwork(),
		StartFiles: n.reloader.startFiles, ReloadFailed: load[string](&n.reloader.refusal) != "",
	}
	_, d.TLSAddress = directAddresses(n.config, n.gossipHost())
	d.CheckWeight = func(log *slog.Logger) {
		if n.cluster != nil {
			(&weightCheck{numbered: d.Latest.Node.Weight.IsNumber(), log: log}).check(n.id, n.cluster.members.Placement())
		}
	}
	if n.endpoints != nil {
		d.ProbeEndpoints = n.endpoints.probe
	}
	if admin != nil {
		d.DB, d.FindImage, d.Doubts, d.Survey = n.db, admin.FindImageIn, n.reaper.Doubts(), admin.Survey
	}
	return d
}

func (n *Node) addQuestion[Q, A any](topic string, answer func(context.Context, Q) (A, error)) {
	n.questions[topic] = func(ctx context.Context, text []byte) ([]byte, error) {
		var q Q
		if err := json.Unmarshal(text, &q); err != nil {
			return nil, errors.Join(errInvalidRequest, err)
		}
		a, err := answer(ctx, q)
		if err != nil {
			return nil, err
		}
		return json.Marshal(a)
	}
}

func (n *Node) allNodes() doctor.Cluster {
	c := doctor.Cluster{Ask: n.askNode, Members: []doctor.Member{{ID: n.id, Name: cmp.Or(n.config.NodeName(), n.id)}}}
	if n.cluster != nil {
		for _, m := range n.cluster.members.Placement().Nodes() {
			if m.ID != n.id {
				c.Members = append(c.Members, doctorMember(m))
			} else {
				c.Members[0] = doctorMember(m)
			}
		}
	}
	slices.SortStableFunc(c.Members[1:], func(a, b doctor.Member) int { return strings.Compare(a.Name, b.Name) })
	return c
}
