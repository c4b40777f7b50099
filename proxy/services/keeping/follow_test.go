package keeping

import (
	"context"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
)

// recordReads counts the reads of all records.
type recordReads struct {
	registry.Keeping
	n int
}

func (r *recordReads) RuleRecords(ctx context.Context) ([]registry.RuleRecord, error) {
	r.n++
	return r.Keeping.RuleRecords(ctx)
}

func TestNodeFollowsRulesOfKeeper(t *testing.T) {
	f := newFixture(t)
	keeper, node := f.node("keeper", "west", golden), f.node("node", "west", golden)
	f.run(keeper)
	reads := &recordReads{Keeping: f.db.Keeping}
	node.config.Registry, node.isTurn = reads, func(int) bool { return false }
	f.exec("UPDATE glimpse_keep_rules SET recorded = 0 WHERE node = 'node'")
	testkit.Must(t, node.follow(t.Context()))
	records, err := f.db.Keeping.RuleRecords(t.Context())
	if err != nil || reads.n != 0 || len(records) != 2 || records[1].Age > 24*time.Hour {
		t.Errorf("without a change: %d reads of %+v: %v", reads.n, records, err)
	}

	f.node("new", "east", map[string]StoreRules{"site": {Rules: []image.Rule{{Tag: "silver"}}, Zone: "west"}})
	f.run(keeper)
	testkit.Must(t, node.follow(t.Context()))
	if stores := node.WantedStores(f.create("a", "silver")); len(stores) != 1 {
		t.Errorf("the new rule wants the stores %v", stores)
	}
}
