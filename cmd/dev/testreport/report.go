package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"
)

// readEvents sends the events that go test prints, and closes the channel at the end.
func readEvents(in io.Reader, events chan<- event) {
	defer close(events)
	s := bufio.NewScanner(in)
	s.Buffer(make([]byte, 1<<20), 64<<20)
	for s.Scan() {
		var e event
		if json.Unmarshal(s.Bytes(), &e) != nil {
			e = event{Action: "build-output", Output: s.Text() + "\n"} // text of the build itself
		}
		events <- e
	}
}

type event struct {
	Action  string
	Package string
	Test    string
	Elapsed float64
	Output  string
}

type testTime struct {
	name    string
	seconds float64
}

// report collects events and prints them for readers. It is used by one goroutine.
type report struct {
	out            io.Writer
	verbose        bool
	start          time.Time
	planned        []string             // the tests that must run
	output         map[string][]string  // of running tests and packages
	running        map[string]time.Time // start of each running top-level test
	waiting        map[string]bool      // tests that wait until another parallel test has ended
	progress       map[string]time.Time // latest start or end of a test in each running package
	passed, failed int
	skipped        []string
	slow           []testTime
	buildFailed    bool
	stuck          bool
	outOfTime      bool // no further batch of tests starts
	failedPackage  map[string]bool
}

func newReport(out io.Writer, now time.Time) *report {
	return &report{
		out: out, start: now, output: map[string][]string{}, failedPackage: map[string]bool{},
		running: map[string]time.Time{}, waiting: map[string]bool{}, progress: map[string]time.Time{},
	}
}

func (r *report) add(e event, now time.Time) {
	key := e.Package + " " + e.Test
	if e.Action != "output" && e.Package != "" {
		r.progress[e.Package] = now
	}
	switch e.Action {
	case "run", "cont":
		if isTopLevel(e.Test) {
			r.running[testName(e)] = now
			delete(r.waiting, testName(e))
		}
	case "pause":
		if isTopLevel(e.Test) {
			delete(r.running, testName(e))
			r.waiting[testName(e)] = true
		}
	case "output":
		if r.verbose {
			fmt.Fprint(r.out, e.Output)
			return
		}
		r.output[key] = append(r.output[key], e.Output)
	case "build-output":
		fmt.Fprint(r.out, e.Output)
	case "build-fail":
		r.buildFailed = true
	case "pass", "fail", "skip":
		if e.Test == "" {
			r.endPackage(e)
			return
		}
		r.endTest(e)
		delete(r.output, key)
	}
}

func isTopLevel(test string) bool { return !strings.Contains(test, "/") }

func testName(e event) string { return strings.TrimPrefix(e.Package, module) + "." + e.Test }

// endTest counts a test. Subtests do not count, but they are printed if they fail, and listed if they are skipped.
func (r *report) endTest(e event) {
	name, top := testName(e), isTopLevel(e.Test)
	delete(r.running, name)
	delete(r.waiting, name)
	switch e.Action {
	case "skip":
		r.skipped = append(r.skipped, name)
	case "fail":
		fmt.Fprintf(r.out, "--- FAIL: %s (%.2f s)\n%s", name, e.Elapsed, strings.Join(r.output[e.Package+" "+e.Test], ""))
		if top {
			r.failed++
		}
	case "pass":
		if top {
			r.passed++
		}
	}
	if top {
		r.slow = append(r.slow, testTime{name, e.Elapsed})
	}
}

// endPackage prints the line of a package. After a failure outside a test, it prints all output of unfinished tests.
func (r *report) endPackage(e event) {
	delete(r.progress, e.Package)
	prefix := testName(event{Package: e.Package})
	maps.DeleteFunc(r.running, func(name string, _ time.Time) bool { return strings.HasPrefix(name, prefix) })
	maps.DeleteFunc(r.waiting, func(name string, _ bool) bool { return strings.HasPrefix(name, prefix) })
	switch e.Action {
	case "pass":
		if r.outOfTime && !slices.ContainsFunc(r.slow, func(t testTime) bool { return strings.HasPrefix(t.name, prefix) }) {
			return // none of its tests has run
		}
		fmt.Fprintf(r.out, "ok  \t%s\t%.1fs\n", e.Package, e.Elapsed)
	case "skip":
		// no test files
	default:
		fmt.Fprintf(r.out, "%sFAIL\t%s\t%.1fs\n", strings.Join(r.output[e.Package+" "], ""), e.Package, e.Elapsed)
		for key, lines := range r.output {
			if strings.HasPrefix(key, e.Package+" ") && key != e.Package+" " {
				fmt.Fprintf(r.out, "--- did not finish: %s\n%s", key, strings.Join(lines, ""))
			}
		}
		r.failedPackage[e.Package] = true
	}
}

// findStuckPackage returns a package in which no test started or ended within the limit, or "".
func (r *report) findStuckPackage(now time.Time, limit time.Duration) string {
	for name, latest := range r.progress {
		if now.Sub(latest) > limit {
			return name
		}
	}
	return ""
}

// printProgress prints the counts and the tests that run, the longest first.
func (r *report) printProgress(now time.Time) {
	var tests []testTime
	for name, start := range r.running {
		tests = append(tests, testTime{name, now.Sub(start).Seconds()})
	}
	sortSlowestFirst(tests)
	var text strings.Builder
	for _, t := range tests[:min(3, len(tests))] {
		fmt.Fprintf(&text, " %s (%.0f s)", t.name, t.seconds)
	}
	if len(tests) == 0 {
		text.WriteString(" the compiler")
	}
	fmt.Fprintf(r.out, "[%s, %d%%] %d passed, %d failed, %d wait for others; running:%s\n",
		now.Sub(r.start).Round(time.Second), 100*len(r.slow)/max(1, len(r.planned)), r.passed, r.failed, len(r.waiting), &text)
}

func sortSlowestFirst(tests []testTime) {
	slices.SortFunc(tests, func(a, b testTime) int {
		return cmp.Or(cmp.Compare(b.seconds, a.seconds), cmp.Compare(a.name, b.name))
	})
}

// matchesPlan reports whether exactly the planned tests have run, and prints the differences.
func (r *report) matchesPlan() bool {
	missing, matches := slices.Clone(r.planned), true
	for _, t := range r.slow {
		if i := slices.Index(missing, t.name); i >= 0 {
			missing = slices.Delete(missing, i, i+1)
		} else {
			fmt.Fprintln(r.out, "FAIL: not part of the suite:", t.name)
			matches = false
		}
	}
	if len(missing) > 0 && r.outOfTime {
		r.printLeftOut(missing)
		return matches
	}
	if len(missing) > 0 {
		fmt.Fprintln(r.out, "FAIL: did not run:", strings.Join(missing, ", "))
	}
	return matches && len(missing) == 0
}

// printLeftOut prints the number of these tests in each package.
func (r *report) printLeftOut(tests []string) {
	counts := map[string]int{}
	for _, name := range tests {
		folder, _, _ := strings.Cut(name, ".")
		counts[folder]++
	}
	fmt.Fprint(r.out, "left out by the time limit:")
	for _, folder := range slices.Sorted(maps.Keys(counts)) {
		fmt.Fprintf(r.out, " %s (%d)", folder, counts[folder])
	}
	fmt.Fprintln(r.out)
}

func (r *report) close(ci bool, waitErr error) int {
	sortSlowestFirst(r.slow)
	fmt.Fprint(r.out, "slowest:")
	for _, s := range r.slow[:min(10, len(r.slow))] {
		fmt.Fprintf(r.out, " %s %.1fs;", s.name, s.seconds)
	}
	fmt.Fprintln(r.out)
	if len(r.skipped) > 0 {
		fmt.Fprintln(r.out, "skipped:", strings.Join(r.skipped, ", "))
	}
	if r.failed == 0 && (r.stuck || r.buildFailed || len(r.failedPackage) > 0) {
		r.failed = max(1, len(r.failedPackage)) // outside a test, or the build failed
	}
	code := 0
	if waitErr != nil || r.failed > 0 {
		code = 1
	}
	if code == 0 && r.planned != nil && !r.matchesPlan() {
		code = 1
	}
	if ci && len(r.skipped) > 0 {
		fmt.Fprintln(r.out, "FAIL: under CI=true no test may be skipped")
		code = 1
	}
	fmt.Fprintf(r.out, "%d passed, %d failed, %d skipped in %s\n", r.passed, r.failed, len(r.skipped), time.Since(r.start).Round(time.Second))
	return code
}
