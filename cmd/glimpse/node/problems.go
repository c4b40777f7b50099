package node

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"glimpse/cmd/glimpse/ops/activity"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/proxy/reports/history"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
	"glimpse/registry/periodic"
)

const (
	trackInterval    = time.Second      // the precision of the events in the history
	watchInterval    = 3 * time.Second  // between two checks of the cache's disk and of the failed services
	expiryInterval   = time.Minute      // between two searches for certificates that the log has not named yet
	recountInterval  = 10 * time.Second // between two counts of damaged images, while there are some
	maxRetryInterval = 10 * time.Minute
)

// problems collects the state of a node for package diagnosis, and repeats failed services.
type problems struct {
	node         *Node
	certificates *certificateWatch
	comparison   *diagnosis.Comparison
	trends       atomic.Value             // []diagnosis.Problem
	hadFault     atomic.Bool              // see diagnosis.State.ExplainsFailures
	retries      map[string]time.Duration // by service: the time between its failure and its next repetition. Only watch uses it
}

func newProblems(n *Node) *problems {
	p := &problems{node: n, certificates: newCertificateWatch(n), comparison: newComparison(n), retries: map[string]time.Duration{}}
	n.watchOwnFaults()
	n.watchWrites()
	n.inBackground(p.track)
	n.inBackground(p.watch)
	n.inBackground(p.watchDamage)
	n.inBackground(func(ctx context.Context) {
		for p.certificates.logNew(ctx); pause.For(ctx, expiryInterval) == nil; {
			p.certificates.logNew(ctx)
		}
	})
	n.metrics.reg.MustRegister(collector(p.sendMetrics))
	return p
}

func (p *problems) watch(ctx context.Context) {
	trends := diagnosis.TrendWatch{}
	for pause.For(ctx, watchInterval) == nil {
		p.trends.Store(trends.Add(p.node.trendCounts(), max(1, len(p.node.cluster.comparedMembers()))))
		p.node.checkCacheSpace(ctx)
		p.retryServices()
	}
}

// track writes the beginning and the end of each problem to the history, also while nobody looks at the status.
func (p *problems) track(ctx context.Context) {
	n := p.node
	var tracker diagnosis.Tracker
	for pause.For(ctx, trackInterval) == nil {
		_, s := p.state()
		if n.health.draining.Load() || s.KeystoneStarts { // a regular start or stop is no problem, and repairs none
			continue
		}
		all := s.Problems()
		if n.cluster != nil {
			for _, m := range n.cluster.missedNodes() {
				name := cmp.Or(m.Name, m.ID)
				cause := "node " + name + " is missed (" + m.State + ")"
				all = append(all, diagnosis.Problem{Kind: diagnosis.NodeMissed, Subject: name, Cause: cause})
			}
		}
		begun, ended := tracker.Changes(all)
		p.addEvents(history.ProblemEnded, ended)
		p.addEvents(history.ProblemBegan, begun)
	}
}

func (p *problems) addEvents(kind string, changed []diagnosis.Problem) {
	for _, c := range changed {
		e := history.Event{Kind: kind, Problem: string(c.Kind), Subject: c.Subject, Text: c.Cause}
		p.node.activity.History.AddEvent(e)
		if kind == history.ProblemBegan && c.Kind == diagnosis.LookupsFail { // no request fails and logs the cause
			p.node.log.Warn("the name servers fail", "problem", c.Text())
		}
		if kind == history.ProblemBegan && c.Kind == diagnosis.EndpointFails {
			p.node.log.Error("an endpoint of the catalog fails", "problem", c.Text())
		}
	}
}

// watchDamage ends the problem of failing transfers soon after any node has deleted their images.
func (p *problems) watchDamage(ctx context.Context) {
	for pause.For(ctx, recountInterval) == nil {
		if h := p.node.activity.History; h.Failing() {
			h.ExplainDeleted(p.node.findDeleted(ctx))
		}
	}
}

// findDeleted returns a test for the id of an image. In front of a Glance, a node has no login to ask for a record,
// so only the recent deletions through the nodes count.
func (n *Node) findDeleted(ctx context.Context) func(id string) bool {
	if n.config.Registry.Upstream == "" {
		return func(id string) bool {
			_, err := n.db.Images.Get(ctx, id)
			return image.KindOf(err) == image.NotFound
		}
	}
	q := history.Query{Since: time.Now().Add(-time.Minute), Limit: history.MaxResults}
	changes, _ := n.activity.SearchChanges(ctx, q)
	return func(id string) bool {
		//mutate:replace cmd/glimpse/commands.TestDeletionEndsFailuresInFrontOfAnotherService "delete" => ""
		isDeletion := func(c activity.Change) bool { return c.Action == "delete" && c.Image == id }
		return slices.ContainsFunc(changes, isDeletion)
	}
}

// state returns whether the node serves requests, and the condition of its components.
func (p *problems) state() (ready bool, s diagnosis.State) {
	n := p.node
	ready, s.Health = n.health.check()
	reachable, since := n.db.Reachable()
	s.DatabaseDown, s.DatabaseSince = !reachable, since
	if _, changed := n.db.ReadOnly(); changed.After(since) {
		s.DatabaseSince = changed
	}
	s.DataFault, s.CacheTooSmall = n.dataFault(), n.cacheSpace.tooSmall.Load()
	s.DiskFull, s.DiskFault = n.cacheSpace.current().full, n.cache.Stats().DiskFault
	s.DamagedImages = n.storeAuditor.damagedImages()
	if n.cluster != nil {
		s.OnlyCopies, s.ConflictingStores = n.cluster.files.reasons(), n.stores.Conflicts()
		s.OtherKeys = diagnosis.OtherKeys(cmp.Or(n.config.NodeName(), n.id), n.cluster.namesWithOtherKeys())
	}
	s.DeletionPause, s.Services = n.health.deletionPause.reason(), n.runner.LocalStatus()
	s.PolicyFault, s.Compared = n.policy.Fault(), p.comparison.Problems()
	s.ReloadError, s.Secrets = load[string](&n.reloader.refusal), n.reloader.waitingSecrets()
	s.Crashes, s.Certificates = n.dataFolder.starts.Crashes(), p.certificates.expiries()
	//mutate:replace TestStatusNamesMistakesOfDirectDownloads n.direct.Problems() => nil
	s.DirectDownloads, s.Undecryptable = n.direct.Problems(), n.db.Deletions.UndecryptableImage()
	s.AsideFor, s.Trends = n.aside.reason(), load[[]diagnosis.Problem](&p.trends)
	for _, relay := range n.notifier.relays {
		if relay.IsLate() {
			s.LateEvents = append(s.LateEvents, relay.Target.Name())
		}
	}
	n.describeDependencies(&s)
	s.Endpoints = n.endpoints.problems()
	s.Hosts = n.hostReports.List()
	s.LacksFiles = n.toClients.LacksFiles(fileProblemTime)
	// The failures of a fault end with that fault, although no client has tried again.
	if isKnown := s.ExplainsFailures(); p.hadFault.Swap(isKnown) && !isKnown {
		n.activity.History.Explain()
	}
	//mutate:delete cmd/glimpse/commands.TestOnlyFaultsOfServiceTurnStatusFromGreen
	s.TransfersFail = n.activity.History.Failing()
	s.OftenForwarded = n.activity.History.OftenForwarded()
	s.RecordsTimeOut = n.activity.History.RecordsTimeOut()
	return ready, s
}

// retryServices repeats the services that have failed in an outage. Otherwise their errors and their work would wait for up to
// an hour after its end.
func (p *problems) retryServices() {
	state := sync.OnceValue(func() diagnosis.State { _, s := p.state(); return s })
	for _, s := range p.node.runner.LocalStatus() {
		if s.Err == nil {
			delete(p.retries, s.Name)
			continue
		}
		switch c, wait := state().Classify(s), p.retries[s.Name]; {
		case c == diagnosis.CauseLasts:
			delete(p.retries, s.Name)
		case c != diagnosis.Independent && s.State == periodic.Waiting && time.Since(s.LastRun) >= wait:
			p.retries[s.Name] = pause.Double(wait, 2*watchInterval, maxRetryInterval)
			p.node.runner.Retry(s.Name)
		}
	}
}

var (
	registryDownDesc = prometheus.NewDesc("glimpse_registry_unavailable",
		"1 while the database, or the Image service in registry.url, does not answer, else 0.", nil, nil)
	keystoneDownDesc = prometheus.NewDesc("glimpse_keystone_unavailable",
		"1 while Keystone does not answer or refuses this node, else 0.", nil, nil)
	diskFullDesc = prometheus.NewDesc("glimpse_cache_disk_full",
		"1 while other files leave the disk cache less than half of its size, else 0.", nil, nil)
	problemsDesc = prometheus.NewDesc("glimpse_problems",
		"Problems that this node reports to the status page, by their kind.", []string{"kind"}, nil)
	levelDesc = prometheus.NewDesc("glimpse_status_level",
		"0: all is well, 1: needs attention, 2: users fail. The status page shows the maximum of all nodes.", nil, nil)
)

func (p *problems) sendMetrics(to samples) {
	_, s := p.state()
	one := map[bool]float64{true: 1}
	to.gauge(registryDownDesc, one[!s.RegistryOutage.IsZero()])
	to.gauge(keystoneDownDesc, one[s.Keystone.Cause != ""])
	to.gauge(diskFullDesc, one[s.DiskFull])
	counts := map[diagnosis.Kind]float64{}
	for _, problem := range s.Problems() {
		counts[problem.Kind]++
	}
	for _, e := range diagnosis.Table {
		if e.Scope != diagnosis.InStatus {
			to.gauge(problemsDesc, counts[e.Kind], string(e.Kind))
		}
	}
	to.gauge(levelDesc, float64(p.node.status.Level(context.Background()).Number())) // waits at most a second
	p.certificates.sendMetrics(to)
}
