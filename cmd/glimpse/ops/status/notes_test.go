package status

import (
	"strings"
	"testing"
)

func TestSlowNodeIsANoteAndNoProblem(t *testing.T) {
	ready := Details{Ready: true}
	r := merge("c", "a", members("a", "b", "old"), map[string]NodeReport{
		"a": {Details: ready, Slowdown: 1.7}, "b": {Details: ready, Slowdown: 3.9}, "old": {Details: ready},
	})
	if !r.Works || r.Limited || len(r.Problems) > 0 || len(r.Notes) != 1 || len(r.Notes[0].Nodes) != 1 {
		t.Errorf("problems %+v, notes %+v", r.Problems, r.Notes)
	}
	if head := strings.Join(Screen{Width: 200}.formatHead(r), "\n"); !strings.Contains(head, "b: other nodes send about 4 times as fast") {
		t.Error(head)
	}
}

func TestGoodHourHidesNoAlertAboutDirectDownloads(t *testing.T) {
	for count, want := range map[int64]int{2: 0, 3: 1} {
		node := directReport(4, skipped(sampleMistake, count, ""))
		node.Features.Direct.Hour.Skipped = nil
		if r := merge("c", "a", members("a"), map[string]NodeReport{"a": node}); len(r.Notes) != want {
			t.Errorf("%d were skipped: %+v", count, r.Notes)
		}
	}
}
