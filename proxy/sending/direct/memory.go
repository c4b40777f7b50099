package direct

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/google/renameio/v2"

	"glimpse/registry/base/advice"
)

// memory is the content of Config.File.
type memory struct {
	Paths []*path `json:"paths"`
}

// load reads the paths that this node has saved before its start.
func (s *Service) load() error {
	text, err := os.ReadFile(s.cfg.File)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var m memory
	if err == nil {
		err = json.Unmarshal(text, &m)
	}
	if err != nil {
		return err
	}
	//mutate:delete TestWithdrawalSurvivesRestart
	s.target.paths = slices.DeleteFunc(m.Paths, func(p *path) bool { return p == nil })
	return nil
}

func (s *Service) save() error {
	s.target.lock()
	text, err := json.Marshal(memory{s.target.paths})
	s.target.mu.Unlock()
	if err != nil {
		return err
	}
	return renameio.WriteFile(s.cfg.File, text, 0o640, renameio.WithTempDir(filepath.Dir(s.cfg.File)))
}

// Run saves each change at once, and logs each new problem, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	tick := time.Tick(travelTime) // a client that stays away causes no event
	var logged []advice.Advice
	var unsaved error
	for running := true; running; {
		select {
		case <-s.target.changed:
			s.target.markChanged()
		case <-tick:
		case <-ctx.Done():
			running = false
		}
		problems := s.Problems()
		for _, p := range problems {
			if !slices.Contains(logged, p) {
				s.cfg.Log.WarnContext(ctx, "direct downloads don't work", "problem", p.String())
			}
		}
		logged = problems
		unsaved = s.saveChanges(ctx, unsaved)
	}
}

// saveChanges saves the paths if they have changed, or if the last attempt has ended with an error.
func (s *Service) saveChanges(ctx context.Context, last error) error {
	select {
	case <-s.target.changed:
	default:
		if last == nil {
			return nil
		}
	}
	err := s.save()
	if err != nil && last == nil {
		s.cfg.Log.WarnContext(ctx, "can't save which networks reach this node: after a restart, it is tried again", "error", err)
	}
	return err
}
