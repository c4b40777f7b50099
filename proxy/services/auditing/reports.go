package auditing

import (
	"context"
	"sync"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

const (
	reportInterval = time.Hour // the shortest time between two audits of the same data because of reports
	maxReports     = 1000      // images and locations for which a node remembers reports
)

// reports are about data that was damaged or missing when a client read it.
type reports struct {
	wake chan struct{}

	mu   sync.Mutex
	data map[reported]*report
	held map[reported]int // running audits; see hold
}

// reported is a location of an image, or all of them if it is 0.
type reported struct {
	imageID    string
	locationID int64
}

type report struct {
	at      time.Time // of the report
	pending bool      // no run has seen the report yet
}

// ReportWrongChunk makes a run begin at once that audits all locations of the image. It does not block.
func (a *Auditor) ReportWrongChunk(o chunk.Object) {
	if id := origin.ImageID(o); id != "" {
		a.report(reported{imageID: id})
	}
}

// ReportMissing makes a run begin at once that audits a location without an object. It does not block. The other
// locations need no audit, which would read all their data.
func (a *Auditor) ReportMissing(imageID string, locationID int64) {
	a.report(reported{imageID, locationID})
}

func (a *Auditor) report(r reported) {
	if a.reports.add(r) {
		pause.Wake(a.reports.wake)
	}
}

// Due has an element when a run must begin at once.
func (a *Auditor) Due() <-chan struct{} { return a.reports.wake }

// add returns false if there was such a report within the last hour.
func (r *reports) add(about reported) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e := r.data[about]; e != nil && time.Since(e.at) < reportInterval {
		return false
	}
	if len(r.data) >= maxReports {
		clear(r.data)
	}
	r.data[about] = &report{at: time.Now(), pending: true}
	return true
}

// hold keeps the reports about a location from take during its audit. release drops them if the audit has found
// the fault: the audit itself may have caused them when it read the cache.
func (r *reports) hold(imageID string, locationID int64) (release func(drop bool)) {
	change := func(by int, drop bool) {
		r.mu.Lock()
		defer r.mu.Unlock()
		for _, about := range []reported{{imageID, 0}, {imageID, locationID}} {
			if r.held[about] += by; r.held[about] == 0 {
				delete(r.held, about)
			}
			if e := r.data[about]; e != nil && drop {
				e.pending = false
			} else if e != nil && e.pending {
				pause.Wake(r.wake)
			}
		}
	}
	change(1, false)
	return func(drop bool) { change(-1, drop) }
}

// take returns at most n reports that no run has seen yet, and marks them as seen.
func (r *reports) take(n int) (list []reported) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for about, e := range r.data {
		if e.pending && r.held[about] == 0 && len(list) < n {
			list = append(list, about)
			e.pending = false
		}
	}
	return list
}

// auditReported makes the reported locations due, and audits those that this node reaches. After an error, the regular
// audit finds the damage.
func (p *pass) auditReported(ctx context.Context, r reported) error {
	audits := p.config.Audits
	if err := audits.ScheduleAudits(ctx, p.config.Period); err != nil { // the image can be newer than the run
		return err
	}
	if err := audits.RequestAudits(ctx, r.imageID, r.locationID); err != nil {
		return err
	}
	m, err := p.config.Registry.Get(ctx, r.imageID)
	if image.KindOf(err) == image.NotFound {
		return nil
	}
	for _, l := range m.Locations {
		// Requested audits are the first due ones, in the order of their locations.
		due, err := audits.DueAudits(ctx, p.config.NodeID, p.config.Period, registry.LocationAudit{LocationID: l.ID - 1}, 1)
		if err == nil && len(due) == 1 && due[0].LocationID == l.ID && (r.locationID == 0 || r.locationID == l.ID) {
			err = p.auditListed(ctx, due[0], nil)
		}
		if err != nil {
			return err
		}
	}
	return err
}
