// Command releasecheck runs all checks that CI leaves out, one step after the other, and keeps their results on disk.
//
// Each step runs in a new clone of the commit that was HEAD at the start. So a step tests exactly this commit, changes no file of
// the working tree, and the developer can work meanwhile. If a step changes files, such as a fuzzer that has found an input, a
// patch beside its log has these changes.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"
)

const usage = `usage: make release-check [RESULTS=FOLDER] [STEPS="[flags] [STEP...]"]

Without a STEP, the steps run that have not passed. A pass on an older commit counts, if this commit is an ancestor of HEAD
and has the same cmd/glimpse/version.txt. After a repair, name the steps that it affects: they run unless they have passed
on HEAD. "race" names all steps that begin with "race-", and "all" names all steps.
The exit code is 0 only if all steps have passed, also those that are not named.

`

func main() {
	superviseIfAsked()
	c := check{source: ".", steps: allSteps(), out: os.Stdout}
	flag.StringVar(&c.results, "results", "bin/release-check", "the folder for results and logs")
	flag.BoolVar(&c.again, "again", false, "also repeat the named steps that have passed on HEAD")
	flag.BoolVar(&c.list, "list", false, "print the commands that would run, and the table; run nothing")
	flag.DurationVar(&c.within, "within", 0, "start no step after this time, such as 2h")
	flag.DurationVar(&c.limit, "limit", 45*time.Minute, "a step fails after this time")
	flag.Usage = func() {
		fmt.Fprint(os.Stderr, usage)
		flag.PrintDefaults()
	}
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := c.run(ctx, flag.Args())
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "releasecheck:", err)
		if errors.Is(err, errNotPassed) {
			os.Exit(1)
		}
		os.Exit(2)
	}
}
