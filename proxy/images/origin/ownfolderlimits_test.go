package origin

import (
	"testing"

	"glimpse/backends"
	"glimpse/backends/file"
	"glimpse/bench/testkit"
)

var (
	_ folders               = (*file.Store)(nil)
	_ backends.LocalChecker = ownDisk{}
)

// The fast path reads at the pace of the client, so a slow client would occupy one of max_streams.
func TestOwnFolderWithLimitsHasNoFastPath(t *testing.T) {
	for _, isLimited := range []bool{false, true} {
		p := newPair(t, func(c *settings) {
			st := &c.Stores[1]
			st.Backend, st.Unshared, st.MemoryOnly, st.Limited = ownDisk{st.Backend}, true, true, isLimited
		})
		d, err := p.Resolver.FindCopies(t.Context(), p.twice([]byte("data"), true))
		testkit.Must(t, err)
		if d.Object.InOwnFolder == isLimited {
			t.Errorf("limited: %t, fast path: %t", isLimited, d.Object.InOwnFolder)
		}
	}
}
