package quota

import (
	"context"
	"errors"
	"testing"

	"glimpse/registry"
	"glimpse/registry/image"
)

// halfFull is a project that stores one of its two MiB.
type halfFull struct {
	registry.Quotas
	err error
}

func (p halfFull) Usage(context.Context, string) (registry.Usage, error) {
	return registry.Usage{Stored: mib}, p.err
}

func (halfFull) Limits(context.Context, string) (Limits, error) { return Limits{SizeTotal: 2}, nil }

func TestRoomEndsAtTheLimit(t *testing.T) {
	down := errors.New("the database fails")
	for name, config := range map[string]Config{"storage": {Storage: 2 * mib}, "keystone": {Keystone: halfFull{}}} {
		for _, c := range []struct {
			project string
			size    int64
			err     error
			refused bool
		}{{"p", mib, nil, false}, {"p", 2 * mib, nil, true}, {"", 2 * mib, nil, false}, {"p", 2 * mib, down, false}} {
			config.Registry = halfFull{err: c.err}
			err := New(config).CheckRoom(t.Context(), c.project, c.size)
			if c.refused && image.KindOf(err) != image.TooLarge || !c.refused && !errors.Is(err, c.err) {
				t.Errorf("%s, %+v: %v", name, c, err)
			}
		}
	}
}
