package hostdisk_test

import (
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/hypervisor/hostdisk"
)

// A node that stops waits for its running responses, and guests wait for the node if it is the only one.
func TestLimitedCompletionKeepsItsRequestsShort(t *testing.T) {
	content := newContent(200)
	for rate, most := range map[int64]int{100: 1, block: 10, 0: 128} {
		synctest.Test(t, func(t *testing.T) {
			source := newSource(content)
			c := newConfig(t.TempDir(), source)
			c.CompletionRate = rate
			s, err := hostdisk.Open(c)
			testkit.Must(t, err)
			d, err := s.OpenImage(t.Context(), imageID)
			testkit.Must(t, err)
			d.Complete()
			time.Sleep(48 * time.Hour)
			longest := 0
			for _, list := range source.Requests() {
				longest = max(longest, len(list))
			}
			if longest != most {
				t.Errorf("%d bytes per second: a request has %d blocks, want %d", rate, longest, most)
			}
			checkComplete(t, source, d)
			testkit.Must(t, s.Close())
		})
	}
}
