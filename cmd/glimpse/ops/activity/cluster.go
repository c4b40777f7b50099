// Package activity joins the histories of all nodes, for glimpse transfers, glimpse usage and the week on the status page.
//
// Each node keeps only its own history; see proxy/reports/history. The node that gets an operator's question asks all others. Each answer
// names the nodes that are missing from it. The JSON forms of the answers are an interface for scripts: fields may be added.
package activity

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"glimpse/cluster"
	"glimpse/proxy/reports/history"
	"glimpse/registry"
	"glimpse/registry/base/ask"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
)

const (
	// answerTime is longer than a node's wait for a silent folder. A question can need further rounds.
	answerTime = 12 * time.Second
	maxAsked   = 64
)

// Node is a node that should have a history.
type Node struct {
	ID, Name string
	IsMissed bool
}

// Database is the part of the registry that names and measures images.
type Database interface {
	Get(ctx context.Context, id string) (image.Image, error)
	ImagesWithName(ctx context.Context, name string, restorable bool) ([]sqlstore.NamedImage, error)
	StoredCopies(ctx context.Context, after int64, n int) ([]registry.StoredCopy, error)
	StagedCopies(ctx context.Context, after int64, n int) ([]registry.StoredCopy, error)
}

// Cluster answers the questions of operators and of other nodes.
type Cluster struct {
	Self    string
	History *history.Log
	Nodes   func() []Node // with this one
	// Ask sends a question to Cluster.Answer of another node.
	Ask func(ctx context.Context, id string, question []byte) ([]byte, error)
	// Database is nil in front of another Image service. StoreOf returns the id of a location's store, or "".
	Database Database
	StoreOf  func(image.Location) string
}

// question asks for one part of a history.
type question struct {
	Transfers, Changes  *history.Query `json:",omitzero"`
	Events              *span          `json:",omitzero"`
	Week, LastDownloads bool           `json:",omitzero"`
	// Traffic has an empty answer. The last release asks it, and leaves a node that refuses out of glimpse usage.
	Traffic bool `json:",omitzero"`
}

type answer struct {
	history.Answer
	Periods       map[int64]history.Period `json:",omitzero"`
	LastDownloads map[string]int64         `json:",omitzero"`
	Events        []history.Event          `json:",omitzero"`
	Refusal       string                   `json:",omitzero"`

	node string // its name
}

// Answer answers the question of another node.
func (c *Cluster) Answer(ctx context.Context, text []byte) ([]byte, error) {
	var q question
	if err := json.Unmarshal(text, &q); err != nil {
		return nil, err
	}
	return json.Marshal(c.answer(ctx, q))
}

func (c *Cluster) answer(ctx context.Context, q question) (a answer) {
	var err error
	switch {
	case q.Transfers != nil:
		a.Answer, err = c.History.Search(ctx, *q.Transfers)
	case q.Changes != nil:
		a.Answer, err = c.History.Changes().Search(ctx, *q.Changes)
	case q.Events != nil:
		a.Events = c.History.Events(q.Events.Since, q.Events.Until)
	case q.Week:
		a.Periods, a.Since, err = c.History.Periods(ctx)
	case q.LastDownloads:
		a.LastDownloads, a.Since, err = c.History.LastDownloads(ctx)
	case q.Traffic:
	default:
		err = errors.New(otherVersion)
	}
	if err != nil {
		return answer{Refusal: err.Error()}
	}
	return a
}

const otherVersion = "its version keeps no such history"

func (c *Cluster) askNode(ctx context.Context, n Node, q question) (a answer) {
	switch {
	case n.IsMissed:
		return answer{Refusal: "it does not run"}
	case n.ID == c.Self:
		return c.answer(ctx, q)
	}
	a, err := ask.Node[answer](ctx, c.Ask, n.ID, q)
	switch {
	case errors.Is(err, cluster.ErrUnsupported):
		return answer{Refusal: otherVersion}
	case err != nil:
		return answer{Refusal: "it does not answer"}
	}
	return a
}

// Coverage says what an answer is based on.
type Coverage struct {
	Nodes   []KnownNode   `json:"nodes"`
	Missing []MissingNode `json:"missing_nodes"`
}

// KnownNode is a node that has answered.
type KnownNode struct {
	Name  string    `json:"name"`
	Since time.Time `json:"since"` // it knows nothing before
	// Dropped counts the lines that the node has lost, because its data_dir did not take them.
	Dropped int `json:"dropped_lines,omitzero"`
}

// MissingNode is a node whose history is missing, wholly or in part.
type MissingNode struct {
	Name   string `json:"name"`
	Reason string `json:"reason"`
}

func (c *Cluster) askAll(ctx context.Context, q question) (answers []answer, known Coverage) {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	nodes := slices.SortedFunc(slices.Values(c.Nodes()), func(a, b Node) int { return strings.Compare(a.Name, b.Name) })
	answers, _ = ask.All(nodes, maxAsked, func(n Node) (answer, error) {
		a := c.askNode(ctx, n, q)
		a.node = n.Name
		return a, nil // errors are refusals
	})
	known = Coverage{Nodes: []KnownNode{}, Missing: []MissingNode{}}
	for _, a := range answers {
		if a.Refusal == "" {
			known.Nodes = append(known.Nodes, KnownNode{a.node, a.Since.UTC().Truncate(time.Second), a.Dropped})
		}
		//mutate:false TestAnswersNameMissingNodes
		if reason := a.gap(q); reason != "" {
			known.Missing = append(known.Missing, MissingNode{a.node, reason})
		}
	}
	return answers, known
}

// only returns a Cluster of the nodes that have answered, so that a silent node delays no further round.
func (c *Cluster) only(known Coverage) *Cluster {
	rest := *c
	rest.Nodes = func() []Node {
		return slices.DeleteFunc(c.Nodes(), func(n Node) bool {
			return n.IsMissed || !slices.ContainsFunc(known.Nodes, func(k KnownNode) bool { return k.Name == n.Name })
		})
	}
	return &rest
}

// withoutRetries returns a Cluster that asks no node again after a failure. Each round still names that node.
func (c *Cluster) withoutRetries() *Cluster {
	rest := *c
	var failures sync.Map
	rest.Ask = func(ctx context.Context, id string, question []byte) ([]byte, error) {
		if err, ok := failures.Load(id); ok {
			return nil, err.(error)
		}
		text, err := c.Ask(ctx, id, question)
		if err != nil {
			failures.Store(id, err)
		}
		return text, err
	}
	return &rest
}

// gap returns the reason why an answer is incomplete, or "".
func (a answer) gap(q question) string {
	switch {
	case a.FolderFails && q.Changes != nil:
		return "its data_dir does not work, so it has only its latest changes"
	case q.Changes != nil && a.Lost.After(q.Changes.Since):
		return fmt.Sprintf("its data_dir has not taken %d changes before %s",
			a.Dropped, a.Lost.UTC().Format(time.RFC3339))
	case a.FolderFails:
		return "its data_dir does not work, so it has only its latest transfers"
	case q.Transfers != nil && a.Lost.After(q.Transfers.Since):
		return "its data_dir has not taken some transfers before " + a.Lost.UTC().Format(time.RFC3339)
	}
	return a.Refusal
}
