package registry_test

import (
	"context"
	"testing"
	"testing/synctest"

	"glimpse/registry"
	"glimpse/registry/image"
)

// fixedWrites gives the same result to all writes about copies. After an error, a result has no record.
type fixedWrites struct {
	registry.Registry
	m       image.Image
	changed bool
	err     error
}

func (w fixedWrites) UpdateImports(context.Context, string, func(*registry.Imports) error) (image.Image, bool, error) {
	return w.m, w.changed, w.err
}

func (w fixedWrites) EndTask(context.Context, registry.TaskRun, func(*registry.Imports) error) (image.Image, error) {
	return w.m, w.err
}

func (w fixedWrites) DropLostLocation(context.Context, string, image.Location, image.Location) error {
	return w.err
}

func TestChangeOfCopiesReachesOtherNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, active := newTestCluster(t, 2), image.Image{Status: image.Active}
		for _, result := range []fixedWrites{{m: active, changed: true}, {m: active}, {changed: true, err: errUnavailable}} {
			expect := func(write string, want bool) {
				if got := c.nodes[1].invalidations.Swap(0) > 0; got != want {
					t.Errorf("%s, changed: %v, error: %v: the other node was told: %v", write, result.changed, result.err, got)
				}
			}
			w := c.nodes[0].cache.WithInvalidation(result)
			w.UpdateImports(t.Context(), id, nil)
			expect("UpdateImports", result.changed)
			w.EndTask(t.Context(), registry.TaskRun{ImageID: id}, nil)
			expect("EndTask", true)
			w.DropLostLocation(t.Context(), id, image.Location{}, image.Location{})
			expect("DropLostLocation", true)
		}
	})
}
