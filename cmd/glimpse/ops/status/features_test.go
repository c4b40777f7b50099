package status

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/proxy/reports/tally"
)

func directReport(used int64, skipped ...tally.Skipped) NodeReport {
	counts := tally.Counts{Used: used, Skipped: skipped}
	return NodeReport{Features: &Features{Direct: &Periods{counts, counts}}}
}

func skipped(r tally.Reason, count int64, address string) tally.Skipped {
	return tally.Skipped{Reason: r, Count: count, Address: address}
}

func TestShareAndReasonsAreThoseOfAllNodes(t *testing.T) {
	firewall := tally.Reason{Name: "firewall", Remedy: "open the port"}
	r := merge("c", "a", members("a", "b", "c"), map[string]NodeReport{
		"a": directReport(0, skipped(sampleMistake, 4, "a1"), skipped(firewall, 2, "a2"), skipped(sampleExpected, 50, "a3")),
		"b": directReport(1, skipped(firewall, 3, "b1")),
		"c": directReport(2),
	})
	want := &Usage{Period: 3600, Used: 3, Skipped: 9, Share: 0.25, Reasons: []SkipReason{
		{skipped(firewall, 5, "b1"), "b"}, {skipped(sampleMistake, 4, "a1"), "a"}, {skipped(sampleExpected, 50, "a3"), "a"},
	}}
	if !reflect.DeepEqual(r.DirectUsage, want) || r.CompressionUsage != nil {
		t.Errorf("got %+v and %+v, want %+v and nil", r.DirectUsage, r.CompressionUsage, want)
	}
}

func TestCountsAndTextsOfOtherNodesAreBounded(t *testing.T) {
	long := strings.Repeat("x", 5000)
	reports := map[string]NodeReport{"a": directReport(-5, skipped(sampleMistake, -1, ""))}
	for _, id := range []string{"b", "c"} {
		var many []tally.Skipped
		for i := range 100 {
			many = append(many, skipped(tally.Reason{Name: fmt.Sprint(id, i, long), Remedy: long}, math.MaxInt64, long))
		}
		reports[id] = directReport(math.MaxInt64, many...)
	}
	u := merge("c", "a", members("a", "b", "c"), reports).DirectUsage
	b, err := json.Marshal(u)
	testkit.Must(t, err)
	if len(b) > 48<<10 || u.Used <= 0 || u.Skipped <= 0 || u.Share <= 0 || u.Share >= 1 {
		t.Errorf("%d bytes, %d used, %d skipped, share %g", len(b), u.Used, u.Skipped, u.Share)
	}
}

func TestRepairedMistakeLeavesTheReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		counts := tally.New(sampleMistake)
		c := newTestCollector(nil)
		defer c.Close()
		c.config.Traffic = func() Traffic { return Traffic{} }
		c.direct.source = func() (tally.Counts, bool) { return counts.Counts(), true }
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go c.Run(ctx)
		expectAfter := func(wait, period time.Duration, used, skipped int64) {
			t.Helper()
			time.Sleep(wait)
			u := c.Report(ctx).DirectUsage
			if u.Period != int64(period.Seconds()) || u.Used != used || u.Skipped != skipped || len(u.Reasons) != int(skipped) {
				t.Errorf("got %+v, want %d used and %d skipped in %v", u, used, skipped, period)
			}
		}
		counts.Skip(sampleMistake, "")
		expectAfter(59*time.Minute, time.Hour, 0, 1)
		expectAfter(12*time.Minute, 24*time.Hour, 0, 1)
		counts.Use()
		expectAfter(0, time.Hour, 1, 0)
		expectAfter(23*time.Hour, 24*time.Hour, 1, 0)
		expectAfter(48*time.Hour, 24*time.Hour, 0, 0)
		if n := len(c.direct.earlier); n > 145 {
			t.Errorf("%d counts are kept", n)
		}
	})
}

func TestTerminalShowsWholeRemedyOrNone(t *testing.T) {
	show := func(s Screen, node NodeReport) string {
		r := merge("", "a", members("a"), map[string]NodeReport{"a": node})
		return strings.Join(strings.Fields(strings.Join(s.Format(r), " ")), " ")
	}
	mistake, other := skipped(sampleMistake, 1, "10.0.0.5"), skipped(sampleExpected, 9, "192.0.2.1")
	const head = "Direct downloads 75 % 3 of 4 in the last hour ! 1 x unknown_scheme (a saw 10.0.0.5): "
	for _, c := range []struct {
		screen Screen
		node   NodeReport
		want   string
	}{
		{Screen{}, directReport(3, other, mistake), head + sampleMistake.Remedy + " NODES"},
		{Screen{Width: 80, Height: 24}, directReport(3, other, mistake), head + sampleMistake.Remedy + " NODES"},
		{Screen{Width: 80, Height: 18}, directReport(3, other, mistake), head + "glimpse top --once shows the remedy NODES"},
		{Screen{}, directReport(3, other), "Direct downloads 100 % 3 of 3 in the last hour NODES"},
		{Screen{}, directReport(0, other), "no suitable download in the last 24 hours 9 x other_network (a saw 192.0.2.1): No entry"},
		{Screen{}, NodeReport{Features: &Features{}}, "Image stores send 0 B/s NODES"},
	} {
		if got := show(c.screen, c.node); !strings.Contains(got, c.want) {
			t.Errorf("%+v: %q is missing in %q", c.screen, c.want, got)
		}
	}
}

// The browser sees only those parts of the page for which the sample has data. So each new field needs a value there.
func TestSampleFillsEveryFieldOfTheReport(t *testing.T) {
	var r Report
	synctest.Test(t, func(t *testing.T) { r = sampleCluster(t, &sample{}).Report(t.Context()) })
	filled := map[string]bool{}
	var visit func(v reflect.Value)
	visit = func(v reflect.Value) {
		switch v = reflect.Indirect(v); {
		case v.Kind() == reflect.Slice:
			for i := range v.Len() {
				visit(v.Index(i))
			}
		case v.Kind() == reflect.Struct && v.Type() != reflect.TypeFor[time.Time]():
			for i := range v.NumField() {
				if v.Type().Field(i).Tag.Get("json") == "-" {
					continue
				}
				name, f := v.Type().Name()+"."+v.Type().Field(i).Name, v.Field(i)
				filled[name] = filled[name] || !f.IsZero() && (f.Kind() != reflect.Slice || f.Len() > 0)
				visit(f)
			}
		}
	}
	visit(reflect.ValueOf(r))
	delete(filled, "Node.lacksSuccessor")
	delete(filled, "Report.FirstCommands") // only of nodes without transfers
	maps.DeleteFunc(filled, func(name string, ok bool) bool { return ok || name == "Report.Works" })
	if len(filled) > 0 {
		t.Errorf("sampleCluster has no values for %v", slices.Sorted(maps.Keys(filled)))
	}
}
