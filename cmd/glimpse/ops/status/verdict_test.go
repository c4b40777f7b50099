package status

import (
	"context"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"glimpse/cmd/glimpse/ops/diagnosis"
)

// reportWith returns a report without levels.
func reportWith(ready bool, kinds ...diagnosis.Kind) NodeReport {
	r := NodeReport{Ready: ready}
	for _, kind := range kinds {
		r.Problems = append(r.Problems, diagnosis.Problem{Kind: kind, Cause: string(kind)})
	}
	return r
}

func TestReportTerminalAndMetricHaveOneLevel(t *testing.T) {
	with := func(kinds ...diagnosis.Kind) NodeReport { return reportWith(true, kinds...) }
	well, keystone := with(), with(diagnosis.KeystoneUnavailable)
	cutOff := reportWith(false, diagnosis.RegistryUnavailable)
	disabled := reportWith(false, diagnosis.OutOfService, diagnosis.StoreUnavailable)
	missing := func(r NodeReport) NodeReport {
		r.Failed = []FailedNode{{ID: "x", State: Failed}}
		return r
	}
	later := func(level diagnosis.Level) NodeReport {
		r := with("of_later_version")
		r.Problems[0].Level = level
		return r
	}
	outside := with(diagnosis.NotInGossip)
	outside.Problems[0].Nodes = []string{"x"}
	const oneDown = "1 of 2 nodes does not work"
	for name, c := range map[string]struct {
		a, b  NodeReport
		place func(b *Member)
		want  string
	}{
		"healthy":      {well, well, nil, "OK  All 2 nodes work"},
		"trial":        {with(diagnosis.Trial), well, nil, "OK  All 2 nodes work"},
		"drain":        {well, disabled, func(b *Member) { b.State = "draining" }, "OK  All 2 nodes work"},
		"crashes":      {well, with(diagnosis.NodeCrashes), nil, "!   All 2 nodes work, but crashes repeat"},
		"outside":      {outside, outside, nil, "!   All 2 nodes work, but another node has not joined"},
		"no Keystone":  {keystone, keystone, nil, "BAD 2 of 2 nodes can't check new tokens"},
		"worst wins":   {with(diagnosis.NodeCrashes), keystone, nil, "BAD 1 of 2 nodes can't check new tokens"},
		"dead node":    {missing(well), missing(well), nil, "!   1 of 3 nodes does not work"},
		"one cut off":  {well, cutOff, nil, "BAD " + oneDown},
		"only a host":  {disabled, well, func(b *Member) { b.Role = "client" }, "BAD " + oneDown},
		"one disabled": {well, disabled, nil, "!   " + oneDown},
		"all disabled": {disabled, disabled, nil, "BAD 2 of 2 nodes don't work"},
		"two faults":   {keystone, disabled, nil, "BAD " + oneDown + ", and 1 of 2 nodes can't check new tokens"},
		"later kind":   {well, later(diagnosis.Failing), nil, "BAD All 2 nodes work, but there is a problem"},
		"later level":  {well, later("unknown"), nil, "!   All 2 nodes work, but there is a problem"},
	} {
		synctest.Test(t, func(t *testing.T) {
			all, reports := members("a", "b"), map[string]NodeReport{"a": c.a, "b": c.b}
			if c.place != nil {
				c.place(&all[1])
			}
			metric := diagnosis.OK
			for self, own := range reports {
				asked := false
				node := NewCollector(Config{
					Self: self, Warnings: &Warnings{}, Members: func() []Member { return all },
					Local: func() NodeReport { return own },
					Fetch: func(_ context.Context, id string) (NodeReport, error) {
						asked = true
						return reports[id], nil
					},
				})
				if metric = diagnosis.Worse(metric, node.Level(t.Context())); asked && own.Ready {
					t.Errorf("%s: a ready node has asked another node for its metric", name)
				}
				r := node.Report(t.Context())
				if got := (Screen{}).Format(r)[1]; got != c.want || levelMarks[r.Level]+r.Summary != c.want {
					t.Errorf("%s: node %s has the level %s, and prints %q", name, self, r.Level, got)
				}
				node.Close()
			}
			if !strings.HasPrefix(c.want, levelMarks[metric]) {
				t.Errorf("%s: the metric is %s", name, metric)
			}
		})
	}
}

func TestManyMildProblemsHideNoFailure(t *testing.T) {
	var mild []diagnosis.Kind
	for i := range maxProblems {
		mild = append(mild, diagnosis.Kind(strconv.Itoa(i)))
	}
	reports := map[string]NodeReport{"a": reportWith(true, mild...), "b": reportWith(true, diagnosis.StoreFull)}
	r := merge("c", "a", members("a", "b"), reports)
	if r.Level != diagnosis.Failing || len(r.Problems) != maxProblems || r.Problems[0].Kind != diagnosis.StoreFull {
		t.Errorf("%s: %+v", r.Level, r.Problems)
	}
}

func TestTerminalJudgesReportWithoutLevel(t *testing.T) {
	r := Report{Works: true, Problems: []Problem{{Kind: diagnosis.KeystoneUnavailable}}}
	if got := (Screen{}).Format(r)[1]; got != "BAD" {
		t.Errorf("%q", got)
	}
}

func TestDrainIsWellOnlyWhileAnotherNodeServes(t *testing.T) {
	stopping := reportWith(false, diagnosis.OutOfService)
	for _, c := range []struct {
		state, role string // of the other node; "": there is none
		ready       bool
		want        string
	}{
		{"", "", false, "BAD The node does not work"},
		{draining, "member", false, "BAD 2 of 2 nodes don't work"},
		{"ready", "client", true, "BAD 1 of 2 nodes does not work"},
		{"ready", "member", false, "BAD 2 of 2 nodes don't work"},
		{"warming", "member", false, "BAD 1 of 2 nodes does not work"},
		{"warming", "member", true, "OK  All 2 nodes work"},
		{"ready", "member", true, "OK  All 2 nodes work"},
	} {
		all, reports := []Member{{ID: "a", State: draining}}, map[string]NodeReport{"a": stopping}
		if c.state != "" {
			all, reports["b"] = append(all, Member{ID: "b", State: c.state, Role: c.role}), reportWith(c.ready)
		}
		r := merge("c", "a", all, reports)
		isWell := strings.HasPrefix(c.want, "OK")
		if got := (Screen{}).Format(r)[1]; got != c.want || r.Works != isWell || (len(r.Problems) == 0) != isWell {
			t.Errorf("%+v: %q, %+v", c, got, r.Problems)
		}
	}
}
