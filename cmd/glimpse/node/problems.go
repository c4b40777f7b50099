package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"glimpse/backends"
	"glimpse/cluster"
	"glimpse/cmd/glimpse/status"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/pause"
	"glimpse/registry/periodic"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

const (
	watchInterval    = 3 * time.Second  // between two checks of the cache's disk and of the failed services
	expiryInterval   = time.Minute      // between two searches for certificates that the log has not named yet
	recountInterval  = 15 * time.Second // between two counts of damaged images, while there are some
	maxRetryInterval = 10 * time.Minute
	maxCauseText     = 150
)

// problems finds out what an operator must repair on a node. Each cause is one sentence with its remedy. The sentences are the
// same on all nodes with this cause, so that the status page can merge them.
type problems struct {
	node         *Node
	certificates *certificateWatch
	retries      map[string]time.Duration // by service: the time between its failure and its next repetition. Only watch uses it
}

func newProblems(n *Node) *problems {
	p := &problems{node: n, certificates: newCertificateWatch(n), retries: map[string]time.Duration{}}
	n.background = append(n.background, p.watch, p.watchDamage, func(ctx context.Context) {
		for p.certificates.logNew(ctx); pause.For(ctx, expiryInterval) == nil; {
			p.certificates.logNew(ctx)
		}
	})
	n.metrics.reg.MustRegister(collector(p.sendMetrics))
	return p
}

func (p *problems) watch(ctx context.Context) {
	for pause.For(ctx, watchInterval) == nil {
		p.node.checkCacheSpace(ctx)
		p.retryServices()
	}
}

// watchDamage ends the problem of damaged images on this node soon after another node has found them restored.
func (p *problems) watchDamage(ctx context.Context) {
	for pause.For(ctx, recountInterval) == nil {
		if a := p.node.storeAuditor.running.Load(); a != nil && a.Damaged() > 0 {
			_ = a.CountDamaged(ctx) // an outage of the database is a problem of its own
		}
	}
}

// list returns whether the node serves requests, and its problems. The first one is the reason if it serves none.
func (p *problems) list(services []periodic.Status) (ready bool, all []string) {
	n := p.node
	ready, all = n.health.ready()
	if i := slices.Index(all, "disabled by file"); i >= 0 {
		all[i] += ": remove the file that api.disable_by_file_path names"
	}
	switch {
	case n.cacheSpace.current().full:
		all = append(all, diskFullProblem)
	case n.cache.Stats().DiskFailing:
		all = append(all, "writing to the disk cache fails, and downloads continue without it: "+
			"check the disk of cache.disk.path; the log has the error")
	}
	for _, st := range n.stores {
		if _, isFolder := backends.As[folderStore](st.Backend); !isFolder && n.isUnavailable(st.ID) { // health reports folders
			all = append(all, "a server of the store "+st.ID+" does not answer: repair it; glimpse store check shows the error")
		}
	}
	if a := n.storeAuditor.running.Load(); a != nil && a.Damaged() > 0 {
		all = append(all, "image data in the stores is damaged or missing: restore the images that glimpse db check lists")
	}
	if reason := n.deletionPause.String(); reason != "" {
		all = append(all, reason)
	}
	if n.cluster != nil {
		all = slices.Concat(all, n.cluster.files.reasons(), n.directory.problems())
	}
	for _, e := range p.certificates.due() {
		all = append(all, e.problem())
	}
	//mutate:replace TestStatusNamesMistakesOfDirectDownloads n.direct.Problems(), =>
	return ready, slices.Concat(all, n.direct.Problems(), p.describeFailures(services))
}

func (n *Node) isUnavailable(store string) bool {
	var v dto.Metric
	return n.metrics.unavailable.WithLabelValues(store).Write(&v) == nil && v.GetGauge().GetValue() > 0
}

// A failure of a service often only follows from a cause that the node reports itself.
type consequence int

const (
	independent  consequence = iota // the failure has its own cause
	causeLasts                      // the sentence about the cause covers the failure
	causeIsOver                     // the next run will succeed
	causeUnknown                    // the failure looks like a consequence, but the node sees no such cause now
)

func (p *problems) classify(s periodic.Status) consequence {
	n := p.node
	if errors.Is(s.Err, registry.ErrPaused) {
		if n.deletionPause.String() != "" {
			return causeLasts
		}
		if errors.Is(s.Err, registry.ErrCopiedDatabase) {
			return causeIsOver
		}
		return causeUnknown
	}
	if errors.Is(s.Err, cluster.ErrUnreachable) { // the services that ask other nodes repeat that within seconds
		return causeLasts
	}
	_, isOutage := errors.AsType[*registry.DatabaseOutage](s.Err)
	if isOutage || image.KindOf(s.Err) == image.Unavailable {
		switch reachable, since := n.db.Reachable(); {
		case !reachable:
			return causeLasts
		case s.LastRun.Add(-s.Took).Before(since):
			return causeIsOver
		case isOutage:
			return causeUnknown
		}
	}
	if !errors.Is(s.Err, backends.ErrUnavailable) {
		return independent
	}
	for _, st := range n.stores {
		if n.isUnavailable(st.ID) {
			return causeLasts
		}
	}
	return causeUnknown
}

// hasOwnCause reports whether the last run of a service has failed for a reason that no other sentence names.
func (p *problems) hasOwnCause(s periodic.Status) bool {
	if s.Err == nil {
		return false
	}
	c := p.classify(s)
	return c == independent || c == causeUnknown
}

// describeFailures returns one sentence for all services with the same cause.
func (p *problems) describeFailures(services []periodic.Status) (all []string) {
	names := map[string][]string{}
	for _, s := range services {
		switch {
		case errors.Is(s.Err, cluster.ErrUnreachable):
			all = []string{status.PeersFail}
		case p.hasOwnCause(s):
			cause := rootCause(s.Err)
			names[cause] = append(names[cause], s.Name)
		}
	}
	for _, cause := range slices.Sorted(maps.Keys(names)) {
		subject, name := "the service "+names[cause][0]+" fails", names[cause][0]
		if len(names[cause]) > 1 {
			subject, name = "the services "+strings.Join(names[cause], ", ")+" fail", "NAME"
		}
		all = append(all, fmt.Sprintf("%s (%s): repair what glimpse service list shows, then run glimpse service run %s",
			subject, cause, name))
	}
	return all
}

// rootCause returns the text of the innermost error. Of several errors, it follows the first one.
func rootCause(err error) string {
	var inner error
	switch e := err.(type) { //nolint:errorlint // it walks the chain itself
	case interface{ Unwrap() error }:
		inner = e.Unwrap()
	case interface{ Unwrap() []error }:
		if all := e.Unwrap(); len(all) > 0 {
			inner = all[0]
		}
	}
	if inner != nil {
		return rootCause(inner)
	}
	text, _, _ := strings.Cut(err.Error(), "\n")
	return strings.TrimSuffix(strings.ToValidUTF8(text[:min(len(text), maxCauseText)], ""), ".")
}

// retryServices repeats the services that have failed in an outage. Otherwise their errors and their work would wait for up to
// an hour after its end.
func (p *problems) retryServices() {
	for _, s := range p.node.runner.LocalStatus() {
		if s.Err == nil {
			delete(p.retries, s.Name)
			continue
		}
		switch c, wait := p.classify(s), p.retries[s.Name]; {
		case c == causeLasts:
			delete(p.retries, s.Name)
		case c != independent && s.State == periodic.Waiting && time.Since(s.LastRun) >= wait:
			p.retries[s.Name] = min(2*max(wait, watchInterval), maxRetryInterval)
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
)

func (p *problems) sendMetrics(to samples) {
	n, one := p.node, map[bool]float64{true: 1}
	reachable, _ := n.health.database()
	to.gauge(registryDownDesc, one[!reachable])
	reason := ""
	if n.health.keystone != nil {
		_, reason = n.health.keystone.Ready()
	}
	to.gauge(keystoneDownDesc, one[reason != ""])
	to.gauge(diskFullDesc, one[n.cacheSpace.current().full])
	p.certificates.sendMetrics(to)
}
