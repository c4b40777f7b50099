package keeping

import (
	"context"
	"time"

	"glimpse/registry"
	"glimpse/registry/base/pause"
)

// Run reads the rules and the results of the keeper until ctx ends.
func (s *Service) Run(ctx context.Context) {
	every := interval
	if s.config.Passive {
		every = passiveInterval
	}
	for failed, read := false, s.Refresh; ; read = s.follow {
		err := read(ctx)
		if err != nil && !failed && ctx.Err() == nil {
			s.config.Log.Log(ctx, registry.LogLevel(err), "could not exchange the rules of stores with the database", "error", err)
		}
		failed = err != nil
		if pause.For(ctx, every) != nil {
			return
		}
	}
}

// Refresh is Exchange, and also reads the results of the keeper. Without rules, it sends one statement.
func (s *Service) Refresh(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, interval)
	defer cancel()
	if err := s.Exchange(ctx); err != nil || !s.HasRules() {
		return err
	}
	_, err := s.readResults(ctx)
	return err
}

// follow is Refresh for a cluster in which many nodes have records. The keeper reads them all in each run, so another node reads
// them only if the keeper has other rules, or at its turn: the keeper may be paused.
func (s *Service) follow(ctx context.Context) error {
	if !s.HasRules() || s.isTurn(int(s.recorders.Load())) {
		return s.Refresh(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, interval)
	defer cancel()
	st, err := s.readResults(ctx)
	if err != nil {
		return err
	}
	//mutate:false TestNodeFollowsRulesOfKeeper
	if st.Rules != s.rules.Load().fingerprint() {
		return s.Exchange(ctx)
	}
	return s.renew(ctx)
}

func (s *Service) readResults(ctx context.Context) (state, error) {
	st, err := s.loadState(ctx)
	if err == nil {
		s.missing.Store(&st.Missing)
	}
	return st, err
}

// renew writes the records of this node again if that is due, so that the other nodes keep them.
func (s *Service) renew(ctx context.Context) error {
	end, err := s.beginExchange(ctx)
	if err != nil {
		return err
	}
	defer end()
	own := s.ownRecords()
	if len(own) == 0 || time.Since(s.renewed) < renewAge {
		return nil
	}
	//mutate:replace TestNodeFollowsRulesOfKeeper own, nil => nil, nil
	if err = s.config.Registry.RecordRules(ctx, own, nil); err == nil {
		s.renewed = time.Now()
	}
	return err
}
