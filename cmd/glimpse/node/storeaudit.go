package node

import (
	"context"
	"sync/atomic"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/services/auditing"
	"glimpse/registry"
	"glimpse/registry/base/ask"
	"glimpse/registry/base/pause"
	"glimpse/registry/periodic"

	"github.com/prometheus/client_golang/prometheus"
)

// storeAuditor reads the data in the image stores again. Reads report damaged and missing data to it, also before it runs.
type storeAuditor struct {
	running   atomic.Pointer[auditing.Auditor]
	counting  atomic.Pointer[auditing.Auditor] // also on a node that runs no audits
	marked    chan struct{}                    // a node has marked damaged data
	unchecked atomic.Int64                     // images that were never compared with their hash
}

const (
	// firstHashDelay lets a node serve the clients that have waited for its start, before it hashes old images.
	firstHashDelay = 20 * time.Second
	// countPause is the pause after a count of the unchecked images, as a multiple of its duration.
	countPause = 1000
)

func (s *storeAuditor) damagedImages() []auditing.Damage {
	if a := s.counting.Load(); a != nil {
		return a.DamagedImages()
	}
	return nil
}

// watchDamage names damaged images at once, and ends that soon after any node has restored or deleted them.
func (s *storeAuditor) watchDamage(ctx context.Context) {
	a := s.counting.Load()
	for isDue := true; ctx.Err() == nil; {
		if isDue || a.Damaged() > 0 {
			isDue = a.CountDamaged(ctx) != nil // an outage of the database is a problem of its own
		}
		select {
		case <-s.marked:
			isDue = true
		case <-time.After(recountInterval):
		case <-ctx.Done():
		}
	}
}

// watchUnchecked counts the images without a first hash, and wakes the auditor for new ones.
func (s *storeAuditor) watchUnchecked(ctx context.Context, audits registry.LocationAudits) {
	known := 0 // to the auditor
	for start, wait := time.Now(), time.Duration(0); pause.For(ctx, wait) == nil; {
		began := time.Now()
		n, err := audits.CountUnchecked(ctx)
		if wait = firstHashDelay; err != nil {
			continue
		}
		s.unchecked.Store(int64(n))
		if time.Since(start) < firstHashDelay {
			continue
		}
		if a := s.running.Load(); a != nil && n > known {
			a.HashUnchecked()
		}
		known, wait = n, max(wait, min(countPause*time.Since(began), auditInterval))
	}
}

func (s *storeAuditor) report(o chunk.Object) {
	if a := s.running.Load(); a != nil {
		a.ReportWrongChunk(o)
	}
}

// reportMark lets the auditor read the data again, because a store can also send wrong bytes only once.
func (s *storeAuditor) reportMark(o chunk.Object, isOwn bool) {
	if pause.Wake(s.marked); isOwn {
		s.report(o)
	}
}

const rejectionTopic = "rejection"

// tellRejection implements hashing.Config.TellNodes. A node that misses the message reads the mark in the database.
func (n *Node) tellRejection(ctx context.Context, message []byte) {
	if n.cluster != nil {
		_, _ = ask.All(n.cluster.Others(), ask.AtOnce, func(id string) ([]byte, error) {
			return n.askNode(ctx, id, rejectionTopic, message)
		})
	}
}

func (s *storeAuditor) reportMissing(imageID string, locationID int64) {
	if a := s.running.Load(); a != nil {
		a.ReportMissing(imageID, locationID)
	}
}

// services returns the periodic service, and starts the counts for the status. Client nodes have no service.
func (s *storeAuditor) services(n *Node, a auditing.Config) []periodic.Service {
	c := n.config
	a.Period = c.Audit.StorePeriod
	if !c.IsClustered() {
		a.NodeID = ""
	}
	auditor := auditing.New(a)
	s.counting.Store(auditor)
	n.metrics.registerStoreAuditor(auditor) // also without audits, because a first hash can mark damage
	n.inBackground(s.watchDamage)
	if c.Node.Role == "client" {
		return nil
	}
	n.inBackground(func(ctx context.Context) { s.watchUnchecked(ctx, a.Audits) })
	if c.Audit.StorePeriod == 0 {
		return nil
	}
	s.running.Store(auditor)
	return []periodic.Service{{Name: "store-auditor", Interval: max(min(auditInterval, c.Audit.StorePeriod/10), time.Second), Pass: auditor.RunOnce, Wake: auditor.Due()}}
}

var (
	damagedLocationsDesc = prometheus.NewDesc("glimpse_damaged_locations", "Locations in all image stores whose data is damaged or missing, and could not be repaired.", nil, nil)
	storeAuditsDesc      = prometheus.NewDesc("glimpse_store_audits_total", "Locations in image stores whose data this node has read again, by result.", []string{"result"}, nil)
)

// registerStoreAuditor exports the results of the store-auditor.
func (m *metrics) registerStoreAuditor(a *auditing.Auditor) {
	m.reg.MustRegister(collector(func(to samples) {
		to.gauge(damagedLocationsDesc, float64(a.Damaged()))
		for label, r := range map[string]auditing.Result{
			"correct": auditing.Correct, "repaired": auditing.Repaired, "damaged": auditing.Damaged, "unreadable": auditing.Unreadable, "unhashed": auditing.Unhashed,
		} {
			to.count(storeAuditsDesc, a.Count(r), label)
		}
	}))
}
