package keeping

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
	"glimpse/registry/periodic"
)

const (
	// interval is the time between two runs of the keeper, and between two reads of the rules.
	interval = 10 * time.Second
	// passiveInterval replaces interval on passive nodes, of which a cloud may have thousands.
	passiveInterval = 10 * time.Minute

	renewAge = time.Minute // a node writes its records again at this age
	// goneAge is the age at which the other nodes of a zone remove the record of a node. The configuration of the zone may
	// have changed while that node was down.
	goneAge = 5 * time.Minute
	// forgetAge is the age at which any node removes a record.
	forgetAge = 7 * 24 * time.Hour
)

// Config configures a Service.
type Config struct {
	Registry registry.Keeping
	Stores   *origin.Stores
	Rules    map[string]StoreRules // of this node, by the id of the store
	NodeID   string
	Zone     string // of this node
	// Passive nodes run on hypervisors. They follow the rules of the other nodes, and record none.
	Passive bool
	// HasWorkers reports whether a node of a store's zone runs. nil: always.
	HasWorkers func(ctx context.Context, store string) (bool, error)
	Log        *slog.Logger
}

// Service applies the rules. It implements registry.KeepRules.
type Service struct {
	config  Config
	rules   atomic.Pointer[RuleSet]
	missing atomic.Pointer[[]StoreStatus]
	changed chan struct{} // receives a value when the rules change
	turn    chan struct{} // its holder exchanges the rules with the database, and may use renewed
	renewed time.Time     // of the last write of renew

	recorders atomic.Int64   // nodes with a record, at the last exchange
	isTurn    func(int) bool // pause.IsTurn

	mu      sync.Mutex
	credits map[string]int64 // bytes that this node has booked and not used yet, by site
}

// New returns a Service that knows only the rules of this node. It starts no goroutine.
func New(c Config) *Service {
	//mutate:false TestHypervisorChangesNoRules
	if c.Passive {
		c.Rules = nil
	}
	s := &Service{config: c, changed: make(chan struct{}, 1), turn: make(chan struct{}, 1), credits: map[string]int64{}}
	s.isTurn = pause.IsTurn
	s.rules.Store(NewRuleSet(c.Stores, c.Rules, nil))
	s.missing.Store(new([]StoreStatus))
	return s
}

// WantedStores implements registry.KeepRules.
func (s *Service) WantedStores(m image.Image) []string { return s.rules.Load().WantedStores(m) }

// StoreOf implements registry.KeepRules.
func (s *Service) StoreOf(l image.Location) string { return s.rules.Load().StoreOf(l) }

// HasRules implements registry.KeepRules.
func (s *Service) HasRules() bool { return s.rules.Load().HasRules() }

// Wants reports whether a rule wants the copy of an image in a store. For a copy that m has, Wants does no I/O.
func (s *Service) Wants(ctx context.Context, m image.Image, store string) (bool, error) {
	//mutate:false TestRuleWantsOnlyItsOwnCopies
	if len(s.config.Stores.In(m, store)) > 0 {
		return slices.Contains(s.WantedStores(m), store), nil
	}
	// The job may come from a rule that this node has not read yet, or has outlived its rule.
	//mutate:replace TestNodeAsksForNewRulesBeforeItRefusesAJob s.Exchange(ctx) => error(nil)
	if err := s.Exchange(ctx); err != nil {
		return false, err
	}
	plans, err := s.config.Registry.PlanCopies(ctx, s.rules.Load(), []image.Image{m})
	if err != nil {
		return false, err
	}
	//mutate:replace TestRuleWantsOnlyItsOwnCopies c.Store == store => true
	isMissing := func(c registry.RuleCopy) bool { return c.Store == store && c.State == registry.RuleCopyMissing }
	return slices.ContainsFunc(plans[0].Copies, isMissing), nil
}

// beginExchange waits until no other goroutine exchanges the rules.
func (s *Service) beginExchange(ctx context.Context) (end func(), err error) {
	select {
	case s.turn <- struct{}{}:
		return func() { <-s.turn }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func (s *Service) ownRecords() (own []registry.RuleRecord) {
	for id, r := range s.config.Rules {
		own = append(own, registry.RuleRecord{Node: s.config.NodeID, NodeZone: s.config.Zone, Store: id, Rules: encode(r)})
	}
	return own
}

// Exchange reads the rules of the other nodes, and writes those of this node if that is due.
func (s *Service) Exchange(ctx context.Context) error {
	end, err := s.beginExchange(ctx)
	if err != nil {
		return err
	}
	defer end()
	records, err := s.config.Registry.RuleRecords(ctx)
	//mutate:false TestErrorOfDatabaseEndsTheWork
	if err != nil {
		return err
	}
	c, own, recorders := s.config, s.ownRecords(), map[string]bool{}
	var others, outdated []registry.RuleRecord
	for _, r := range records {
		recorders[r.Node] = true
		current := func(o registry.RuleRecord) bool { o.Age = r.Age; return o == r && r.Age < renewAge }
		switch i := slices.IndexFunc(own, current); {
		case i >= 0:
			own = slices.Delete(own, i, i+1)
		case r.Node == c.NodeID || s.isOutdated(r):
			outdated = append(outdated, r)
		default:
			others = append(others, r)
		}
	}
	s.recorders.Store(int64(len(recorders)))
	rules := NewRuleSet(c.Stores, c.Rules, others)
	if s.rules.Swap(rules).fingerprint() != rules.fingerprint() {
		pause.Wake(s.changed)
	}
	if len(own)+len(outdated) == 0 {
		return nil
	}
	// The jobs of a rule go with the rule. It may return before the keeper has noticed its absence.
	ends := func(r registry.RuleRecord) bool { return r.Node != c.NodeID || r.Rules != encode(c.Rules[r.Store]) }
	if slices.ContainsFunc(outdated, ends) {
		if err := c.Registry.SaveKeepState(ctx, ""); err != nil {
			return err
		}
	}
	return c.Registry.RecordRules(ctx, own, outdated)
}

// isOutdated reports whether the record of another node no longer counts. That node writes it again if it returns.
func (s *Service) isOutdated(r registry.RuleRecord) bool {
	replaced := r.NodeZone == s.config.Zone || s.config.Stores.ByID(r.Store) == nil // the operator has forgotten the store
	//mutate:replace TestHypervisorChangesNoRules !s.config.Passive => true
	return !s.config.Passive && (r.Age > forgetAge || r.Age > goneAge && replaced)
}

// Keeper returns the periodic service. It sleeps while no store has a rule.
func (s *Service) Keeper() periodic.Service {
	delay := func() time.Duration {
		if s.HasRules() {
			return interval
		}
		return fullPeriod
	}
	if s.HasRules() {
		pause.Wake(s.changed)
	}
	// With a shorter interval than the delay, the service is due whenever a node tries.
	return periodic.Service{Name: "keeper", Interval: interval * 3 / 4, OncePerCluster: true, Pass: s.RunOnce, Wake: s.changed, Delay: delay}
}
