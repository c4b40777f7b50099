package keeping

import (
	"cmp"
	"context"
	"regexp"
	"slices"
)

// countedPerSecond limits the rows that counts of missing copies read on average. A site that is away can miss thousands.
const countedPerSecond = 50

// maxReasons is the number of reasons that a store shows. The last one stands for all others.
const maxReasons = 6

// StoreStatus describes the copies that the rules of a store still owe. Its JSON form is a part of status.json.
type StoreStatus struct {
	Store   string   `json:"store"`
	Zone    string   `json:"zone,omitempty"`
	Missing int      `json:"missing"`
	Bytes   int64    `json:"missing_bytes"`
	Reasons []Reason `json:"reasons"` // the most frequent first
}

// Reason says why some copies are missing.
type Reason struct {
	Text    string `json:"text"`
	Images  int    `json:"images"`
	Example string `json:"example"` // id of one of the images
	Blocked bool   `json:"blocked"` // false: the copies are on their way
}

// Status returns the stores with rules as the keeper has last counted them. It does no I/O.
func (s *Service) Status() []StoreStatus {
	ids := s.rules.Load().StoreIDs()
	return slices.DeleteFunc(slices.Clone(*s.missing.Load()), func(st StoreStatus) bool { return !slices.Contains(ids, st.Store) })
}

func totalMissing(all []StoreStatus) (n int) {
	for _, st := range all {
		n += st.Missing
	}
	return n
}

func (s *Service) countMissing(ctx context.Context, rules *RuleSet) (all []StoreStatus, err error) {
	counts, err := s.config.Registry.CountRuleJobs(ctx)
	if err != nil {
		return nil, err
	}
	for _, id := range rules.StoreIDs() {
		st := StoreStatus{Store: id, Zone: rules.byID[id].Zone, Reasons: []Reason{}}
		for _, c := range counts {
			if c.Store != id {
				continue
			}
			r := Reason{Text: c.Reason, Images: c.Images, Example: c.Example, Blocked: true}
			switch {
			case c.Running:
				r.Text, r.Blocked = "being copied", false
			case c.Reason == "":
				if r.Text, r.Blocked, err = s.explainWait(ctx, st); err != nil {
					return nil, err
				}
			}
			st.Missing, st.Bytes = st.Missing+c.Images, st.Bytes+c.Bytes
			st.addReason(r)
		}
		st.shortenReasons()
		all = append(all, st)
	}
	return all, nil
}

// explainWait says why no node has tried a copy yet.
func (s *Service) explainWait(ctx context.Context, st StoreStatus) (text string, blocked bool, err error) {
	if st.Zone != "" && s.config.HasWorkers != nil {
		if has, err := s.config.HasWorkers(ctx, st.Store); err != nil || !has {
			return "waiting for a node of zone " + st.Zone, true, err
		}
	}
	return "waiting for a free node", false, nil
}

// details matches the sizes and ids in which the messages of one cause differ.
var details = regexp.MustCompile(`[0-9a-f-]*[0-9][0-9a-f-]*`)

// addReason adds up the messages with the same cause, and keeps the first one with its example.
func (st *StoreStatus) addReason(r Reason) {
	cause := details.ReplaceAllString(r.Text, "")
	if i := slices.IndexFunc(st.Reasons, func(o Reason) bool { return details.ReplaceAllString(o.Text, "") == cause }); i >= 0 {
		st.Reasons[i].Images += r.Images
	} else {
		st.Reasons = append(st.Reasons, r)
	}
}

func (st *StoreStatus) shortenReasons() {
	slices.SortStableFunc(st.Reasons, func(a, b Reason) int { return cmp.Compare(b.Images, a.Images) })
	if len(st.Reasons) <= maxReasons {
		return
	}
	last := &st.Reasons[maxReasons-1]
	last.Text, last.Blocked = "other reasons: see glimpse store keep", true
	for _, r := range st.Reasons[maxReasons:] {
		last.Images += r.Images
	}
	st.Reasons = st.Reasons[:maxReasons]
}
