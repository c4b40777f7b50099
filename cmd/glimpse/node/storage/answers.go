package storage

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"glimpse/cmd/glimpse/ops/doctor"
	"glimpse/registry"
	"glimpse/registry/base/usertext"
	"glimpse/registry/image"
)

// question is what a command asks the nodes about a store. It travels as JSON, so the names of the fields never change.
type question struct {
	Store  string
	Node   string        // of the command
	Probe  *doctor.Probe // a test object to look for
	Copies []copyRef     // to read; at most MoveBatch
}

type copyRef struct {
	Image    string
	Location int64
}

// answer is what one node says. A node leaves out all that it does not read itself.
type answer struct {
	Name       string // of the node; the database knows only the names in a cluster
	LacksStore bool
	Probe      doctor.Sighting
	Reads      map[int64]string // the error by the id of the location; "": the node has read the copy
}

const (
	// answerTime is longer than the time for which a network file system can hide a new object.
	answerTime = 30 * time.Second
	// parallelWork limits the questions that a node answers at once, and the reads for each.
	parallelWork = 8
	// maxErrorText lets an answer fit into its row.
	maxErrorText = 200
)

// alertTime is the time after a question in which a node looks for the next one more often. A move asks several times,
// and so does a script that copies single images. Tests replace it.
var alertTime = 2 * registry.AttendInterval

// answerCommands runs on a node until it stops.
func (a *Admin) answerCommands(ctx context.Context) {
	var running errgroup.Group
	running.SetLimit(parallelWork)
	defer func() { _ = running.Wait() }() // the functions return no error
	var lastQuestion time.Time
	for {
		var soon <-chan time.Time
		if time.Since(lastQuestion) < alertTime {
			soon = time.After(pollInterval)
		}
		select {
		case <-ctx.Done():
			return
		case <-soon:
		case <-a.DB.Questions.Asked():
		}
		taken, err := a.DB.Questions.TakeQuestions(ctx, a.owner.NodeID)
		if err != nil { // the next call of Attend repeats it, and the command names a silent node
			continue
		}
		for id, text := range taken {
			lastQuestion = time.Now()
			running.Go(func() error {
				if err := a.answerCommand(ctx, id, text); err != nil && ctx.Err() == nil {
					a.owner.Log.WarnContext(ctx, "could not answer the question of a command", "error", err)
				}
				return nil
			})
		}
	}
}

func (a *Admin) answerCommand(parent context.Context, id, text string) error {
	var q question
	if err := json.Unmarshal([]byte(text), &q); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(parent, answerTime)
	defer cancel()
	r := a.examine(ctx, q)
	r.Name = a.owner.Config.NodeName()
	reply, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return a.DB.Questions.Answer(parent, id, a.owner.NodeID, string(reply))
}

func (a *Admin) examine(ctx context.Context, q question) (r answer) {
	s, st := a.owner, a.Stores().ByID(q.Store)
	if st == nil {
		return answer{LacksStore: true}
	}
	if q.Probe != nil && (!st.Unshared || !s.Config.IsClustered() || q.Node == s.NodeID) {
		// The usual error says that the node reads the store through others.
		r.Probe, _ = doctor.Node{Config: s.Config, Stores: s.list}.Look(ctx, *q.Probe)
	}
	errs := make([]error, min(len(q.Copies), MoveBatch))
	var reading errgroup.Group
	reading.SetLimit(parallelWork)
	for i := range errs {
		reading.Go(func() error { errs[i] = a.readEnd(ctx, q.Copies[i]); return nil })
	}
	_ = reading.Wait() // errs has the errors
	r.Reads = map[int64]string{}
	for i, err := range errs {
		if err == nil {
			r.Reads[q.Copies[i].Location] = ""
		} else if text := err.Error(); !errors.Is(err, errReadByOthers) {
			r.Reads[q.Copies[i].Location] = usertext.Cut(text, maxErrorText)
		}
	}
	return r
}

var errReadByOthers = errors.New("other nodes read the copy")

// readEnd reads the last bytes of a copy past the caches. The command has verified the rest.
func (a *Admin) readEnd(ctx context.Context, c copyRef) error {
	m, err := a.DB.WithKeptImages().Get(registry.WithCurrentFacts(ctx), c.Image)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(m.Locations, func(l image.Location) bool { return l.ID == c.Location })
	if i < 0 {
		return errors.New("the image has no such location")
	}
	near, err := a.Resolver.IsNear(ctx, m.Locations[i])
	if err != nil {
		return err
	}
	// The store of another zone counts if it answers, because the nodes of that zone may run an earlier version.
	if st := a.Stores().Of(m.Locations[i]); !near && (st == nil || st.Zone == "" || st.Unshared) {
		return errReadByOthers
	}
	r, err := a.Resolver.ResolveUncached(ctx, m, m.Locations[i])
	if err == nil {
		off, n := int64(0), min(r.Object.Size, 4096)
		if r.Store.Backend.Caps().Ranged {
			off = r.Object.Size - n
		}
		_, err = a.Reader.ReadRange(ctx, r, off, n, io.Discard)
	}
	if err != nil && !near {
		return errReadByOthers
	}
	return err
}
