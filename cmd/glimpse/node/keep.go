package node

import (
	"context"
	"log/slog"
	"maps"
	"slices"

	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/config/policyfiles"
	"glimpse/cmd/glimpse/node/storage"
	"glimpse/proxy/access/policy"
	"glimpse/proxy/services/keeping"
	"glimpse/registry"
	"glimpse/registry/image"

	"github.com/prometheus/client_golang/prometheus"
)

// openKeeping lets each change of a record apply the rules of stores. A trial has none, because its stores belong to the original.
func (s *imageService) openKeeping(context.Context) error {
	c := keeping.Config{
		Registry: s.db.Keeping, Stores: s.imageStores, Rules: storage.KeepRules(s.config), NodeID: s.id, Zone: s.config.Node.Zone,
		//mutate:replace TestOnlyMembersRecordRulesAndWaitForZones s.config.Node.Role == "client" => false
		Passive: s.config.Node.Role == "client", Log: s.log,
	}
	//mutate:false TestTrialFollowsNoRules
	if s.config.Trial {
		c.Registry, c.Passive = withoutRules{s.db.Keeping}, true
	}
	if s.cluster != nil {
		c.HasWorkers = func(ctx context.Context, store string) (bool, error) {
			workers, err := s.db.Nodes.StoreWorkers(ctx, store)
			//mutate:replace TestOnlyMembersRecordRulesAndWaitForZones > 0 => >= 0
			return len(workers) > 0, err
		}
	}
	s.keeping = keeping.New(c)
	s.db.Keeping.SetKeepRules(s.keeping)
	s.inBackground(s.keeping.Run)
	s.metrics.registerKeeping(s.keeping)
	return nil
}

// withoutRules hides the rules that a copy of a database has from its original.
type withoutRules struct{ registry.Keeping }

func (withoutRules) RuleRecords(context.Context) ([]registry.RuleRecord, error) { return nil, nil }

// missingCopies is nil in front of another Image service.
func (n *Node) missingCopies() []keeping.StoreStatus {
	if n.keeping == nil {
		return nil
	}
	return n.keeping.Status()
}

var missingCopiesDesc = prometheus.NewDesc("glimpse_keep_missing_copies", "Copies that the rules of a store want and the store lacks.",
	[]string{"store", "state"}, nil)

func (m *metrics) registerKeeping(s *keeping.Service) {
	m.reg.MustRegister(collector(func(to samples) {
		for _, st := range s.Status() {
			blocked := 0
			for _, r := range st.Reasons {
				//mutate:false TestCopyBeyondAQuotaIsSkippedAndShown
				if r.Blocked {
					blocked += r.Images
				}
			}
			to.gauge(missingCopiesDesc, float64(blocked), st.Store, "blocked")
			to.gauge(missingCopiesDesc, float64(st.Missing-blocked), st.Store, "queued")
		}
	}))
}

// warnOfOpenRules names the rules with which any member of any project can fill a store and the link to its site.
func warnOfOpenRules(ctx context.Context, c config.Config, log *slog.Logger) {
	e, _ := policyfiles.Load(c) // checkMachine returns the errors
	if e == nil {
		return
	}
	all := storage.KeepRules(c)
	for _, id := range slices.Sorted(maps.Keys(all)) {
		for i, r := range all[id].Rules {
			if anyMemberMatches(e, r) {
				log.WarnContext(ctx, "any member of any project can make an image match this rule, and so fill the store: "+
					"add the condition owner or visibility: public, or set quotas and keep_rate", "key", "stores."+id+".keep", "rule", i+1)
			}
		}
	}
}

// anyMemberMatches asks the policy whether a member of some project can meet all conditions. Names and tags are free.
func anyMemberMatches(e *policy.Engine, r image.Rule) bool {
	member := policy.Credentials{UserID: "any", ProjectID: "any", Roles: []string{"member", "reader"}}
	own := policy.Attributes{"project_id": "any", "owner": "any", "visibility": r.Visibility}
	action := map[string]string{"public": "publicize_image", "community": "communitize_image"}[r.Visibility]
	//mutate:replace TestCheckWarnsOfRulesThatAnyMemberMatches r.Owner != "" => false
	//mutate:replace TestCheckWarnsOfRulesThatAnyMemberMatches action != "" => false
	if r.Owner != "" || !e.Allows("add_image", member, own) || action != "" && !e.Allows(action, member, own) {
		return false
	}
	for name := range r.Property {
		//mutate:false TestCheckWarnsOfRulesThatAnyMemberMatches
		//mutate:true TestCheckWarnsOfRulesThatAnyMemberMatches
		if !e.AllowsProperty(name, policy.CreateProperty, member) && !e.AllowsProperty(name, policy.UpdateProperty, member) {
			return false
		}
	}
	return true
}
