package doctor

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/registry/base/advice"
	"glimpse/registry/base/dial"
)

// Together, these times are less than a minute.
const (
	// ContactTime limits the first request of the command to its node.
	ContactTime = 6 * time.Second
	// CheckTime limits the checks of one node.
	CheckTime = 16 * time.Second
	// lookTime is the time in which a node must see the object of another node.
	lookTime = 22 * time.Second
	// graceTime lets a check report its own error after its deadline, and lets an answer travel.
	graceTime = 2 * time.Second
	// ClusterTime limits Cluster.Examine.
	ClusterTime = CheckTime + lookTime + 7*graceTime
)

// Check is one test. Its error becomes a finding with Kind, Subject and Remedy.
type Check struct {
	Name    string // a noun for sentences, such as "the database"
	Kind    diagnosis.Kind
	Subject string
	Remedy  string
	// Run can add further results to a report of its own. Without any, the check counts as passed.
	Run func(context.Context, *Report) error
}

// Run runs the checks at the same time. It abandons a check that ignores the end of its context: nothing interrupts a call on
// a folder whose NFS server is gone.
func Run(ctx context.Context, limit time.Duration, checks ...Check) (all Report) {
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	patience, stop := context.WithTimeout(ctx, limit+graceTime)
	defer stop()
	results := make([]chan Report, len(checks))
	for i, c := range checks {
		results[i] = make(chan Report, 1)
		go func() { results[i] <- c.run(limited) }()
	}
	for i, c := range checks {
		select {
		case r := <-results[i]:
			all.Merge(r)
			continue
		case <-patience.Done():
		}
		if len(results[i]) > 0 {
			all.Merge(<-results[i])
		} else {
			all.Find(c.Kind, c.Subject, fmt.Sprintf("the test of %s did not end within %s", c.Name, limit), c.Remedy)
		}
	}
	return all
}

func (c Check) run(ctx context.Context) (r Report) {
	switch err := c.Run(ctx, &r); {
	case err != nil && ctx.Err() != nil:
		r.Find(c.Kind, c.Subject, fmt.Sprintf("the test of %s got no answer in time (%v)", c.Name, err), c.Remedy)
	case err != nil:
		if step := dial.Explain(err); step.Remedy != "" && c.Kind != NovaFails { // a hypervisor has no node
			c.Remedy = step.Remedy + "; else " + c.Remedy
		}
		r.Find(c.Kind, c.Subject, fmt.Sprintf("the test of %s fails (%v)", c.Name, err), remedyFor(err, c.Remedy))
	case len(r.Findings)+len(r.NotTested)+len(r.Tested) == 0:
		r.Pass(c.Name)
	}
	return r
}

// FindingsLog turns the warnings of an existing check into findings. The attribute "remedy" has the remedy.
func (r *Report) FindingsLog(kind diagnosis.Kind) *slog.Logger {
	return slog.New(warningHandler(func(a advice.Advice) {
		r.Find(kind, "", a.Cause, cmp.Or(a.Remedy, "correct this setting"))
	}))
}

// NotesLog turns the warnings of an existing check into notes.
func (r *Report) NotesLog() *slog.Logger {
	return slog.New(warningHandler(func(a advice.Advice) { r.Note(a.String()) }))
}

type warningHandler func(advice.Advice)

func (warningHandler) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelWarn }
func (h warningHandler) WithAttrs([]slog.Attr) slog.Handler         { return h }
func (h warningHandler) WithGroup(string) slog.Handler              { return h }

func (h warningHandler) Handle(_ context.Context, r slog.Record) error {
	warning := advice.Advice{Cause: r.Message}
	var details []string
	for a := range r.Attrs {
		if a.Key == "remedy" {
			warning.Remedy = a.Value.String()
		} else {
			details = append(details, a.Key+" "+a.Value.String())
		}
	}
	if len(details) > 0 {
		warning.Cause += " (" + strings.Join(details, ", ") + ")"
	}
	h(warning)
	return nil
}
