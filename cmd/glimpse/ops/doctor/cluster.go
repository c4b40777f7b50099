package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"glimpse/cluster"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/registry/base/ask"
	"glimpse/registry/base/pause"
)

// The questions between nodes.
const (
	ExamineTopic = "doctor-examine" // no question; the answer is an Examination
	ShareTopic   = "doctor-share"   // a ShareRequest; the answer has a Sighting for each reader
	LookTopic    = "doctor-look"    // a Probe; the answer says whether the node sees it
)

// Member is a running node.
type Member struct {
	ID, Name string
	Address  string `json:"-"` // of its peer listener
	Stopping bool   `json:"-"`
}

// Examination is the result of the checks of one node.
type Examination struct {
	Report
	Stores []WorkingStore `json:"stores,omitempty"`
	Login  Login          `json:"login,omitzero"`
	// SilentByUDP has the ids of the nodes that have answered no ping of the gossip.
	SilentByUDP []string `json:"silent_by_udp,omitempty"`

	answered bool // the node runs, and its peer listener works
}

// Login identifies a Keystone under any address: only another Keystone has another id for the same project.
type Login struct {
	Project   string `json:"project"` // of the service user, with its domain
	ProjectID string `json:"project_id"`
}

// WorkingStore has passed its check on a node.
type WorkingStore struct {
	ID       string `json:"id"`
	Unshared bool   `json:"unshared,omitempty"`
	Writable bool   `json:"writable,omitempty"`
}

// Cluster gives access to all nodes.
type Cluster struct {
	Members []Member
	// Ask returns cluster.ErrUnsupported if the node does not know the topic.
	Ask func(ctx context.Context, id, topic string, question []byte) ([]byte, error)
}

func askAbout[A any](ctx context.Context, c Cluster, id, topic string, question any) (A, error) {
	return ask.Node[A](ctx, func(ctx context.Context, id string, text []byte) ([]byte, error) {
		return c.askPatiently(ctx, id, topic, text)
	}, id, question)
}

// A silent node is asked again at this interval, until repeatTime after its first silence.
const repeatInterval, repeatTime = 500 * time.Millisecond, 8 * time.Second

// askPatiently outlasts a pause of the node. A call between nodes gives up after about a second of silence.
func (c Cluster) askPatiently(ctx context.Context, id, topic string, question []byte) ([]byte, error) {
	answer, err := c.Ask(ctx, id, topic, question)
	//mutate:replace TestNodeThatPausesIsAskedAgain Add(repeatTime) => Add(0)
	for end := time.Now().Add(repeatTime); isSilence(err) && time.Now().Before(end) && pause.For(ctx, repeatInterval) == nil; {
		answer, err = c.Ask(ctx, id, topic, question)
	}
	return answer, err
}

func isSilence(err error) bool {
	return errors.Is(err, cluster.ErrUnreachable) && !errors.Is(err, cluster.ErrUnsupported) || errors.Is(err, context.DeadlineExceeded)
}

// findSilence reports a node that has left a question unanswered, unless the silence has a known reason.
func findSilence(m Member, r *Report) {
	p := diagnosis.Problem{
		Kind: diagnosis.NodeSilent, Nodes: []string{m.Name}, Cause: "the node does not answer, so its tests are incomplete",
		Remedy: "check that it runs, and that the other nodes reach its listen.peer. Then run glimpse doctor again",
	}
	//mutate:false TestSilentNodeIsFinding
	if !m.Stopping && !slices.ContainsFunc(r.Findings, func(f diagnosis.Problem) bool { return explainsSilence(f, p) }) {
		r.Add(p)
	}
}

// each returns the results of fn for all items, which it calls at the same time.
func each[T, R any](items []T, fn func(T) R) []R {
	results, _ := ask.All(items, ask.AtOnce, func(item T) (R, error) { return fn(item), nil })
	return results
}

// Examine lets all nodes run their checks. It needs at most ClusterTime.
func (c Cluster) Examine(ctx context.Context) (all Report) {
	groups := map[WorkingStore]*storeGroup{}
	results := each(c.Members, func(m Member) Examination { return c.examineNode(ctx, m) })
	for i, e := range results {
		m := c.Members[i]
		all.Merge(e.Report, m.Name)
		first := slices.IndexFunc(results, func(other Examination) bool { return other.Login.Project == e.Login.Project })
		if results[first].Login != e.Login {
			all.Add(diagnosis.Problem{
				Kind: diagnosis.SettingDiffers, Subject: "auth.keystone.auth_url", Nodes: []string{m.Name},
				Cause:  "auth.keystone.auth_url leads to another Keystone than on " + c.Members[first].Name,
				Remedy: "let all nodes use the same Keystone",
			})
		}
		for _, st := range e.Stores {
			key := WorkingStore{ID: st.ID, Unshared: st.Unshared}
			groups[key] = cmp.Or(groups[key], &storeGroup{WorkingStore: key})
			groups[key].add(m, st.Writable)
		}
	}
	for i, e := range results {
		if !e.answered {
			findSilence(c.Members[i], &all)
		}
	}
	c.findSameNames(results, &all)
	c.findBlockedUDP(results, &all)
	sorted := slices.SortedFunc(maps.Values(groups), func(a, b *storeGroup) int { return strings.Compare(a.ID, b.ID) })
	for _, r := range each(sorted, func(g *storeGroup) Report { return c.checkSharing(ctx, g) }) {
		all.Merge(r)
	}
	return all
}

func (c Cluster) examineNode(ctx context.Context, m Member) (e Examination) {
	ctx, cancel := context.WithTimeout(ctx, CheckTime+2*graceTime)
	defer cancel()
	e, err := askAbout[Examination](ctx, c, m.ID, ExamineTopic, nil)
	if e.answered = err == nil; !e.answered {
		e.Skip("settings, stores and services of nodes that did not answer")
	}
	return e
}

// storeGroup contains the nodes on which a store works.
type storeGroup struct {
	WorkingStore
	writer  Member
	readers []Member
}

func (g *storeGroup) add(m Member, writable bool) {
	if writable && g.writer.ID == "" {
		g.writer = m
	} else {
		g.readers = append(g.readers, m)
	}
}

// checkSharing tests that other nodes see a new object exactly if the store is configured as shared.
func (c Cluster) checkSharing(ctx context.Context, g *storeGroup) (r Report) {
	what := "whether all nodes see the same objects in the store " + g.ID
	if len(g.readers) == 0 || g.writer.ID == "" {
		if len(g.readers) > 1 && !g.Unshared {
			r.Skip(what + ", because no node may write and delete an object there")
		}
		return r
	}
	ctx, cancel := context.WithTimeout(ctx, lookTime+4*graceTime)
	defer cancel()
	sightings, err := askAbout[[]Sighting](ctx, c, g.writer.ID, ShareTopic, ShareRequest{g.ID, g.readers})
	if isSilence(err) {
		findSilence(g.writer, &r)
	}
	if err != nil || len(sightings) != len(g.readers) {
		r.Skip(fmt.Sprintf("%s (%v)", what, err), g.writer.Name)
		return r
	}
	names := map[Sighting][]string{}
	for i, s := range sightings {
		if s == Silent {
			findSilence(g.readers[i], &r)
			s = Unknown
		}
		names[s] = append(names[s], g.readers[i].Name)
	}
	switch seen, unseen := names[Seen], names[Unseen]; {
	case g.Unshared && len(seen) > 0:
		r.Add(diagnosis.Problem{
			Kind: FolderShared, Subject: g.ID, Nodes: union(seen, []string{g.writer.Name}),
			Cause:  "the nodes use the same folder for the store " + g.ID + ", but each image is read only by the node that has received it",
			Remedy: "set stores." + g.ID + ".shared: true on all nodes",
		})
	case g.Unshared:
	case len(unseen) > 0:
		r.Add(diagnosis.Problem{
			Kind: diagnosis.FolderNotShared, Subject: g.ID, Nodes: unseen,
			Cause: fmt.Sprintf("the store %s is not shared, because an object that %s has just written does not appear on %s",
				g.ID, g.writer.Name, strings.Join(unseen, ", ")),
			Remedy: "let all nodes use the same bucket, or mount the same file system at the same path; " +
				"first copy the newer images into it",
		})
	case len(seen) > 0:
		r.Pass("a new object in the store "+g.ID+" is visible on the other nodes", union(seen, []string{g.writer.Name})...)
	}
	if unknown := names[Unknown]; len(unknown) > 0 && !g.Unshared {
		r.Skip(what, unknown...)
	}
	return r
}
