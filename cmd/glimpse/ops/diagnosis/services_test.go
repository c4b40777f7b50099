package diagnosis

import (
	"slices"
	"testing"

	"glimpse/cluster"
	"glimpse/registry/periodic"
)

func TestPeersFailOnlyAfterTwoRuns(t *testing.T) {
	for again, want := range map[bool][]string{false: nil, true: {FailingPeers.Text()}} {
		s := State{Services: []periodic.Status{{Name: "rebalancer", Err: cluster.ErrUnreachable, FailedBefore: again}}}
		if got := Texts(s.Problems()); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
