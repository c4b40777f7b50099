package hostdisk

import (
	"context"
	"hash/crc32"
	"math"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/proxy/reports/hostreport"
	"glimpse/registry/base/pause"
)

// reportCheck is the time between two checks whether the nodes need a new report.
const reportCheck = 5 * time.Second

// sentReport is the report in the latest request for a hold.
type sentReport struct {
	hostreport.Report
	at        time.Time
	isRefused bool // see Hold.NotAllowed
}

// reportLocked counts the disks on which guests depend. An incomplete disk that is neither open nor being completed has
// no guest.
func (s *Store) reportLocked() hostreport.Report {
	incomplete, waiting := 0, 0
	for _, d := range s.listLocked() {
		if !d.complete.Load() && (d.users > 0 || d.completing) {
			incomplete++
		}
		if _, longest := d.waiting.measure(); longest >= hostreport.LongWait {
			waiting++
		}
	}
	return hostreport.Report{
		Folder:     crc32.ChecksumIEEE([]byte(s.config.Folder)),
		Incomplete: uint16(min(incomplete, math.MaxUint16)), Waiting: uint16(min(waiting, math.MaxUint16)),
	}
}

// withReport returns the context for a request that renews or ends a hold.
func (s *Store) withReport(ctx context.Context) context.Context {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sent.Report, s.sent.at = s.reportLocked(), time.Now()
	return imageapi.WithHostReport(ctx, s.sent.Report)
}

// noteLostReport repeats a report of waiting reads soon if no node has answered. While all nodes fail to send data,
// requests also go to dead nodes, and the alert would end with the report.
func (s *Store) noteLostReport(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sent.Waiting > 0 && imageapi.StatusOf(err) == 0 {
		s.sent.at = time.Time{}
	}
}

// keepReporting advances the renewal of one hold when the report has changed or must be repeated. Only keepHolds sends
// requests, so a report can't bring back a hold that has ended. A host with complete disks sends no further requests.
func (s *Store) keepReporting() {
	for pause.For(s.ctx, reportCheck) == nil {
		s.mu.Lock()
		r, disks := s.reportLocked(), s.listLocked()
		isDue := r.Incomplete != s.sent.Incomplete || r.Waiting != s.sent.Waiting ||
			!r.IsCalm() && time.Since(s.sent.at) >= r.Interval()
		if isDue && len(disks) > 0 && !s.sent.isRefused {
			disks[0].renewal = time.Time{}
			pause.Wake(s.holdsChanged)
		}
		s.mu.Unlock()
	}
}
