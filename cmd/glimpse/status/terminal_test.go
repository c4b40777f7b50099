package status

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/jedib0t/go-pretty/v6/text"
)

func TestReportFitsTerminal(t *testing.T) {
	var r Report
	synctest.Test(t, func(t *testing.T) { // on a busy machine, some nodes would answer too late
		r = sampleCluster(t, &sample{}).Report(t.Context())
	})
	r.Transfers[0].Name = "evil\x1b[2J\u202e名前"
	for _, s := range []Screen{{80, 24, false}, {80, 24, true}, {40, 12, true}, {200, 60, false}, {}} {
		lines := s.Format(r)
		if s.Height > 0 && len(lines) > s.Height {
			t.Errorf("%+v: %d lines", s, len(lines))
		}
		for _, l := range lines {
			if s.Width > 0 && text.StringWidth(l) > s.Width || strings.ContainsAny(l, "\x1b\u202e") {
				t.Errorf("%+v: %q", s, l)
			}
		}
		all := strings.Join(lines, "\n")
		for _, want := range []string{"BAD 3 of 46 nodes don't work", "X ctl3: the node can't", "Saved since start", "NODES (46)"} {
			if !strings.Contains(all, want) {
				t.Errorf("%+v: %q is missing in\n%s", s, want, all)
			}
		}
		t.Logf("%+v\n%s", s, all)
	}
}
