package membership

import (
	"context"
	"strconv"
	"testing"
)

func TestMembersOfLargeClusterTakeTurnsOnlyAfterTheirStart(t *testing.T) {
	reads := 0
	m := &Members{instances: map[string]instance{}}
	m.config.ListAddresses = func(context.Context) ([]string, error) {
		reads++
		return nil, nil
	}
	for i := range 1000 {
		m.instances[strconv.Itoa(i)] = instance{gossip: nodeAddress(i)}
	}
	j := joiner{members: m}
	readsOf := func(attempts int) int {
		reads = 0
		for range attempts {
			j.joinOnce(t.Context())
		}
		return reads
	}
	if n := readsOf(eagerAttempts); n != eagerAttempts {
		t.Errorf("%d of the first %d attempts read the list", n, eagerAttempts)
	}
	if n := readsOf(100); n > 50 {
		t.Errorf("%d of 100 later attempts read the list", n)
	}
}
