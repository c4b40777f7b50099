package periodic

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"glimpse/registry"
	"glimpse/registry/base/pause"
)

// Service is work that repeats.
type Service struct {
	Name     string
	Interval time.Duration // between two runs; it varies by a quarter
	// Pass does the work of one run. It returns soon after ctx ends.
	Pass func(ctx context.Context) (registry.Report, error)
	// OncePerCluster makes the service run on one node at a time. The nodes share the interval.
	OncePerCluster bool
	// Required services can't be paused.
	Required bool
	// Wake starts a run for each element. nil: the service only runs after its interval.
	Wake <-chan struct{}
	// Delay returns the time until the next run, after each run. nil: the interval.
	Delay func() time.Duration
	// Postpone is added to the time before the first run. A request does not wait for it.
	Postpone time.Duration
}

// Config configures a Runner.
type Config struct {
	Leases registry.ServiceLeases // for services with OncePerCluster
	Node   string                 // name of this node
	Log    *slog.Logger           // nil: no log
	Limits map[string]Limits      // by the name of the service; the others have no limits
	// ClientBytes returns what clients have sent and received. While it grows, the services slow down. nil: they
	// don't.
	ClientBytes func() int64
}

// Runner repeats the work of services.
type Runner struct {
	config  Config
	clients *clientTraffic

	mu       sync.Mutex
	services []*service          // the registered services, in the order of their names
	limiters map[string]*Limiter // by the name of the service
}

// New returns a Runner. It starts no goroutines.
func New(c Config) *Runner {
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	return &Runner{config: c, clients: newClientTraffic(c.ClientBytes), limiters: map[string]*Limiter{}}
}

// errStopped ends a run early.
var errStopped = errors.New("the run was stopped, because the service was paused or another node has taken it over")

// Register adds services. From now on, operators can list, pause and request them. The caller must
// call run, which repeats the work of the services until ctx ends, and then removes them.
//
// The first run of a service begins after a random part of the interval, so that the nodes of a
// cluster don't all work at the same time. An error is logged once when it appears or changes, and
// its end is logged too. A panic ends the process.
func (r *Runner) Register(ctx context.Context, services ...Service) (run func()) {
	added := make([]*service, len(services))
	for i, s := range services {
		added[i] = newService(s, r.Limiter(s.Name))
		r.add(added[i])
	}
	return func() {
		var running sync.WaitGroup
		for _, sv := range added {
			running.Go(func() { r.repeat(ctx, sv) })
		}
		running.Wait()
	}
}

func (r *Runner) repeat(ctx context.Context, sv *service) {
	defer r.remove(sv)
	log := r.config.Log.With("service", sv.Name)
	every, last := sv.Interval, ""
	if sv.OncePerCluster {
		every = min(every, claimInterval)
	}
	delay := func() time.Duration { return jitter(every-every/4, every+every/4) }
	if sv.Delay != nil {
		delay = sv.Delay
	}
	for wait := sv.Postpone + jitter(0, every); ; wait = delay() {
		t, ok := sv.waitForTurn(ctx, wait)
		if !ok {
			return
		}
		o := r.runTurn(t, sv)
		if ctx.Err() == nil && o.refused == nil && !errors.Is(o.err, errStopped) {
			last = logRun(ctx, log, o, last) // before endTurn, so that users who requested the run find it in the log
		}
		sv.endTurn(t, o)
		if ctx.Err() != nil {
			return
		}
	}
}

// outcome is the result of a turn.
type outcome struct {
	report  registry.Report
	took    time.Duration
	err     error
	refused error // the reason why the service did not run; nil: it ran
}

// runTurn does the work of a service once.
func (r *Runner) runTurn(t turn, sv *service) (o outcome) {
	if sv.OncePerCluster {
		return r.runWithLease(t, sv)
	}
	return sv.runPass(t.ctx)
}

// runPass measures the work.
func (sv *service) runPass(ctx context.Context) (o outcome) {
	begun := time.Now()
	o.report, o.err = sv.Pass(pause.WithLimiter(ctx, sv.limiter))
	o.took = time.Since(begun)
	if o.err != nil && errors.Is(context.Cause(ctx), errStopped) {
		o.err = errStopped
	}
	return o
}

func (r *Runner) add(sv *service) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.services = append(r.services, sv)
	slices.SortFunc(r.services, func(a, b *service) int { return cmp.Compare(a.Name, b.Name) })
}

func (r *Runner) remove(sv *service) {
	close(sv.stopped)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.services = slices.DeleteFunc(r.services, func(other *service) bool { return other == sv })
}

// logRun returns the text of the error, or "".
func logRun(ctx context.Context, log *slog.Logger, o outcome, last string) string {
	switch {
	case o.err != nil:
		level := registry.LogLevel(o.err)
		if o.err.Error() != last {
			log.Log(ctx, level, "a run failed", "error", o.err, "report", o.report)
		}
		if level < slog.LevelInfo { // the next run can fail with the same text as a warning
			return last
		}
		return o.err.Error()
	case last != "":
		log.InfoContext(ctx, "works again", "report", o.report)
	case o.report.Done > 0:
		log.DebugContext(ctx, "a run has ended", "report", o.report)
	}
	return ""
}

// jitter returns a duration in [from, to].
func jitter(from, to time.Duration) time.Duration {
	return from + rand.N(max(to-from, 0)+1)
}
