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
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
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
