package node

import (
	"context"
	"sync/atomic"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/cmd/glimpse/config"
	"glimpse/proxy/auditing"
	"glimpse/registry/ask"
	"glimpse/registry/periodic"

	"github.com/prometheus/client_golang/prometheus"
)

// storeAuditor reads the data in the image stores again. Reads report damaged and missing data to it, also before it runs.
type storeAuditor struct {
	running atomic.Pointer[auditing.Auditor]
}

func (s *storeAuditor) report(o chunk.Object) {
	if a := s.running.Load(); a != nil {
		a.ReportWrongChunk(o)
	}
}

// reportMark lets the auditor read the data again, because a store can also send wrong bytes only once.
func (s *storeAuditor) reportMark(o chunk.Object, isOwn bool) {
	if isOwn {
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

// services returns the periodic service. Client nodes have none.
func (s *storeAuditor) services(c config.Config, a auditing.Config, m *metrics) []periodic.Service {
	if c.Audit.StorePeriod == 0 || c.Node.Role == "client" {
		return nil
	}
	a.Period = c.Audit.StorePeriod
	if !c.IsClustered() {
		a.NodeID = ""
	}
	auditor := auditing.New(a)
	s.running.Store(auditor)
	m.registerStoreAuditor(auditor)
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
