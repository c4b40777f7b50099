package storage

import (
	"context"
	"errors"
	"strings"
	"testing"
)

// The context has ended, so an error shows that the node has tried to block a name.
func TestLateDeletionsBlockOnlyNamesOfGlance(t *testing.T) {
	const id = "11111111-2222-4333-8444-555555555555"
	s := newStores(Process{DB: openSitesDatabase(t)})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	others := []string{"notes.txt", id + "-" + strings.Repeat("0", 32)}
	if err := s.extendNameRests(ctx, others); err != nil {
		t.Errorf("other names: %v", err)
	}
	if err := s.extendNameRests(ctx, append(others, id)); !errors.Is(err, context.Canceled) {
		t.Errorf("the id as a name: %v", err)
	}
}
