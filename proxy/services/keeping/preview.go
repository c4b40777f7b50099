package keeping

import (
	"context"
	"fmt"
	"slices"

	"glimpse/registry"
	"glimpse/registry/image"
)

// Limits are the quotas that a preview considers.
type Limits struct {
	Locations int   // of an image; -1: no limit
	Storage   int64 // bytes of a project; 0: no limit
}

// Action is what the rules do with an image that they match.
type Action string

// The actions.
const (
	Copy    Action = "copy"
	Skip    Action = "skip"
	Present Action = "present"
)

// Forecast describes one copy that a rule wants.
type Forecast struct {
	Store  string `json:"store"`
	Image  string `json:"image"`
	Name   string `json:"name"`
	Bytes  int64  `json:"bytes"`
	Action Action `json:"action"`
	Reason string `json:"reason"`
}

// Preview returns what the rules of some stores would do. It changes nothing. If a quota has room only for some copies, the
// nodes may choose other ones.
func Preview(
	ctx context.Context, db registry.Keeping, quotas registry.Quotas, rules *RuleSet, stores []string, l Limits,
) ([]Forecast, error) {
	var all []Forecast
	used := map[string]int64{} // by project, with the copies so far
	err := ForEachPlan(ctx, db, rules, registry.ImageChanges{}, func(m image.Image, p registry.RulePlan) error {
		owner, locations := m.OwnerID(), len(m.Locations)
		for _, c := range p.Copies {
			if !slices.Contains(stores, c.Store) {
				continue
			}
			if _, known := used[owner]; !known && l.Storage > 0 {
				u, err := quotas.Usage(ctx, owner)
				if err != nil {
					return err
				}
				used[owner] = u.Stored
			}
			f := forecast(m, c, l, locations, used[owner])
			if f.Action == Copy {
				locations, used[owner] = locations+1, used[owner]+f.Bytes
			}
			all = append(all, f)
		}
		return nil
	})
	return all, err
}

func forecast(m image.Image, c registry.RuleCopy, l Limits, locations int, used int64) Forecast {
	f := Forecast{Store: c.Store, Image: m.ID, Action: Skip}
	if m.Name != nil {
		f.Name = *m.Name
	}
	if m.Size != nil {
		f.Bytes = *m.Size
	}
	switch {
	case c.State == registry.RuleCopyPresent:
		f.Action = Present
	case c.State == registry.RuleCopyRemoved:
		f.Reason = "somebody has removed this copy; glimpse store copy brings it back"
	case l.Locations >= 0 && locations >= l.Locations:
		f.Reason = fmt.Sprintf("api.image_location_quota allows only %d locations", l.Locations)
	case l.Storage > 0 && used+f.Bytes > l.Storage:
		f.Reason = "the project would exceed api.user_storage_quota"
	case c.Reason != "":
		f.Action, f.Reason = Copy, "the last attempt has failed: "+c.Reason
	default:
		f.Action = Copy
	}
	return f
}
