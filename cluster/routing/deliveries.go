package routing

import (
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"glimpse/cachestore/chunk"
)

const (
	// A rate comes from this time of transfer. The time covers the slow start of TCP, also on a long link.
	rateWindow = 2 * time.Second
	// Shorter transfers show the round trip instead of the rate.
	minMeasured = 512 << 10
	// A store crawls below 5 Mbit/s. Only a trial of another store shows whether this node's own link is the cause.
	crawlRate = 625_000
	// A store replaces another one if it delivers muchMore. Compression and parallel transfers explain smaller differences.
	// Rates below noiseRate count as equal, because a window then has only one or two pieces.
	muchMore, noiseRate = 4, 64 << 10
	// A rate is valid for minValidity. The time doubles whenever a later attempt finds the store as slow as before.
	minValidity, maxValidity = 30 * time.Second, 16 * time.Minute
	// Crawling stores cause a few trials at once, and then one in crawlTrialEvery.
	crawlTrials, crawlTrialEvery = 3, 2 * time.Minute
	// A faster store causes a trial after firstTrialAfter of transfer, and then after each trialEvery of transfer.
	firstTrialAfter, trialEvery = 30 * time.Second, 5 * time.Minute
)

// deliveries knows what the stores of other zones deliver to this node, over all streams together.
type deliveries struct {
	mu       sync.Mutex
	stores   map[string]*delivery
	trials   *rate.Limiter // for crawling stores
	trial    *delivery     // gets the streams until it has a rate; nil: none
	trialEnd time.Time
	toBeat   float64 // the rate that has caused the trial
}

type delivery struct {
	streams int
	clock   time.Time     // busy includes the time up to here
	busy    time.Duration // of the current window
	bytes   int64

	rate       float64 // bytes per second in the last window
	validity   time.Duration
	validUntil time.Time
	wasFast    bool

	untilTrial time.Duration // of transfer
	tried      time.Time
	answers    bool      // the store's node has answered for the trial
	avoidUntil time.Time // after a failure, the store replaces no other one
}

func newDeliveries() *deliveries {
	return &deliveries{stores: map[string]*delivery{}, trials: newTrialLimit()}
}

func newTrialLimit() *rate.Limiter { return rate.NewLimiter(rate.Every(crawlTrialEvery), crawlTrials) }

func (s *delivery) isKnown() bool { return time.Now().Before(s.validUntil) }

func (s *delivery) crawls() bool { return s.isKnown() && s.rate < crawlRate }

func isMuchMore(a, b float64) bool { return a > muchMore*max(b, noiseRate) }

// beats also trusts an old rate of s. If that rate is wrong now, the next window corrects it.
func (s *delivery) beats(other *delivery) bool {
	return other.isKnown() && isMuchMore(s.rate, other.rate)
}

// of needs mu.
func (d *deliveries) of(store string) *delivery {
	if d.stores[store] == nil {
		d.stores[store] = &delivery{untilTrial: firstTrialAfter}
	}
	return d.stores[store]
}

// record adds received bytes, and changes the number of streams that wait for a store.
func (d *deliveries) record(store string, bytes, streams int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	s, now := d.of(store), time.Now()
	if s.streams > 0 {
		s.busy += now.Sub(s.clock)
	} else if now.Sub(s.clock) > minValidity {
		s.busy, s.bytes = 0, 0
	}
	s.clock = now
	s.bytes += int64(bytes)
	s.streams += streams
	if s.busy >= rateWindow || s.streams == 0 && s.busy > 0 && s.bytes >= 4*minMeasured {
		d.endWindow(s)
	}
}

func (d *deliveries) endWindow(s *delivery) {
	measured := float64(s.bytes) / s.busy.Seconds()
	switch {
	case isMuchMore(measured, s.rate) || isMuchMore(s.rate, measured) || s.validity == 0:
		s.validity = minValidity
	case !s.isKnown():
		s.validity = min(2*s.validity, maxValidity)
	}
	//mutate:false TestSourceChangesAgainAfterRecovery
	if s.wasFast && measured < crawlRate { // the network has changed
		for _, other := range d.stores {
			other.validUntil = time.Time{}
		}
	}
	s.wasFast = measured >= 2*crawlRate || s.wasFast && measured >= crawlRate
	s.rate, s.validUntil = measured, time.Now().Add(s.validity)
	s.untilTrial -= s.busy
	s.busy, s.bytes = 0, 0
	if d.trial == s {
		d.trial = nil
		if isMuchMore(measured, d.toBeat) {
			d.trials = newTrialLimit()
		}
	}
}

func (d *deliveries) hasTrial() bool { return d.trial != nil && time.Now().Before(d.trialEnd) }

func (d *deliveries) isTrialDue(s *delivery) bool {
	return !d.hasTrial() && s.isKnown() && (s.untilTrial <= 0 || s.crawls() && d.trials.Tokens() >= 1)
}

// isInDoubt reports whether a stream should look for other copies. left is the number of bytes that a running stream still needs,
// or 0 for a new stream.
func (d *deliveries) isInDoubt(store string, left int64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := d.of(store)
	if left > 0 && float64(left)*float64(s.streams) < s.rate { // the stream ends within a second
		return false
	}
	for _, other := range d.stores {
		if other.beats(s) {
			return true
		}
	}
	return d.hasTrial() && s.isKnown() || left > 0 && d.isTrialDue(s)
}

// usable returns the copies that may replace the first one, and the first one itself. It needs mu.
func (d *deliveries) usable(copies []chunk.StoredCopy) []chunk.StoredCopy {
	first := d.of(copies[0].Store)
	return slices.DeleteFunc(slices.Clone(copies), func(c chunk.StoredCopy) bool {
		s := d.of(c.Store)
		//mutate:replace TestLighterStoreReplacesOnlyCrawlingOne c.IsLighter => false
		return s != first && (time.Now().Before(s.avoidUntil) || c.IsLighter && first.rate >= crawlRate)
	})
}

// choose returns a better copy than the one in a store. A running stream joins a trial only if it crawls, because its store has
// already read the data.
func (d *deliveries) choose(copies []chunk.StoredCopy, store string, isRunning bool) (chosen chunk.StoredCopy, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	current := d.of(store)
	for _, c := range d.usable(copies) {
		switch s := d.of(c.Store); {
		case s == current:
		case d.hasTrial() && s == d.trial && s.answers && (!isRunning || current.crawls()):
			return c, true
		case s.beats(current) && (!ok || s.rate > d.of(chosen.Store).rate):
			chosen, ok = c, true
		}
	}
	return chosen, ok
}

// beginTrial returns a copy with an unknown rate if a trial is due. The caller asks the copy's node, and then calls noteAnswer.
func (d *deliveries) beginTrial(copies []chunk.StoredCopy, store string) (chunk.StoredCopy, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	current := d.of(store)
	unknown := slices.DeleteFunc(d.usable(copies), func(c chunk.StoredCopy) bool { return d.of(c.Store).isKnown() })
	if !d.isTrialDue(current) || len(unknown) == 0 {
		return chunk.StoredCopy{}, false
	}
	if !current.crawls() || !d.trials.Allow() {
		current.untilTrial = trialEvery
	}
	c := slices.MinFunc(unknown, func(a, b chunk.StoredCopy) int { return d.of(a.Store).tried.Compare(d.of(b.Store).tried) })
	d.trial, d.trialEnd, d.toBeat = d.of(c.Store), time.Now().Add(minValidity), current.rate
	d.trial.tried, d.trial.answers = time.Now(), false
	return c, true
}

// noteAnswer lets streams join the trial of a store, or ends the trial.
func (d *deliveries) noteAnswer(store string, answers bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := d.of(store)
	if s.answers = answers; !answers && d.trial == s {
		d.trial = nil
	}
}

// avoid notes that a store has failed as a replacement. Only a new trial brings the store back.
func (d *deliveries) avoid(store string) {
	d.noteAnswer(store, false)
	d.mu.Lock()
	defer d.mu.Unlock()
	s := d.of(store)
	s.rate, s.validUntil, s.avoidUntil = 0, time.Time{}, time.Now().Add(startTime)
}
