package auditing

import (
	"strings"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/proxy/images/origin/origintest"
)

// The only correct copy is in a store that does not answer. That does not mean that there is none.
func TestRepairWaitsForSilentCopy(t *testing.T) {
	second := new(origintest.FlakyStore)
	b := newBench(t, func(c *settings) { c.Stores[1].Backend = second })
	second.Store = b.second
	m := origintest.AddLocation(t, b.reg, b.add(data), "second", b.second, data)
	b.run(2, 0)
	b.main.Damage(m.ID, flip(data, 70))
	second.OpenErr = backends.ErrUnavailable
	time.Sleep(time.Millisecond)  // longer than the period
	_, _ = b.RunOnce(t.Context()) // it may report the second store
	for line := range strings.Lines(b.log.String()) {
		if strings.Contains(line, "could not be repaired") && strings.Contains(line, backends.ErrUnavailable.Error()) {
			return
		}
	}
	t.Errorf("the repair has not failed for the outage:\n%s", b.log.String())
}
