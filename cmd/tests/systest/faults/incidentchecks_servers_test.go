//go:build servers

package faults

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

func (c *incidentCloud) check() {
	defer c.logTools()
	c.expectLevel("ok", "")
	c.cause(c)
	c.expectLines(c.lines) // first, because the lines show that the nodes have judged the requests
	c.expectLevel(c.level, c.headline)
	c.expectAlerts()
	c.expectAdvice()
	if c.repair != nil {
		c.repair()
		c.expectLines(c.linesAfterRepair)
		c.expectLevel("ok", "")
	}
}

// waitFor repeats a check until it passes. The checks start processes, so the pauses are long.
func (c *incidentCloud) waitFor(check func() error) {
	c.t.Helper()
	for start := time.Now(); ; time.Sleep(time.Second) {
		err := check()
		if err == nil {
			return
		}
		if time.Since(start) > faulttest.SickPatience {
			c.t.Fatalf("not within %s: %v", faulttest.SickPatience, err)
		}
	}
}

var cellBorder = regexp.MustCompile(` *[│|] *`)

// run runs a command of an operator. An exit code other than 0 is an error.
func (c *incidentCloud) run(command string) (string, error) {
	out, ok := nodetest.RunOnNode(c.t, c.nodes[0], c.expand(command))
	if !ok {
		return out, fmt.Errorf("glimpse %s fails: %s", command, out)
	}
	return out, nil
}

func (c *incidentCloud) expand(text string) string {
	return os.Expand(text, func(name string) string {
		if c.values[name] == "" {
			c.t.Fatalf("the cause has not set $%s", name)
		}
		return c.values[name]
	})
}

func (c *incidentCloud) expectLines(lines commandLines) {
	c.t.Helper()
	for command, patterns := range lines {
		c.waitFor(func() error {
			out, err := c.run(command)
			// A pattern can then demand the first wait in its cell, which is the longest one.
			out = cellBorder.ReplaceAllString(strings.ReplaceAll(out, ", ", "; "), ", ")
			for _, pattern := range patterns {
				text, isForbidden := strings.CutPrefix(c.expand(pattern), "!")
				if regexp.MustCompile(text).MatchString(out) == isForbidden {
					return errors.Join(err, fmt.Errorf("glimpse %s: want %q in:\n%s", command, pattern, out))
				}
			}
			return err
		})
	}
}

func (c *incidentCloud) readJSON(address, path string, into any) {
	c.t.Helper()
	code, text := nodetest.On(c.t, address).Text("GET", path, "")
	if err := json.Unmarshal([]byte(text), into); err != nil || code != 200 {
		c.t.Fatalf("%s: %d %s: %v", path, code, text, err)
	}
}

// expectLevel waits until the page of each node, glimpse top and the metric agree.
func (c *incidentCloud) expectLevel(level, headline string) {
	c.t.Helper()
	number := slices.Index([]string{"ok", "attention", "failing"}, level)
	c.waitForRules()
	c.waitFor(func() error {
		var page struct {
			Level, Summary string
			Problems       []struct{ Kind, Text string }
		}
		for _, n := range c.nodes {
			if !n.IsRunning() {
				continue
			}
			c.readJSON(n.Ops, "/status.json", &page)
			if page.Level != level || !strings.Contains(page.Summary, headline) {
				return fmt.Errorf("the page has %+v, want %s and %q", page, level, headline)
			}
		}
		if len(c.query(fmt.Sprint("max(glimpse_status_level) == ", number))) == 0 {
			return fmt.Errorf("glimpse_status_level is not %d", number)
		}
		out, err := c.run("top")
		if want := []string{"OK  ", "!   ", "BAD "}[number] + page.Summary; !strings.Contains(out, want) {
			return fmt.Errorf("glimpse top: want %q in:\n%s", want, out)
		}
		return err
	})
}

// startPrometheus loads the shipped rules without their waiting times. A further rule runs last, and records the time
// of the metrics that the alerts have seen.
func (c *incidentCloud) startPrometheus() {
	rules, err := os.ReadFile("../../../packages/monitoring/glimpse-alerts.yaml")
	testkit.Must(c.t, err)
	rules = regexp.MustCompile(`(?m)^ +for: \w+\n`).ReplaceAll(rules, nil)
	rules = append(rules, "      - {record: scraped_at, expr: min(timestamp(glimpse_status_level))}\n"...)
	c.prometheus = testenv.Prometheus(c.t, []string{testkit.TempFile(c.t, rules)}, c.nodes...)
}

// waitForRules waits until the rules have seen the present state.
func (c *incidentCloud) waitForRules() {
	isFresh := fmt.Sprint("scraped_at * 1000 > ", time.Now().UnixMilli())
	testkit.WaitUntil(c.t, "Prometheus evaluates new metrics", func() bool { return len(c.query(isFresh)) > 0 })
}

// query returns the label alertname of each series in the result.
func (c *incidentCloud) query(expression string) (names []string) {
	var answer struct {
		Data struct {
			Result []struct{ Metric struct{ Alertname string } }
		}
	}
	c.readJSON(c.prometheus, "/api/v1/query?query="+url.QueryEscape(expression), &answer)
	for _, series := range answer.Data.Result {
		names = append(names, series.Metric.Alertname)
	}
	return names
}

// Without its waiting time, GlimpseSlowDownloads fires for one slow download, also on a busy machine.
var falseAlarms = map[string]string{
	"ok":        `ALERTS{alertname!="GlimpseSlowDownloads"}`,
	"attention": `ALERTS{severity="critical"}`,
	"failing":   `ALERTS{alertname=~"GlimpseDown|GlimpseNodeCrashes|GlimpseCacheTooSmall"}`,
}

func (c *incidentCloud) expectAlerts() {
	c.waitFor(func() error {
		firing := c.query(`ALERTS{alertstate="firing"}`)
		for _, name := range c.alerts {
			if !slices.Contains(firing, name) {
				return fmt.Errorf("the alerts %v fire, want %s", firing, name)
			}
		}
		if wrong := c.query(falseAlarms[c.level]); len(wrong) > 0 {
			return fmt.Errorf("false alarms: %v", wrong)
		}
		return nil
	})
	// The wait above would also outlast a false alarm.
	if c.level != "failing" && len(c.query(`max_over_time(glimpse_problems{kind="transfers_fail"}[1h]) > 0`)) > 0 {
		c.t.Error("a node has reported that transfers keep failing")
	}
}

func (c *incidentCloud) expectAdvice() {
	c.waitFor(func() error {
		var week struct{ Advice []struct{ Cause string } }
		c.readJSON(c.nodes[0].Ops, "/week.json", &week)
		causes := ""
		for _, a := range week.Advice {
			causes += a.Cause
		}
		if causes != c.advice {
			return fmt.Errorf("the page advises more nodes because of %v, want %q", week.Advice, c.advice)
		}
		return nil
	})
}

// logTools shows what an operator would see after a failed row.
func (c *incidentCloud) logTools() {
	if c.t.Failed() {
		for _, command := range []string{"top", "transfers"} {
			out, _ := c.run(command)
			c.t.Logf("glimpse %s:\n%s", command, out)
		}
	}
}
