package keeping

import (
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/image"
)

// A failed import removes the copies that no rule wants.
func TestRuleWantsOnlyItsOwnCopies(t *testing.T) {
	f := newFixture(t)
	s := f.node("n1", "west", golden)
	present, missing, unreadable := f.create("a", "golden", "site"), f.create("b", "golden"), f.create("c", "golden")
	unreadable.Locations[0].Status = "pending_delete"
	for name, c := range map[string]struct {
		m     image.Image
		store string
		want  bool
	}{
		"present":           {present, "site", true},
		"present elsewhere": {present, "main", false},
		"missing":           {missing, "site", true},
		"missing elsewhere": {missing, "other", false},
		"no source":         {unreadable, "site", false},
		"no match":          {f.create("d", "plain", "site"), "site", false},
	} {
		if got, err := s.Wants(t.Context(), c.m, c.store); got != c.want || err != nil {
			t.Errorf("%s: %v, %v", name, got, err)
		}
	}
}

func TestHypervisorChangesNoRules(t *testing.T) {
	f := newFixture(t)
	c := f.node("n1", "west", golden).config
	f.exec("UPDATE glimpse_keep_rules SET recorded = 0")
	c.NodeID, c.Passive = "hypervisor", true
	testkit.Must(t, New(c).Refresh(t.Context()))
	if records, err := f.db.Keeping.RuleRecords(t.Context()); err != nil || len(records) != 1 ||
		records[0].Node != "n1" {
		t.Errorf("%+v, %v", records, err)
	}
}

func TestRuleEndsOnlyWithItsStore(t *testing.T) {
	f := newFixture(t)
	s := f.node("n1", "west", golden)
	f.run(s)
	f.exec("UPDATE glimpse_keep_rules SET recorded = 0")
	testkit.Must(t, s.Exchange(t.Context()))
	if records, err := f.db.Keeping.RuleRecords(t.Context()); err != nil || len(records) != 1 ||
		records[0].Age > forgetAge {
		t.Errorf("the node has not renewed its rule: %+v, %v", records, err)
	}
	if state, err := f.db.Keeping.KeepState(t.Context()); state == "" {
		t.Errorf("the renewal makes the keeper read all images: %v", err)
	}
	if !s.isOutdated(registry.RuleRecord{Store: "forgotten", NodeZone: "east", Age: goneAge + time.Second}) {
		t.Error("the rule of a forgotten store stays")
	}
}

func TestForecastUsesQuotasToTheirEnd(t *testing.T) {
	for limits, want := range map[Limits]Action{{-1, 0}: Copy, {2, 200}: Copy, {1, 200}: Skip, {2, 199}: Skip} {
		if got := forecast(image.Image{Size: new(int64(100))}, registry.RuleCopy{}, limits, 1, 100); got.Action != want {
			t.Errorf("%+v: %+v", limits, got)
		}
	}
}

// Otherwise, a rule would copy an image of an old Glance again.
func TestLocationWithoutMetadataHasAStore(t *testing.T) {
	stores, err := origin.NewStores([]origin.Store{{ID: "main", Schemes: []string{"mem"}}}, "main", false)
	testkit.Must(t, err)
	for want, l := range map[string]image.Location{"main": {URL: "mem://main/a"}, "unknown": locationIn("unknown", "a")} {
		if got := NewRuleSet(stores, nil, nil).StoreOf(l); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestKeeperBeginsAgainAfterNodeIsGone(t *testing.T) {
	f := newFixture(t)
	s := f.node("n1", "west", golden)
	f.run(s)
	f.exec("UPDATE glimpse_keep_rules SET node = 'gone', recorded = 0")
	testkit.Must(t, s.Exchange(t.Context()))
	if state, err := f.db.Keeping.KeepState(t.Context()); state != "" || err != nil {
		t.Errorf("the keeper continues from %s, %v", state, err)
	}
}
