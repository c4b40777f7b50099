package keeping

import (
	"context"
	"encoding/json"
	"time"

	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

// The keeper searches for changed images by the time of the change. That time can lie before the last search, because the
// writer's clock may be late and its transaction commits later. So each search begins earlier by overlap. After each
// reviewPeriod, a search goes back two periods. After each fullPeriod, a search reads all images.
const (
	overlap      = 2 * time.Second
	reviewPeriod = 10 * time.Minute
	fullPeriod   = 24 * time.Hour
)

// Limits of the records that are planned together.
const (
	batchImages = 200
	batchBytes  = 4 << 20
)

// state is the progress of the keeper, which continues on any node. Each point is the start of the last search of its kind.
type state struct {
	Rules              string // fingerprint
	Last, Review, Full registry.ImageChanges
	Missing            []StoreStatus
	NextCount          time.Time
}

// loadState returns the zero value for a damaged state, so that the keeper begins again.
func (s *Service) loadState(ctx context.Context) (st state, err error) {
	text, err := s.config.Registry.KeepState(ctx)
	if json.Unmarshal([]byte(text), &st) != nil {
		st = state{}
	}
	return st, err
}

// advance returns the images that a search must read now, and notes that search.
func (st *state) advance(now registry.ImageChanges, rules string) (search registry.ImageChanges) {
	isDue := func(last registry.ImageChanges, period time.Duration) bool {
		return now.Since.Sub(last.Since).Abs() >= period
	}
	switch {
	case st.Rules != rules || isDue(st.Full, fullPeriod):
		st.Full, st.Review = now, now
	case isDue(st.Review, reviewPeriod):
		search = registry.ImageChanges{Since: st.Review.Since.Add(-reviewPeriod), AfterLocation: st.Review.AfterLocation}
		st.Review = now
	default:
		search = registry.ImageChanges{Since: st.Last.Since.Add(-overlap), AfterLocation: st.Last.AfterLocation}
	}
	st.Rules, st.Last = rules, now
	return search
}

// RunOnce adds the jobs that no transaction has added, and counts the missing copies. The report has the images that were
// read, those whose jobs or notes have changed, and the missing copies.
func (s *Service) RunOnce(ctx context.Context) (r registry.Report, err error) {
	if err := s.Exchange(ctx); err != nil || !s.HasRules() {
		return r, err
	}
	db, rules := s.config.Registry, s.rules.Load()
	st, err := s.loadState(ctx)
	if err != nil {
		return r, err
	}
	now, err := db.ChangesFromNow(ctx)
	if err != nil {
		return r, err
	}
	search := st.advance(now, rules.fingerprint())
	err = ForEachPlan(ctx, db, rules, search, func(m image.Image, p registry.RulePlan) error {
		r.Seen++
		if !p.Outdated {
			return nil
		}
		if err := pause.ForRequest(ctx); err != nil {
			return err
		}
		r.Done++
		return db.ApplyKeepRules(ctx, rules, m.ID)
	})
	//mutate:false TestErrorOfDatabaseEndsTheWork
	if err != nil {
		return r, err
	}
	if search.Since.IsZero() || !now.Since.Before(st.NextCount) {
		if st.Missing, err = s.countMissing(ctx, rules); err != nil {
			return r, err
		}
		st.NextCount = now.Since.Add(time.Duration(totalMissing(st.Missing)/countedPerSecond) * time.Second)
	}
	r.Kept = totalMissing(st.Missing)
	s.missing.Store(&st.Missing)
	return r, db.SaveKeepState(ctx, encode(st))
}

// ForEachPlan calls fn with each selected image, and the copies that the rules want of it.
func ForEachPlan(
	ctx context.Context, db registry.Keeping, rules *RuleSet, c registry.ImageChanges, fn func(image.Image, registry.RulePlan) error,
) error {
	var batch []image.Image
	var size int64
	flush := func() error {
		if err := pause.ForRequest(ctx); err != nil || len(batch) == 0 {
			return err
		}
		plans, err := db.PlanCopies(ctx, rules, batch)
		//mutate:replace TestErrorOfDatabaseEndsTheWork err == nil => true
		for i := 0; i < len(plans) && err == nil; i++ {
			err = fn(batch[i], plans[i])
		}
		batch, size = nil, 0
		return err
	}
	err := db.ForEachChangedImage(ctx, c, func(m image.Image) error {
		if batch, size = append(batch, m), size+m.MemorySize(); len(batch) < batchImages && size < batchBytes {
			return nil
		}
		return flush()
	})
	if err != nil {
		return err
	}
	return flush()
}
