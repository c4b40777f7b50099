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

	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/diagnosis"
	"glimpse/cmd/glimpse/doctor"

	"golang.org/x/sync/errgroup"
)

const (
	doctorPath   = "/doctor"
	settingsPath = "/settings"
)

// Settings is the effective configuration of a node.
type Settings struct {
	Running  bool             `json:"running"` // false: these would be the settings of the next start
	NodeID   string           `json:"node_id"`
	DataDir  string           `json:"data_dir"`
	File     string           `json:"file"`
	Settings []config.Setting `json:"settings"`
}

// NextSettings returns the settings with which a node would start.
func NextSettings(c config.Config) Settings {
	id, _ := readNodeID(c.DataDir) // the user of the command may lack the right
	return Settings{NodeID: id, DataDir: c.DataDir, File: c.File, Settings: c.Effective(c)}
}

// BelongTo reports whether the node with these settings is that of a configuration, and not another one on the same port.
func (s Settings) BelongTo(c config.Config) bool {
	if id, _ := readNodeID(c.DataDir); id != "" {
		return id == s.NodeID
	}
	return c.File == "" || c.File == s.File || c.DataDir == s.DataDir
}

// Settings returns the configuration that is in effect on the node.
func (c *OpsClient) Settings(ctx context.Context) (s Settings, err error) {
	ctx, cancel := context.WithTimeout(ctx, doctor.ContactTime)
	defer cancel()
	return s, c.call(ctx, http.MethodPost, settingsPath, struct{}{}, &s)
}

// Examine lets all nodes run the checks of glimpse doctor, and compare themselves. An error leaves the report incomplete.
func (c *OpsClient) Examine(ctx context.Context) (r doctor.Report, err error) {
	ctx, cancel := context.WithTimeout(ctx, doctor.ClusterTime)
	defer cancel()
	var compared diagnosis.Result
	var comparing errgroup.Group
	comparing.Go(func() (err error) { compared, err = c.Diagnose(ctx); return err })
	err = c.callWithin(ctx, doctor.ClusterTime, http.MethodPost, doctorPath, struct{}{}, &r)
	err = cmp.Or(err, comparing.Wait())
	if slices.ContainsFunc(compared.Problems, isSilence) { // the checks themselves can make a busy node answer late
		if again, err := c.Diagnose(ctx); err == nil {
			compared = again
		}
	}
	r.AddDiagnosis(compared)
	return r, err
}

func isSilence(p diagnosis.Problem) bool {
	return p.Kind == diagnosis.NodeSilent || p.Kind == diagnosis.PathBlocked
}

func (s *imageService) openDoctor(context.Context) error {
	s.registerDoctor(&StoreAdmin{s.operations, s.origin, s.db, s.Node})
	return nil
}

func (u *upstreamCache) openDoctor(context.Context) error {
	u.registerDoctor(nil)
	return nil
}

// registerDoctor answers the questions of glimpse doctor. admin is nil in front of another Image service.
func (n *Node) registerDoctor(admin *StoreAdmin) {
	addQuestion(n, doctor.ExamineTopic, func(ctx context.Context, _ struct{}) (doctor.Examination, error) {
		return n.forDoctor(admin).Examine(ctx), nil
	})
	addQuestion(n, doctor.ShareTopic, func(ctx context.Context, q doctor.ShareRequest) ([]doctor.Sighting, error) {
		return n.forDoctor(admin).Share(ctx, q)
	})
	addQuestion(n, doctor.LookTopic, func(ctx context.Context, p doctor.Probe) (doctor.Sighting, error) {
		return n.forDoctor(admin).Look(ctx, p)
	})
	n.opsRoutes = append(n.opsRoutes, func(mux *http.ServeMux) {
		handleCommand(mux, doctorPath, func(ctx context.Context, _ struct{}) (any, error) { return n.allNodes().Examine(ctx), nil })
		handleCommand(mux, settingsPath, func(context.Context, struct{}) (any, error) {
			return Settings{true, n.id, n.config.DataDir, n.config.File, n.config.Effective(*n.latestConfig.Load())}, nil
		})
	})
}

func (n *Node) forDoctor(admin *StoreAdmin) doctor.Node {
	d := doctor.Node{
		Parts: parts, ID: n.id, Config: n.config, Latest: *n.latestConfig.Load(), Load: n.reloader.Load, Cluster: n.allNodes(),
		Targets: n.directTargets(), Offer: n.offerDownloads, Stores: n.stores, HasNodes: n.hasNodes, Network: n.doctorNetwork(),
	}
	_, d.TLSAddress = directAddresses(n.config, n.gossipHost())
	d.CheckWeight = func(log *slog.Logger) {
		if n.cluster != nil {
			(&weightCheck{numbered: d.Latest.Node.Weight.IsNumber(), log: log}).check(n.id, n.cluster.members.Placement())
		}
	}
	if admin != nil {
		d.DB, d.FindImage = n.db, admin.findImageIn
	}
	return d
}

func addQuestion[Q, A any](n *Node, topic string, answer func(context.Context, Q) (A, error)) {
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
	c := doctor.Cluster{Ask: n.askNode, Members: []doctor.Member{{ID: n.id, Name: cmp.Or(nodeName(n.config), n.id)}}}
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
