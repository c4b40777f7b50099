package keeping

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/image"
)

// StoreRules are the keys of one store. The database keeps them as JSON, so the names never change.
type StoreRules struct {
	Rules []image.Rule `json:"rules,omitempty"`
	Rate  int64        `json:"rate,omitempty"` // bytes per second; 0: no limit
	Zone  string       `json:"zone,omitempty"` // of the store
}

// RuleSet has the rules of all stores. It never changes, and implements registry.KeepRules.
type RuleSet struct {
	stores *origin.Stores
	byID   map[string]StoreRules
}

// NewRuleSet combines the rules of this node with those that other nodes have recorded.
func NewRuleSet(stores *origin.Stores, own map[string]StoreRules, others []registry.RuleRecord) *RuleSet {
	s := &RuleSet{stores: stores, byID: map[string]StoreRules{}}
	for id, r := range own {
		s.add(id, r)
	}
	for _, record := range others {
		var r StoreRules
		d := json.NewDecoder(strings.NewReader(record.Rules))
		// Without a condition of a later version, a rule would match too many images.
		//mutate:delete TestRuleOfLaterVersionMatchesNothingHere
		d.DisallowUnknownFields()
		if d.Decode(&r) == nil {
			s.add(record.Store, r)
		}
	}
	return s
}

// add keeps the rules sorted and unique, so that all nodes get the same set.
func (s *RuleSet) add(id string, r StoreRules) {
	old := s.byID[id]
	r.Rules = slices.Concat(old.Rules, r.Rules)
	slices.SortFunc(r.Rules, func(a, b image.Rule) int { return strings.Compare(encode(a), encode(b)) })
	r.Rules = slices.CompactFunc(r.Rules, func(a, b image.Rule) bool { return encode(a) == encode(b) })
	r.Rate, r.Zone = lowerRate(old.Rate, r.Rate), max(old.Zone, r.Zone)
	s.byID[id] = r
}

func lowerRate(a, b int64) int64 { return min(cmp.Or(a, b), cmp.Or(b, a)) }

// encode returns the JSON of a type of this package, which can't fail.
func encode(v any) string {
	b, _ := json.Marshal(v)
	return string(b)
}

// StoreIDs returns the sorted ids of the stores with rules.
func (s *RuleSet) StoreIDs() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.byID)), func(id string) bool { return len(s.byID[id].Rules) == 0 })
}

// HasRules reports whether any store has a rule.
func (s *RuleSet) HasRules() bool { return len(s.StoreIDs()) > 0 }

// fingerprint changes with the rules.
func (s *RuleSet) fingerprint() string {
	h := sha256.New()
	for _, id := range s.StoreIDs() {
		fmt.Fprintln(h, id, encode(s.byID[id].Rules))
	}
	return fmt.Sprintf("%x", h.Sum(nil))
}

// WantedStores returns the sorted ids of the stores whose rules match an image.
func (s *RuleSet) WantedStores(m image.Image) (ids []string) {
	if m.Status != image.Active || !slices.ContainsFunc(m.Locations, origin.IsReadable) {
		return nil
	}
	for id, r := range s.byID {
		if slices.ContainsFunc(r.Rules, func(r image.Rule) bool { return r.Matches(m) }) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// StoreOf returns the id of a location's store, also of one that this node does not know.
func (s *RuleSet) StoreOf(l image.Location) string {
	if st := s.stores.Of(l); st != nil {
		return st.ID
	}
	return l.Metadata[image.StoreKey]
}

// siteOf returns the name under which transfers to a store are booked, and their rate. The stores of a zone share the
// link to it, so the lowest of their rates applies to all of them together.
func (s *RuleSet) siteOf(store string) (site string, rate int64) {
	own := s.byID[store]
	if own.Zone == "" {
		return "/" + store, own.Rate
	}
	for _, r := range s.byID {
		if r.Zone == own.Zone {
			rate = lowerRate(rate, r.Rate)
		}
	}
	return own.Zone, rate
}
