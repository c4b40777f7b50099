package status

import (
	"strings"
	"testing"
	"testing/synctest"

	"glimpse/proxy/reports/history"

	"github.com/jedib0t/go-pretty/v6/text"
)

func TestReportFitsTerminal(t *testing.T) {
	var r Report
	synctest.Test(t, func(t *testing.T) { // on a busy machine, some nodes would answer too late
		r = sampleCluster(t, &sample{}).Report(t.Context())
	})
	r.Transfers[0].Name = "evil\x1b[2J\u202e名前"
	r.Transfers[0].Clients[0].UserName = r.Transfers[0].Name
	for _, s := range []Screen{
		{Width: 80, Height: 24},
		{Width: 80, Height: 24, ASCII: true},
		{Width: 40, Height: 12, ASCII: true},
		{Width: 200, Height: 60},
		{},
	} {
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

// printed returns the lines of glimpse top --once as one text with single spaces.
func printed(s Screen, r Report) string {
	return strings.Join(strings.Fields(strings.Join(s.Format(r), " ")), " ")
}

func TestOldReportDoesNotSayThatNodeWorks(t *testing.T) {
	running := []Transfer{NewTransfer("i", "", Upload, Client{})}
	r := merge("", "a", members("a"), map[string]NodeReport{"a": {Ready: true, Transfers: running}})
	old, current := printed(Screen{IsStale: true}, r), printed(Screen{}, r)
	for _, claim := range []string{"OK", "The node works", "a ready", "1 x upload"} {
		if strings.Contains(old, claim) || !strings.Contains(current, claim) {
			t.Errorf("only the current report may say %q:\n%s\n%s", claim, old, current)
		}
	}
}

func TestTotalsNameTheNodesThatTheyLack(t *testing.T) {
	own := NodeReport{Ready: true, Failed: []FailedNode{{ID: "x", Name: "dead", State: Failed}}}
	r := merge("c", "a", members("a", "silent"), map[string]NodeReport{"a": own})
	if got := printed(Screen{}, r); !strings.Contains(got, "the totals lack the nodes without an answer: dead, silent") {
		t.Error(got)
	}
	r = merge("c", "a", members("a"), map[string]NodeReport{"a": {Ready: true}})
	if got := printed(Screen{}, r); strings.Contains(got, "the totals lack") {
		t.Error(got)
	}
}

func TestFirstCommandsEndWithTheFirstImageOfAnyNode(t *testing.T) {
	own := NodeReport{Ready: true, FirstCommands: []string{"glimpse image list"}}
	for want, other := range map[string]NodeReport{
		"try: glimpse image list": {},
		"last complete upload:":   {Uploads: []history.Transfer{{Kind: history.Upload}}},
		"1 x upload":              {Transfers: []Transfer{NewTransfer("i", "", Upload, Client{})}},
		"clients received 1 B":    {Traffic: Traffic{Clients: 1}},
	} {
		other.Ready = true
		got := printed(Screen{}, merge("c", "a", members("a", "b"), map[string]NodeReport{"a": own, "b": other}))
		if !strings.Contains(got, want) || strings.Contains(got, "try:") != strings.HasPrefix(want, "try:") {
			t.Errorf("want %q: %s", want, got)
		}
	}
}
