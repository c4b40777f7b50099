//go:build servers

package status

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testenv/browser"
	"glimpse/cmd/glimpse/ops/activity"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/proxy/reports/history"
	"glimpse/proxy/reports/tally"
)

// openPage shows the reports of a collector. After the test, the console must be empty.
func openPage(t *testing.T, c *Collector) *browser.Page {
	if c.config.Week == nil {
		c.config.Week = func(context.Context) activity.Week {
			return activity.Week{Step: 900, Periods: []activity.Period{}, Busiest: []activity.Period{}, Coverage: sampleWeek().Coverage}
		}
	}
	mux := http.NewServeMux()
	c.Register(mux)
	s := httptest.NewServer(mux)
	t.Cleanup(s.Close)
	p := browser.Open(t, s.URL, 1280)
	t.Cleanup(func() {
		if m := p.Messages(); len(m) > 0 {
			t.Errorf("messages in the console: %q", m)
		}
	})
	return p
}

func sampleWeek() activity.Week {
	w := activity.Week{Now: time.Now(), Step: 900}
	w.Nodes, w.Missing = []activity.KnownNode{{Name: "n1", Since: w.Now.AddDate(0, 0, -6)}}, []activity.MissingNode{{Name: "n7", Reason: "it does not run"}}
	for hour := 140; hour > 0; hour-- {
		w.Periods = append(w.Periods, activity.Period{Start: w.Now.Add(-time.Duration(hour) * time.Hour), Sent: int64(hour%12) << 30, Fetched: 1 << 28})
	}
	storm := &w.Periods[100]
	storm.Sent, storm.Fetched, storm.Failures, storm.Longest, storm.Limit, storm.LimitShare = 900<<30, 200<<30, 2, 420, "network", 0.8
	w.Busiest = []activity.Period{*storm}
	w.Advice = []activity.Advice{{Cause: "links", Text: "The links were full.", Periods: 1, Last: storm.Start}}
	return w
}

// scriptValue matches what JavaScript prints for a missing field, a division by 0, or a value of the wrong type.
var scriptValue = regexp.MustCompile(`.{0,60}(\[object |\b(undefined|NaN|null|Infinity|Invalid Date|true|false)\b).{0,60}`)

// checkValues looks at all texts and attributes of the page.
func checkValues(t *testing.T, p *browser.Page) {
	t.Helper()
	for _, found := range scriptValue.FindAllString(strings.ReplaceAll(p.HTML(), `aria-hidden="true"`, ""), -1) {
		t.Errorf("the page contains %q", found)
	}
}

func TestPageShowsLargeClusterOnAllScreens(t *testing.T) {
	var shown sample
	shown.uploaded.Store(9 << 30)
	c := sampleCluster(t, &shown)
	c.config.Week = func(context.Context) activity.Week { return sampleWeek() }
	p := openPage(t, c)
	p.WaitForText("summary", "3 of 46 nodes don't work")
	p.WaitForText("transfers", "45 % of 20 GiB")
	for id, texts := range map[string][]string{
		"week":     {"Clients received 1.6 TiB", "2 transfers failed", "Node n7 is missing, because it does not run"},
		"busiest":  {"900 GiB, longest transfer 7 min, 2 failed", "80 % of the waits were for the network to the clients"},
		"advice":   {"The links were full. Measured in 1 quarter hour"},
		"stores":   {"3.0 TiB of 10 TiB free", "space unknown"},
		"failures": {"<b>damaged</b>", "<i>debian</i>", "10.1.4.17 · user Anna · project <i>web</i> · on ctl1"},
		"uploads":  {"import <u>alma</u>", "3.0 GiB in 1 min"},
		"address":  {"https://image.example.org:9292"},
		"coverage": {"The totals lack ctl6, compute07, which do not answer"},
		"problems": {"glimpse cluster forget ctl6"},
		"transfers": {
			"10.1.4.17 · user anna · project web · on ctl2", "190 MiB/s, about 1 min left", "2.1 GiB/s together",
			"50 % of 2.0 GiB, no data for 40 s", "25 % of 2.0 GiB, 20 KiB/s", "and 116 more",
		},
		"copies":      {"no copy is missing", "3 copies missing, 6.0 GiB", "2 images: being copied", "⚠ 1 image: Image exceeds"},
		"direct":      {"93 %", "385 of 412 downloads in the last hour", sampleMistake.Remedy, "the address 10.1.4.17", "2.1 TiB went past"},
		"compression": {"75 %", "in the last 24 hours", sampleCoding.Remedy, "396 GiB stayed off the network"},
	} {
		for _, text := range texts {
			p.WaitForText(id, text)
		}
	}
	checkValues(t, p)
	p.Capture("desktop", 1280, "light")
	p.Capture("desktop-dark", 1280, "dark")
	p.Capture("tablet", 800, "light")
	p.Capture("phone", 375, "light")
	p.WaitFor(`!document.getElementById("transfers").textContent.includes("260 GiB")`) // the sum of all downloads
	shown.hostile.Store(true)
	p.WaitForText("transfers", "user <img src=x onerror=alert(3)>")
	p.WaitForText("transfers", "<script>alert(1)</script>")
	p.WaitForText("direct", "<img src=x onerror=alert(2)>")
	for _, width := range []int64{320, 375, 600, 800, 1000} {
		if n := p.Resize(width); n > 0 {
			t.Errorf("the page is %d pixels wider than a screen of %d pixels", n, width)
		}
	}
	shown.uploaded.Store(15 << 30)
	p.WaitForText("transfers", "75 % of 20 GiB") // the page updates itself
	p.Click("#nodes button")
	p.WaitForText("nodes", "compute40")
	checkValues(t, p)
}

func TestPageShowsFeaturesOnlyWhereTheyAreUsed(t *testing.T) {
	var step atomic.Int64
	c := newTestCollector(nil)
	defer c.Close()
	c.config.Cluster = ""
	c.config.Local = func() NodeReport {
		r := NodeReport{Ready: true, Version: fmt.Sprint("step ", step.Load())}
		if step.Load() == 1 {
			r.Traffic.Compression = 5 << 20
		}
		return r
	}
	c.direct.source = func() (tally.Counts, bool) {
		return tally.Counts{Skipped: []tally.Skipped{{Reason: sampleExpected, Count: step.Load() - 2}}}, step.Load() >= 2
	}
	p := openPage(t, c)
	for i, want := range []string{
		"",
		"CompressionSince the start, 5.0 MiB stayed off the network.",
		"Direct downloads–No suitable download in the last 24 hours.",
		"Direct downloads–No suitable download in the last 24 hours.Most frequent reason, for 1 download: other_network" +
			sampleExpected.Remedy + ".",
	} {
		step.Store(int64(i))
		p.WaitForText("nodes", fmt.Sprint("step ", i))
		p.WaitFor(fmt.Sprintf(`document.getElementById("features").textContent === %q`, want))
		checkValues(t, p)
	}
}

func TestFirstScreenShowsLevelBeforeSavings(t *testing.T) {
	var problems atomic.Pointer[[]diagnosis.Problem]
	problems.Store(new([]diagnosis.Problem))
	c := newTestCollector(nil)
	defer c.Close()
	c.config.Local = func() NodeReport {
		r := NodeReport{Ready: true, Problems: *problems.Load(), Stores: []Store{{ID: "main"}}}
		r.Reasons = diagnosis.Texts(r.Problems)
		r.Events = []history.Event{{Time: time.Now(), Kind: history.Crashed, Text: "<b>killed"}}
		return r
	}
	p := openPage(t, c)
	p.WaitForText("level", "All is well")
	p.WaitForText("events", "<b>killed")
	for kind, level := range map[diagnosis.Kind]string{
		diagnosis.CacheTooSmall: "Needs attention", diagnosis.KeystoneUnavailable: "Users fail",
	} {
		problems.Store(&[]diagnosis.Problem{{Kind: kind, Cause: "a cause"}})
		p.WaitForText("level", level)
		p.WaitForText("nodes", "has a problem")
		checkValues(t, p)
	}
	for _, width := range []int64{1280, 375} {
		p.Resize(width)
		p.WaitFor(`["problems", "nodes", "stores", "failures", "events"].every(id =>
			document.getElementById(id).offsetTop < Math.min(800, document.getElementById("savings").offsetTop))`)
	}
}
