package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"

	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/diagnosis"
	"glimpse/cmd/glimpse/doctor"
	"glimpse/proxy/identity"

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

// examiner answers the questions of glimpse doctor on a running node.
type examiner struct {
	*Node
	admin *StoreAdmin // nil: the node is in front of another Image service
}

func (s *imageService) openDoctor(context.Context) error {
	examiner{s.Node, &StoreAdmin{s.operations, s.origin, s.db, s.Node}}.register()
	return nil
}

func (u *upstreamCache) openDoctor(context.Context) error {
	examiner{Node: u.Node}.register()
	return nil
}

func (e examiner) register() {
	addQuestion(e.Node, doctor.ExamineTopic, e.examine)
	addQuestion(e.Node, doctor.ShareTopic, e.share)
	addQuestion(e.Node, doctor.LookTopic, e.look)
	e.opsRoutes = append(e.opsRoutes, func(mux *http.ServeMux) {
		handleCommand(mux, doctorPath, func(ctx context.Context, _ struct{}) (any, error) { return e.allNodes().Examine(ctx), nil })
		handleCommand(mux, settingsPath, func(context.Context, struct{}) (any, error) {
			return Settings{true, e.id, e.config.DataDir, e.config.File, e.config.Effective(*e.latestConfig.Load())}, nil
		})
	})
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

func (e examiner) allNodes() doctor.Cluster {
	c := doctor.Cluster{Ask: e.askNode, Members: []doctor.Member{{ID: e.id, Name: cmp.Or(nodeName(e.config), e.id)}}}
	if e.cluster != nil {
		for _, m := range e.cluster.members.Placement().Nodes() {
			if m.ID != e.id {
				c.Members = append(c.Members, doctor.Member{ID: m.ID, Name: cmp.Or(m.Name, m.ID)})
			}
		}
	}
	slices.SortStableFunc(c.Members[1:], func(a, b doctor.Member) int { return strings.Compare(a.Name, b.Name) })
	return c
}

func (e examiner) examine(ctx context.Context, _ struct{}) (doctor.Examination, error) {
	c := *e.latestConfig.Load()
	var mu sync.Mutex // an abandoned check can end later
	var working []doctor.WorkingStore
	var login doctor.Login
	checks := append(commonChecks(c, func(user identity.Identity) {
		mu.Lock()
		defer mu.Unlock()
		login = doctor.Login{Project: user.ProjectDomainID + "/" + user.ProjectName, ProjectID: user.ProjectID}
	}), e.checkNextStart(), e.checkDirect())
	if e.admin != nil {
		checks = append(checks, databaseCheck(e.checkRecords))
		for _, st := range e.stores {
			checks = append(checks, storeCheck(st.ID, func(ctx context.Context, r *doctor.Report) error {
				works, err := e.checkStore(ctx, st, r)
				if mu.Lock(); works {
					working = append(working, doctor.WorkingStore{ID: st.ID, Unshared: st.Unshared, Writable: IsWritable(st)})
				}
				mu.Unlock()
				return err
			}))
		}
	}
	report := doctor.Run(ctx, doctor.CheckTime, checks...)
	mu.Lock()
	defer mu.Unlock()
	return doctor.Examination{Report: report, Stores: slices.Clone(working), Login: login}, nil
}
