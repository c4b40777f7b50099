package origin

import (
	"context"
	"io"
	"sync/atomic"
	"testing"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
)

// comparedSpy notes whether the last read came with backends.WithCompared.
type comparedSpy struct {
	backends.Store
	compared atomic.Bool
}

func (s *comparedSpy) Open(ctx context.Context, at backends.Locator, v string, off, n int64) (io.ReadCloser, error) {
	s.compared.Store(backends.IsCompared(ctx))
	return s.Store.Open(ctx, at, v, off, n)
}

func TestOnlyCacheFillsWithManifestOmitConfirmation(t *testing.T) {
	data := backendtest.MakeData(200)
	for name, c := range map[string]struct {
		off, n                    int64
		noManifest, forPeer, want bool
	}{
		"whole chunks":         {off: 64, n: 128, want: true},
		"short last chunk":     {off: 192, n: 8, want: true},
		"beginning of a chunk": {off: 64, n: 1},
		"end of a chunk":       {off: 199, n: 1},
		"no manifest":          {n: 64, noManifest: true},
		"for a peer":           {n: 64, forPeer: true},
	} {
		t.Run(name, func(t *testing.T) {
			var spy comparedSpy
			b := newBench(t, func(s *settings) { spy.Store, s.Stores[0].Backend = s.Stores[0].Backend, &spy })
			m := b.foreign(data, nil)
			if !c.noManifest {
				b.hash(m, data)
			}
			r, err := b.Resolver.ResolveLocation(t.Context(), m, m.Locations[0])
			testkit.Must(t, err)
			s, err := b.Reader.openStream(t.Context(), m, r, r.Object, c.off, c.n, c.forPeer)
			testkit.Must(t, err)
			testkit.Must(t, s.Close())
			if got := spy.compared.Load(); got != c.want {
				t.Errorf("compared: %v", got)
			}
			if _, err := b.Reader.ReadAll(t.Context(), r, io.Discard); err != nil || spy.compared.Load() {
				t.Errorf("audit: %v, compared: %v", err, spy.compared.Load())
			}
		})
	}
}
