package membership

import (
	"fmt"
	"testing"
	"time"

	"glimpse/bench/testkit"
)

func waitForStranger(t *testing.T, n, other *testNode, id string) {
	t.Helper()
	testkit.Eventually(t, func() (bool, string) {
		all := n.Strangers()
		return len(all) == 1 && all[0].ID == id && all[0].Address == other.Address(), fmt.Sprint(all)
	})
}

func TestBothSidesNameNodeThatMissedRotation(t *testing.T) {
	old, next := NewKey(), NewKey()
	nodes := startCluster(t, 2, func(_ int, c *Config) { c.Keyring = writeKeyFile(t, old) })
	rotated, forgotten := nodes[0], nodes[1]
	testkit.Must(t, rotated.AddKey(t.Context(), next))
	testkit.Must(t, rotated.UseKey(t.Context(), next))
	waitForStranger(t, rotated, forgotten, forgotten.config.Self.ID)
	waitForStranger(t, forgotten, rotated, rotated.config.Self.ID)
	testkit.Must(t, forgotten.AddKey(t.Context(), next))
	testkit.WaitUntil(t, "the reports end", func() bool {
		return len(rotated.Strangers())+len(forgotten.Strangers()) == 0
	})
}

func TestOnlyOtherKeysMakeStranger(t *testing.T) {
	withKey := func(label string) *testNode {
		return startCluster(t, 1, func(_ int, c *Config) { c.Label, c.Keyring = label, writeKeyFile(t, NewKey()) })[0]
	}
	n, dead, plain := withKey("test"), withKey("test"), startNode(t, testConfig())
	dead.Close()
	for name, c := range map[string]struct {
		from, to *testNode
		want     bool
	}{
		"another key":     {n, withKey("test"), true},
		"no key there":    {n, plain, true},
		"no key here":     {plain, n, true},
		"another cluster": {n, withKey("other"), false},
		"a dead node":     {n, dead, false},
	} {
		_, err := c.from.gossip.Join([]string{c.to.Address()})
		m := &Members{otherKeys: map[string]time.Time{}}
		m.noteJoin(c.to.Address(), err)
		if got := len(m.Strangers()) == 1; got != c.want {
			t.Errorf("%s: got %t for %v", name, got, err)
		}
	}
}
