package history

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"glimpse/registry/base/meter"
)

const (
	// Week is the time for which a node keeps sums.
	Week = 7 * 24 * time.Hour
	// PeriodLength is the time that one sum covers.
	PeriodLength = 15 * time.Minute
	// maxImages limits the last downloads. maxSummarySize is enough for them.
	maxImages, maxSummarySize = 100_000, 32 << 20
)

// Period has the sums of the transfers in a PeriodLength.
type Period struct {
	Sent, Received, Fetched int64         `json:",omitzero"` // to clients, from clients, from stores
	Failures                int           `json:",omitzero"`
	Longest                 time.Duration `json:",omitzero"` // of the requests that have ended
	Waited                  Waits         `json:",omitzero"` // of the transfers of clients
	FetchWait               time.Duration `json:",omitzero"` // for stores; other nodes see it as a wait for this node
	// FullLink counts the bytes for clients while the link of the node was full.
	// SmallCache counts the bytes that stores have sent again while the cache was too small.
	FullLink, SmallCache int64 `json:",omitzero"`
}

// Add adds the period of another node.
func (p *Period) Add(other Period) {
	p.Sent, p.Received, p.Fetched = p.Sent+other.Sent, p.Received+other.Received, p.Fetched+other.Fetched
	p.Failures, p.Longest, p.FetchWait = p.Failures+other.Failures, max(p.Longest, other.Longest), p.FetchWait+other.FetchWait
	p.FullLink, p.SmallCache = p.FullLink+other.FullLink, p.SmallCache+other.SmallCache
	p.Waited.Add(other.Waited)
}

// summary is the content of summaryFile.
type summary struct {
	Saved   time.Time
	Since   time.Time // from then on, LastDownloads is complete
	Pruned  time.Time // earlier lines are removed
	Lost    time.Time // of the last lines that the folder has not taken
	Dropped int       `json:",omitzero"` // the number of all such lines

	Periods       map[int64]Period // by the Unix time of their start
	LastDownloads map[string]int64 // Unix times by image id
}

func newSummary() summary {
	return summary{Since: time.Now(), Periods: map[int64]Period{}, LastDownloads: map[string]int64{}}
}

func (s *summary) clone() summary {
	c := *s
	c.Periods, c.LastDownloads = maps.Clone(s.Periods), maps.Clone(s.LastDownloads)
	return c
}

// add spreads a transfer evenly over its periods.
func (s *summary) add(t Transfer) {
	if t.isUse() {
		s.noteDownload(strings.ToLower(t.Image), t.End().Unix()) // MySQL finds an id in any case
	}
	if t.Kind == Redirect || t.Kind == Record || t.Kind == Change {
		return
	}
	for start := later(t.Start, t.End().Add(-Week)).Truncate(PeriodLength); !start.After(t.End()); start = start.Add(PeriodLength) {
		end, share := start.Add(PeriodLength), 1.0
		if t.Duration > 0 {
			share = float64(min(end.Sub(t.Start), t.End().Sub(start), t.Duration, PeriodLength)) / float64(t.Duration)
		}
		s.addPeriod(start.Unix(), partOf(t, share, t.End().Before(end)))
	}
}

func partOf(t Transfer, share float64, isLast bool) (p Period) {
	bytes := int64(share * float64(t.Bytes))
	switch {
	case t.Kind == Fetch:
		fromStore := int64(share * float64(t.Bytes-t.From[meter.FromPeer]))
		return Period{Fetched: fromStore, FetchWait: time.Duration(share * float64(t.StoreWait()))}
	case t.isDownload():
		p.Sent = bytes
	case t.Kind == Upload:
		p.Received = bytes
	}
	if isLast && t.Outcome == Failed {
		p.Failures = 1
	}
	if t.Kind == Import || t.Kind == Copy { // no client waits for them
		return p
	}
	for c, d := range t.Waited {
		p.Waited[c] = time.Duration(share * float64(d))
	}
	if isLast {
		p.Longest = t.Duration
	}
	return p
}

func (s *summary) addPeriod(start int64, p Period) {
	p.Add(s.Periods[start])
	s.Periods[start] = p
}

func (s *summary) noteDownload(image string, at int64) {
	s.LastDownloads[image] = max(s.LastDownloads[image], at)
}

// merge adds the summary of earlier starts.
func (s *summary) merge(saved summary) {
	s.Since, s.Pruned, s.Lost = saved.Since, saved.Pruned, later(s.Lost, saved.Lost)
	s.Dropped += saved.Dropped
	for start, p := range saved.Periods {
		s.addPeriod(start, p)
	}
	for image, at := range saved.LastDownloads {
		s.noteDownload(image, at)
	}
}

func (s *summary) prune(age time.Duration) {
	s.Since = later(s.Since, time.Now().Add(-age))
	if more := len(s.LastDownloads) - maxImages; more > 0 {
		s.Since = later(s.Since, time.Unix(slices.Sorted(maps.Values(s.LastDownloads))[more-1]+1, 0))
	}
	maps.DeleteFunc(s.LastDownloads, func(_ string, at int64) bool { return at < s.Since.Unix() })
	maps.DeleteFunc(s.Periods, func(start int64, _ Period) bool { return time.Since(time.Unix(start, 0)) > min(Week, age)+PeriodLength })
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// AddToPeriod adds measurements of the node to the current period.
func (l *Log) AddToPeriod(p Period) {
	if l.cfg.Size == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.summary.addPeriod(time.Now().Truncate(PeriodLength).Unix(), p)
}

// Periods returns the sums of the last week by the Unix time of their start, and the time from which they are complete.
func (l *Log) Periods(ctx context.Context) (all map[int64]Period, since time.Time, err error) {
	err = l.withSummary(ctx, func() { all, since = maps.Clone(l.summary.Periods), l.summary.Since })
	return all, since, err
}

// LastDownloads returns the Unix times by image id, in lower case, and the time from which they are complete.
func (l *Log) LastDownloads(ctx context.Context) (all map[string]int64, since time.Time, err error) {
	err = l.withSummary(ctx, func() {
		all, since = maps.Clone(l.summary.LastDownloads), l.summary.Since
		for e := range l.running {
			if t := e.currentLocked(); t.isUse() {
				all[strings.ToLower(t.Image)] = time.Now().Unix()
			}
		}
	})
	return all, since, err
}

func (l *Log) withSummary(ctx context.Context, read func()) error {
	if err := l.awaitFiles(ctx); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.summary.prune(l.cfg.Age)
	read()
	return nil
}
