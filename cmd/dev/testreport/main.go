// Command testreport runs a suite of tests and prints its progress. The report has a
// line for each package, the output of failed tests, the slowest tests and the skipped
// tests. The run fails if it differs from the list of the suite's tests in the
// source. Under CI=true a skipped test is a failure, too.
//
// No limit depends on the speed of the machine as a whole. Go's own limit for a
// package is off, because a package with many tests reaches it on a busy machine.
// Instead, a package fails if it neither starts nor finishes a test for the time of
// GLIMPSE_TEST_LIMIT (default 15m).
package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

const (
	defaultLimit     = "15m"
	progressInterval = 10 * time.Second
)

func main() {
	suite := flag.String("suite", all, "quick: the tests that need only Go; servers: those that the tags add; "+
		"long: those that the tag long adds or GLIMPSE_LONG changes; all: all with these tags")
	tags := flag.String("tags", "", "build tags, separated by commas")
	race := flag.Bool("race", false, "use the race detector")
	inner := flag.Bool("exec", false, "run the test binary in the arguments; go test uses this form")
	list := flag.Bool("list", false, "print the names of the tests and run none")
	verbose := flag.Bool("v", false, "print the output of all tests")
	testArgs := flag.String("args", "", "flags for the tests, separated by spaces")
	var f filter
	f.addFlags(flag.CommandLine)
	flag.Parse()
	if *inner {
		exit(execTests(*suite, strings.Split(*tags, ","), flag.Args(), f))
	}
	if !slices.Contains([]string{quick, servers, long, all}, *suite) {
		exit(fmt.Errorf("unknown suite %q: use quick, servers, long or all", *suite))
	}
	limit, err := time.ParseDuration(cmp.Or(os.Getenv("GLIMPSE_TEST_LIMIT"), defaultLimit))
	if err != nil || limit <= 0 {
		exit(errors.New("GLIMPSE_TEST_LIMIT is not a positive duration such as 15m"))
	}
	_ = os.Unsetenv("GLIMPSE_TEST_LIMIT") // nodes refuse unknown variables that begin with GLIMPSE_
	planTags := strings.Split(*tags, ",")
	if *race {
		planTags = append(planTags, "race") // the go command sets this tag, and some tests exclude it
	}
	packages, tests, err := plan(*suite, planTags, flag.Args(), f)
	if err != nil {
		exit(err)
	}
	if *list {
		fmt.Fprintln(os.Stdout, strings.Join(tests, "\n"))
		return
	}
	self, err := os.Executable()
	if err != nil {
		exit(err)
	}
	// Go's cache of results does not notice changes in the programs that tests start. make check runs go vet.
	// One package more than processors, because many tests wait for timers and servers.
	args := []string{
		"test", "-json", "-timeout=0", "-count=1", "-vet=off", "-tags=" + *tags, fmt.Sprint("-race=", *race),
		fmt.Sprint("-p=", runtime.GOMAXPROCS(0)+1),
		fmt.Sprintf(`-exec="%s" -exec -suite=%s -tags=%s %s`, self, *suite, strings.Join(planTags, ","), f),
	}
	if *race {
		args = append(args, raceBuildFlags...)
		if err := keepShadowMemory(); err != nil {
			exit(err)
		}
	}
	args = slices.Concat(args, packages, strings.Fields(*testArgs))
	fmt.Fprintf(os.Stdout, "building and running %d tests in %d packages; the first build takes some minutes\n", len(tests), len(packages))
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	r := newReport(os.Stdout, time.Now())
	r.planned, r.verbose = tests, *verbose
	os.Exit(r.run(ctx, args, limit, os.Getenv("CI") == "true"))
}

func exit(err error) {
	fmt.Fprintln(os.Stderr, "testreport:", err)
	os.Exit(2)
}

// run runs the go command and returns the exit code. It ends all processes with ctx, or if a package exceeds the limit.
func (r *report) run(ctx context.Context, args []string, limit time.Duration, ci bool) int {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Stderr = os.Stderr
	// Signals must reach the tests and the servers that they started, but not this process.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	signalGroup := func(s syscall.Signal) error {
		err := syscall.Kill(-cmd.Process.Pid, s)
		if errors.Is(err, syscall.ESRCH) {
			return os.ErrProcessDone
		}
		return err
	}
	cmd.Cancel = func() error { return signalGroup(syscall.SIGTERM) }
	cmd.WaitDelay = 10 * time.Second
	pipe, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "testreport:", err)
		return 1
	}
	events := make(chan event)
	go readEvents(pipe, events)
	tick := time.NewTicker(progressInterval)
	defer tick.Stop()
	for open := true; open; {
		select {
		case e, ok := <-events:
			if open = ok; ok {
				r.add(e, time.Now())
			}
		case now := <-tick.C:
			if name := r.findStuckPackage(now, limit); name != "" {
				fmt.Fprintf(r.out, "FAIL: %s made no progress for %s; the stacks of all running tests follow\n", name, limit)
				r.stuck = true
				tick.Stop()
				_ = signalGroup(syscall.SIGQUIT) // Go programs print their stacks and exit
				continue
			}
			r.printProgress(now)
		}
	}
	return r.close(ci, cmd.Wait())
}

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

func testName(e event) string { return strings.TrimPrefix(e.Package, "glimpse/") + "." + e.Test }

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
	if len(missing) > 0 {
		fmt.Fprintln(r.out, "FAIL: did not run:", strings.Join(missing, ", "))
	}
	return matches && len(missing) == 0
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
