package upstream

import (
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/proxy/reports/history"
)

func TestCopiesLeaveConfiguredShareFree(t *testing.T) {
	g := newGlance(t, 1<<20)
	n := newTestNode(t, g, "n1", nil)
	n.cfg.MinFree = func() float64 { return 0.999999 }
	if _, err := n.read("good", 0, -1); err == nil || g.sent.Load() > 0 {
		t.Errorf("the node has copied %d bytes: %v", g.sent.Load(), err)
	}
	f, _, err := n.file("good")
	testkit.Must(t, err)
	if reason := n.Copies.reasonToForward(&f); reason != history.NoSpace {
		t.Errorf("the reason is %s", reason)
	}

	n.cfg.MinFree = func() float64 { return 0.3 }
	for free, goes := range map[int64]bool{29: true, 30: false} {
		c := &fileCopy{cancel: func() {}, idleSince: time.Now(), idle: time.NewTimer(time.Hour)}
		if n.Copies.checkIdleCopy(c, free, 100); c.removed != goes {
			t.Errorf("with %d%% free, an idle copy is removed: %v", free, c.removed)
		}
	}
}
