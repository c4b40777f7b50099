package operations

import (
	"testing"

	"glimpse/backends"
	"glimpse/backends/mem"
	"glimpse/proxy/images/origin"
)

type writerOfWorker struct{ backends.Writer }

func (writerOfWorker) HasWorker() {}

// The error of a worker says nothing about this node's own access to the store.
func TestUploadKnowsWhoseAccessItUses(t *testing.T) {
	near := mem.New("main")
	far := struct {
		backends.Store
		farStore
	}{Store: near}
	for name, c := range map[string]struct {
		store  backends.Store
		out    backends.Writer
		itself bool
	}{
		"own zone":      {near, nil, true},
		"no writer yet": {far, nil, false},
		"worker":        {far, writerOfWorker{}, false},
		"stand-in":      {far, struct{ backends.Writer }{}, true},
	} {
		a := &attempt{st: &origin.Store{Backend: c.store}, out: c.out}
		if got := a.writesItself(); got != c.itself {
			t.Errorf("%s: %t", name, got)
		}
	}
}
