package keeping

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/registry"
	"glimpse/registry/image"
)

var errDatabase = errors.New("the database fails")

// failingCall is a database whose call with the number n fails.
type failingCall struct {
	registry.Keeping
	registry.Quotas
	n int
}

func (d *failingCall) next(err error) error {
	if d.n--; d.n == 0 {
		return errDatabase
	}
	return err
}

func (d *failingCall) RuleRecords(ctx context.Context) ([]registry.RuleRecord, error) {
	all, err := d.Keeping.RuleRecords(ctx)
	return all, d.next(err)
}

func (d *failingCall) RecordRules(context.Context, []registry.RuleRecord, []registry.RuleRecord) error {
	return d.next(nil)
}

func (d *failingCall) PlanCopies(ctx context.Context, r registry.KeepRules, images []image.Image) ([]registry.RulePlan, error) {
	all, err := d.Keeping.PlanCopies(ctx, r, images)
	return all, d.next(err)
}

func (d *failingCall) ApplyKeepRules(context.Context, registry.KeepRules, string) error {
	return d.next(nil)
}

func (d *failingCall) CountRuleJobs(context.Context) ([]registry.RuleJobCount, error) {
	return nil, d.next(nil)
}

func (d *failingCall) ChangesFromNow(context.Context) (registry.ImageChanges, error) {
	return registry.ImageChanges{}, d.next(nil)
}

func (d *failingCall) ForEachChangedImage(ctx context.Context, c registry.ImageChanges, fn func(image.Image) error) error {
	return d.next(d.Keeping.ForEachChangedImage(ctx, c, fn))
}

func (d *failingCall) KeepState(context.Context) (string, error)   { return "", d.next(nil) }
func (d *failingCall) SaveKeepState(context.Context, string) error { return d.next(nil) }

func (d *failingCall) Usage(context.Context, string) (registry.Usage, error) {
	return registry.Usage{}, d.next(nil)
}

func (d *failingCall) BookTransfer(context.Context, string, time.Duration, time.Duration) (time.Duration, error) {
	return 0, errDatabase
}

// Otherwise, a node would remove the job of a rule, or the keeper would note a search that has missed images.
func TestErrorOfDatabaseEndsTheWork(t *testing.T) {
	f, ctx := newFixture(t), t.Context()
	f.create("a", "golden")
	m := f.create("b", "golden")
	s, db := f.node("n1", "west", golden), &failingCall{Keeping: f.db.Keeping}
	f.exec("UPDATE glimpse_keep_rules SET node = 'gone', recorded = 0")
	s.config.Registry, s.isTurn = db, func(int) bool { return false }
	for name, work := range map[string]func() (any, error){
		"keeper":  func() (any, error) { return s.RunOnce(ctx) },
		"wants":   func() (any, error) { return s.Wants(ctx, m, "site") },
		"refresh": func() (any, error) { return nil, s.Refresh(ctx) },
		"follow":  func() (any, error) { return nil, s.follow(ctx) },
		"renew":   func() (any, error) { return nil, s.renew(ctx) },
		"preview": func() (any, error) { return Preview(ctx, db, db, s.rules.Load(), []string{"site"}, Limits{Storage: 1}) },
	} {
		for n := 1; ; n++ {
			db.n = n
			_, err := work()
			if db.n == 1 && err == nil { // each call has failed once
				break
			}
			if !errors.Is(err, errDatabase) || db.n != 0 {
				t.Fatalf("%s: %d calls after the failed call %d: %v", name, -db.n, n, err)
			}
		}
	}
}

func TestRateAppliesWithoutDatabase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Config{Registry: &failingCall{}, Rules: map[string]StoreRules{"site": {Rate: 2}, "other": {Rate: 1}}})
		ctx, cancel := context.WithTimeout(t.Context(), 3500*time.Millisecond)
		defer cancel()
		for _, want := range []string{"2s <nil>", "1.5s context deadline exceeded"} {
			began := time.Now()
			err := s.Wait(ctx, "site", []byte("data"))
			if got := fmt.Sprint(time.Since(began), err); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
	})
}
