package node

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"glimpse/cmd/glimpse/node/storage"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/registry/base/dial"
	"glimpse/registry/base/pause"
)

const (
	secretInterval = time.Second      // between two checks of a secret that waits
	secretTime     = 10 * time.Second // limits one check
)

// waitingSecret is a new secret that its server has not accepted yet. Until then, the node uses the previous one.
type waitingSecret struct {
	storage.NewSecret
	err     error // of the last trial; nil: none has failed
	refusal pause.Refusal
}

// try reports whether the node must use the new secret now. After a reload, the node keeps the previous secret only if
// that one works. While it works, try does not repeat a refused secret, because Keystone could lock the account. If the
// server later refuses both, the node waits for the first one that works: the refusal may last only for a moment.
func (s *waitingSecret) try(ctx context.Context, nodes int) bool {
	check := func(try func(context.Context) error) error {
		ctx, cancel := context.WithTimeout(ctx, secretTime)
		defer cancel()
		return try(ctx)
	}
	isFirst := s.err == nil
	if errors.Is(s.err, dial.NoLogin) {
		if !errors.Is(check(s.TryOld), dial.NoLogin) {
			s.refusal.Clear()
			return false
		}
		if s.refusal.Err(nodes, true) != nil {
			return false
		}
		s.refusal.Record(s.err)
	}
	s.err = check(s.TryNew)
	return s.err == nil || isFirst && check(s.TryOld) != nil
}

// trySecrets puts the new secrets into use that their servers accept, and returns a warning for each other one.
func (r *reloader) trySecrets(ctx context.Context) []string {
	warnings := make([]string, len(r.secrets))
	var trials sync.WaitGroup
	for i, s := range r.secrets {
		trials.Go(func() {
			if !s.try(ctx, r.node.countNodes()) {
				return
			}
			if err := s.Use(); err != nil { // a file has changed since the reload
				s.err = err
				return
			}
			r.node.log.InfoContext(ctx, "the node uses the new credentials", "section", s.Section)
			if s.err != nil {
				r.node.log.WarnContext(ctx, "the test of the new credentials has failed",
					"section", s.Section, "error", s.err)
				warnings[i] = s.Section + ": the node uses the new credentials, but their test has failed: " +
					s.err.Error()
			}
			r.secrets[i] = nil
		})
	}
	trials.Wait()
	r.secrets = slices.DeleteFunc(r.secrets, func(s *waitingSecret) bool { return s == nil })
	var problems []diagnosis.Problem
	known := diagnosis.Texts(r.waitingSecrets())
	for _, s := range r.secrets {
		p := diagnosis.SecretProblem(s.Section, errors.Is(s.err, dial.NoLogin))
		if !slices.Contains(known, p.Text()) {
			r.node.log.WarnContext(ctx, "the node keeps the previous credentials until the new ones work",
				"section", s.Section, "error", s.err)
		}
		problems = append(problems, p)
	}
	r.waiting.Store(problems)
	return append(slices.DeleteFunc(warnings, func(w string) bool { return w == "" }), diagnosis.Texts(problems)...)
}

func (r *reloader) waitingSecrets() []diagnosis.Problem { return load[[]diagnosis.Problem](&r.waiting) }
