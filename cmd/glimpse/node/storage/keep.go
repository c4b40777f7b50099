package storage

import (
	"context"
	"slices"

	"glimpse/cmd/glimpse/config"
	"glimpse/proxy/services/keeping"
	"glimpse/registry"
)

// KeepRules returns the keys keep and keep_rate of the stores that set them.
func KeepRules(c config.Config) map[string]keeping.StoreRules {
	all := map[string]keeping.StoreRules{}
	for id := range c.Stores {
		oc, err := c.DecodeStore(id)
		if err == nil && (len(oc.Keep) > 0 || oc.KeepRate > 0) { // config.Load has returned the errors
			all[id] = keeping.StoreRules{Rules: oc.Keep, Rate: int64(oc.KeepRate), Zone: oc.Zone}
		}
	}
	return all
}

// KeepRules returns the rules of the configuration together with those of the other nodes.
func (a *Admin) KeepRules(ctx context.Context) (*keeping.RuleSet, error) {
	records, err := a.DB.Keeping.RuleRecords(ctx)
	others := slices.DeleteFunc(records, func(r registry.RuleRecord) bool { return r.Node == a.owner.NodeID })
	return keeping.NewRuleSet(a.Stores(), KeepRules(a.owner.Config), others), err
}

// CopyLimits returns the limits that the configuration sets for further copies.
func (a *Admin) CopyLimits() keeping.Limits {
	api := a.owner.Config.API
	l := keeping.Limits{Locations: api.ImageLocationQuota, Storage: int64(api.UserStorageQuota)}
	if api.UseKeystoneLimits {
		l.Storage = 0
	}
	return l
}
