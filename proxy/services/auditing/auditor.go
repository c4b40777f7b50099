package auditing

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/hashing"
	"glimpse/proxy/images/operations"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
	"glimpse/registry/periodic"

	"github.com/hashicorp/golang-lru/v2"
)

const (
	// runTime is the time after which a run begins no further audit.
	runTime = time.Hour
	// retryTime is the time after which data is read again that could not be read or replaced.
	retryTime = time.Hour
	// maxDoublings limits how often retryTime doubles for unreadable data.
	maxDoublings = 5
	// recheckTime is the longest time after which damaged data is read again.
	recheckTime = 24 * time.Hour
	// maxStoreFailures is the number of failures after which a run skips a failureGroup.
	maxStoreFailures = 3
	dueBatch         = 100    // locations per query
	damagedMax       = 10_000 // damaged locations per run
	enoughDamaged    = 20     // for an alarm; each further location would cost a query
)

// Registry contains the images, and the known facts about their data.
type Registry interface {
	Get(ctx context.Context, id string) (image.Image, error)
	registry.Manifests
}

// Cache is the cache of all nodes.
type Cache interface {
	// Open reads a range of an object.
	Open(ctx context.Context, o chunk.Object, off, n int64) (chunk.Body, error)
}

// Config configures an Auditor.
type Config struct {
	Registry  Registry
	Audits    registry.LocationAudits
	Resolver  *origin.Resolver
	Reader    *origin.Reader
	Stores    *origin.Stores
	Copier    *operations.Copier
	Hashing   *hashing.Service
	HashLimit *hashing.Limit
	Cache     Cache
	Geometry  chunk.Geometry
	Period    time.Duration // in which each location is read once
	NodeID    string        // "": all nodes reach all data
	ClaimTime time.Duration // for which a location is reserved for this node; 0: 2 minutes
	Log       *slog.Logger  // nil: no log
}

// Auditor reads the data of images again.
type Auditor struct {
	config          Config
	damaged         atomic.Int64
	damage          atomic.Pointer[[]Damage]
	hashesUnchecked atomic.Bool // see HashUnchecked
	results         [resultCount]atomic.Int64
	reports         reports
	urgent          atomic.Int32                 // running passes for reports
	judged          *lru.Cache[string, struct{}] // by the origin.MarkKey of data that this node has found wrong
}

// New returns an Auditor.
func New(c Config) *Auditor {
	c.ClaimTime = cmp.Or(c.ClaimTime, 2*time.Minute)
	c.Geometry = cmp.Or(c.Geometry, chunk.DefaultGeometry)
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	judged, _ := lru.New[string, struct{}](damagedMax) // fails only for a size of 0
	return &Auditor{config: c, judged: judged, reports: reports{
		wake: make(chan struct{}, 1), data: map[reported]*report{}, held: map[reported]int{},
	}}
}

// Damaged returns the number of locations with damaged data, as of the last run or CountDamaged.
func (a *Auditor) Damaged() int64 { return a.damaged.Load() }

// Damage is an image with a damaged location.
type Damage struct {
	ImageID string
	Hosts   []string // that have its disk
}

// DamagedImages returns the first images that Damaged counts.
func (a *Auditor) DamagedImages() []Damage { return *cmp.Or(a.damage.Load(), new([]Damage)) }

// Count returns the number of audits of this node with a result.
func (a *Auditor) Count(r Result) int64 { return a.results[r].Load() }

// pass is a part of a run: the regular audits, or those for one report. One goroutine uses it.
type pass struct {
	*Auditor
	report      registry.Report
	isUrgent    bool
	isFirstHash bool           // see auditUnchecked
	seen        map[int64]bool // locations that this run has audited
	failing     map[failureGroup]int
}

// failureGroup has the locations that a run gives up together. So neither locations that always fail, nor the dead
// servers of a project keep the audit from the rest of a store.
type failureGroup struct {
	store    string
	project  string // only for the servers of users
	failures int    // in earlier runs
}

// auditRegularly audits the locations that are due. The damaged ones can't use up the time or the tries of the others.
func (p *pass) auditRegularly(ctx context.Context) error {
	if err := p.recheckDamaged(ctx); err != nil {
		return err
	}
	if p.hashesUnchecked.Load() || periodic.IsRequested(ctx) {
		clear(p.failing)
		if err := p.auditUnchecked(ctx, time.Now().Add(runTime)); err != nil {
			return err
		}
	}
	clear(p.failing)
	return p.auditDue(ctx, time.Now().Add(runTime))
}

// CountDamaged updates Damaged. So a node notices between its runs that another node has found restored data.
func (a *Auditor) CountDamaged(ctx context.Context) error {
	all, err := a.config.Audits.DamagedLocations(ctx, damagedMax)
	if err != nil {
		return err
	}
	var count int64
	var images []Damage
	for _, d := range all {
		if count < enoughDamaged && a.isUsers(ctx, d) {
			continue
		}
		if count++; count > enoughDamaged {
			continue
		}
		hosts, err := a.config.Audits.HoldingHosts(ctx, d.ImageID)
		if err != nil {
			return err
		}
		images = append(images, Damage{d.ImageID, hosts})
	}
	a.damage.Store(&images)
	a.damaged.Store(count)
	return nil
}

// isUsers reports whether a location is known to be on the server of a user, which no operator can repair.
func (a *Auditor) isUsers(ctx context.Context, d registry.LocationAudit) bool {
	m, err := a.config.Registry.Get(ctx, d.ImageID)
	return err == nil && slices.ContainsFunc(m.Locations, func(l image.Location) bool {
		return l.ID == d.LocationID && a.config.Stores.Of(l).IsUsers(m, l)
	})
}

func (p *pass) auditDue(ctx context.Context, end time.Time) error {
	var after registry.LocationAudit
	for {
		due, err := p.config.Audits.DueAudits(ctx, p.config.NodeID, p.config.Period, after, dueBatch)
		if err != nil || len(due) == 0 {
			return err
		}
		for _, d := range due {
			after = d
			if err := p.auditListed(ctx, d, nil); err != nil || time.Now().After(end) {
				return err
			}
		}
	}
}

// recheckDamaged audits the damaged locations whose object has changed, because an operator may
// have restored it. It audits the others once a day, because a correct copy may have appeared.
func (p *pass) recheckDamaged(ctx context.Context) error {
	all, err := p.config.Audits.DamagedLocations(ctx, damagedMax)
	for _, d := range all {
		if err == nil {
			err = p.auditListed(ctx, d, func(m image.Image, l image.Location) bool {
				return time.Since(d.Last) > min(recheckTime, p.config.Period) || p.hasChanged(ctx, m, l)
			})
		}
	}
	return err
}

// hasChanged reports whether a damaged object is another version than at its last audit, or has a record with which
// this node has not compared it.
func (p *pass) hasChanged(ctx context.Context, m image.Image, l image.Location) bool {
	t, err := p.config.Resolver.ResolveForAudit(ctx, m, l)
	if err != nil {
		return false
	}
	info, err := p.config.Resolver.StatObject(ctx, t.Resolved)
	if err != nil {
		return false
	}
	isNewRecord := t.Outdated && !p.judged.Contains(origin.MarkKey(m, t.Pin))
	return !t.Pin.Corrupt || info.Validator != t.Pin.Validator || isNewRecord
}

// auditListed audits a location if this node should do that now. wanted is an additional condition;
// nil: none. The error says that the run can't continue.
func (p *pass) auditListed(ctx context.Context, d registry.LocationAudit, wanted func(image.Image, image.Location) bool) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if p.seen[d.LocationID] {
		return nil
	}
	if err := cmp.Or(p.giveWay(ctx), pause.ForRequest(ctx)); err != nil {
		return err
	}
	m, err := p.config.Registry.Get(ctx, d.ImageID)
	if image.KindOf(err) == image.NotFound { // it was deleted in the meantime
		return nil
	}
	if err != nil {
		return err
	}
	i := slices.IndexFunc(m.Locations, func(l image.Location) bool { return l.ID == d.LocationID })
	if i < 0 || !origin.IsReadable(m.Locations[i]) || m.Status != image.Active && m.Status != image.Deactivated {
		return nil
	}
	l := m.Locations[i]
	if duty, err := p.config.Resolver.DutyFor(ctx, l); err != nil || duty == origin.NoDuty {
		return err
	}
	store := p.config.Stores.Of(l).ID
	//mutate:replace TestFailingAuditsWaitLongerAndBlockNoOthers d.Failures => 0
	group := failureGroup{store: store, failures: d.Failures}
	if m.Owner != nil && p.config.Stores.Of(l).IsUsers(m, l) {
		group.project = *m.Owner
	}
	if p.failing[group] >= maxStoreFailures || wanted != nil && !wanted(m, l) {
		return nil
	}
	o, err := p.auditClaimed(ctx, d, m, l)
	if err != nil || o.result == skipped {
		return err
	}
	if o.result == Unreadable {
		p.config.Log.WarnContext(ctx, "the data of an image could not be audited: the node tries again later", "image", m.ID, "location", l.ID, "store", store, "error", o.err)
	}
	if o.result == Repaired || o.result == Correct && p.config.Copier.NeedsRename(m, l) {
		p.config.Copier.WarnAboutName(ctx, m.ID, store)
	}
	//mutate:replace TestNodeWithRefusedKeyLeavesAuditsToOthers o.result == Unreadable => false
	if errors.Is(o.err, backends.ErrUnavailable) || o.result == Unreadable && p.failsOnlyHere(ctx, m, l, o.err) {
		p.failing[group]++
	}
	p.seen[d.LocationID] = true
	p.count(o.result)
	if o.result == Damaged && !d.Damaged && p.Damaged() < enoughDamaged { // the run can last for further hours
		return p.CountDamaged(ctx)
	}
	return nil
}

// failsOnlyHere finds faults such as a refused key. Each audit of this node would then keep other nodes from that location.
func (p *pass) failsOnlyHere(ctx context.Context, m image.Image, l image.Location, cause error) bool {
	r, err := p.config.Resolver.ResolveLocation(ctx, m, l)
	return err == nil && p.config.Reader.FailsOnlyHere(ctx, r, cause)
}

func (p *pass) count(r Result) {
	p.results[r].Add(1)
	p.report.Count(r != Damaged && r != Unreadable)
}

// finishTime limits the storage of a result.
const finishTime = 30 * time.Second

// Result is the result of an audit.
type Result int

// The results. Data that is Unhashed has nothing to be compared with, and is hashed now.
const (
	Correct Result = iota
	Repaired
	Damaged
	Unreadable
	Unhashed
	resultCount

	skipped Result = -1 // another node audits the location, or the image has changed
)

// outcome is a result with the reason for it.
type outcome struct {
	result Result
	err    error // why the data could not be read or replaced; nil: it could
}

// auditClaimed audits a location unless another node does. The error says that the run can't continue.
func (p *pass) auditClaimed(ctx context.Context, d registry.LocationAudit, m image.Image, l image.Location) (outcome, error) {
	token := strings.ToLower(rand.Text())
	if ok, err := p.config.Audits.ClaimAudit(ctx, d, token, p.config.ClaimTime); err != nil || !ok {
		return outcome{result: skipped}, err
	}
	work, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := pause.Every(work, p.config.ClaimTime/3, func(ctx context.Context) {
		if ok, err := p.config.Audits.ClaimAudit(ctx, d, token, p.config.ClaimTime); err == nil && !ok {
			cancel(errClaimLost)
		}
		_ = p.CountDamaged(ctx) // others find damage too; the end of the run reports an error
	})
	stopWatch := pause.Every(work, deletionInterval, func(ctx context.Context) {
		//mutate:false TestDeletionEndsAudit
		if p.isDeleted(ctx, d) {
			cancel(errClaimLost)
		}
		if p.isFirstHash && p.isHashed(ctx, m) { // by a download
			cancel(errClaimLost)
		}
	})
	release := p.reports.hold(m.ID, l.ID)
	e := &examination{pass: p, m: m, l: l, known: d.Damaged}
	o := e.run(work)
	defer release(e.missing || o.result != Correct && o.result != Unhashed) // after the end of the claim
	// A repair deletes the location itself.
	lost := errors.Is(context.Cause(work), errClaimLost) && o.result != Repaired
	stopWatch()
	stop()

	after, end := context.WithTimeout(context.WithoutCancel(ctx), finishTime)
	defer end()
	switch {
	case ctx.Err() != nil: // the location is due again at once
		_, err := p.config.Audits.ClaimAudit(after, d, token, 0)
		return o, errors.Join(context.Cause(ctx), err)
	case lost, o.result == Unreadable && p.isDeleted(after, d):
		return outcome{result: skipped}, nil
	case o.result == skipped && o.err != nil: // another node may have the file in its folder
		_, err := p.config.Audits.ClaimAudit(after, d, token, 0)
		return o, err
	case o.result == Unreadable:
		wait := retryTime << d.Failures
		d.Failures = min(d.Failures+1, maxDoublings)
		return o, p.config.Audits.PostponeAudit(after, d, token, wait)
	case o.err != nil:
		_, err := p.config.Audits.ClaimAudit(after, d, token, retryTime)
		return o, err
	}
	return o, p.config.Audits.FinishAudit(after, d.LocationID, token, o.result == Damaged)
}

var errClaimLost = errors.New("the location is deleted, or another node audits it")
