// Command mutationtest checks that tests notice when important code is missing. A
// directive above a line of code names a test and a small change of that line:
//
//	//mutate:false TestName                the condition of the next if or case is false;
//	                                       also the only value of a return or an assignment
//	//mutate:true TestName                 the same condition is true
//	//mutate:delete TestName               the next statement is not executed
//	//mutate:replace TestName OLD => NEW   the text OLD in the next line becomes NEW
//
// The named test must fail with the change, and pass without it. A test that only hangs is listed apart, and does not fail the run.
// For a test in another package, its folder precedes the name: proxy/images/operations.TestName. The
// name can have subtests, as for go test -run.
//
// One build contains all changes inside functions, and the environment variable MUTATION turns one of them on. So a test
// that starts the product must pass this variable on. A change outside a function needs its own build.
//
// With -changed, the command tries only the files that differ from a commit, beginning with the latest change. So the order is
// fixed for each commit, and a time limit skips the oldest changes, which earlier runs have tried.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"glimpse/cmd/dev/change"
	"glimpse/cmd/dev/part"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	var o options
	flag.DurationVar(&o.within, "within", 0, "end the run after this time; without -changed, the order is random then. 0 runs all")
	flag.BoolVar(&o.changed, "changed", false, "run only the mutations in changed files, the latest change first")
	flag.StringVar(&o.since, "since", "", "with -changed: the commit before the change")
	flag.Var(&o.part, "part", "run only a part of the mutations, such as 2/5")
	flag.DurationVar(&o.patience, "patience", 30*time.Second, "a test hangs if it needs this time, and three times its usual time")
	flag.BoolVar(&o.list, "list", false, "print the mutations and run none")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "usage: mutationtest [flags] [PATTERN...]\nA pattern selects mutations by their text in -list.")
		flag.PrintDefaults()
	}
	flag.Parse()
	if err := run(ctx, os.Stdout, flag.Args(), o); err != nil {
		fmt.Fprintln(os.Stderr, "mutationtest:", err)
		os.Exit(1)
	}
}

type options struct {
	within   time.Duration
	patience time.Duration
	changed  bool
	since    string
	part     part.Part
	list     bool
}

func run(ctx context.Context, out io.Writer, patterns []string, o options) error {
	selected, err := regexp.Compile(strings.Join(patterns, "|")) // matches all without a pattern
	if err != nil {
		return err
	}
	all, err := findMutations(".")
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(all, func(m mutation) bool { return !selected.MatchString(m.String()) })
	chosen, err := o.choose(ctx, slices.Clone(all))
	if err != nil {
		return err
	}
	if len(chosen) == 0 && (len(patterns) > 0 || o.part.Of > 0) {
		return errors.New("no mutation matches the pattern and the part; -list prints all")
	}
	if o.list {
		for _, m := range chosen {
			fmt.Fprintln(out, m)
		}
		return nil
	}
	dir, err := os.MkdirTemp("", "glimpse-mutation-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	// The build also contains the other parts, so all parts find it in Go's cache.
	shared, err := newBuild(dir, all)
	if err != nil {
		return err
	}
	return o.tryAll(ctx, out, &judge{shared: shared, patience: o.patience}, chosen)
}

// choose returns the mutations to run, in their order.
func (o options) choose(ctx context.Context, all []mutation) ([]mutation, error) {
	switch {
	case o.changed:
		base, err := change.Base(ctx, ".")
		if err != nil {
			return nil, err
		}
		files, err := change.Files(ctx, ".", cmp.Or(o.since, base))
		if err != nil {
			return nil, err
		}
		all = inOrderOf(files, all)
	case o.within > 0:
		rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	}
	// Without the number of the line, a mutation stays in its part when the file changes.
	return slices.DeleteFunc(all, func(m mutation) bool { return !o.part.Contains(m.file + " " + m.test) }), nil
}

// inOrderOf returns the mutations of these files.
func inOrderOf(files []string, all []mutation) (some []mutation) {
	for _, file := range files {
		for _, m := range all {
			if m.file == file {
				some = append(some, m)
			}
		}
	}
	return some
}

// tryAll prints the result of each mutation. A mutation that the time limit interrupts has no result.
func (o options) tryAll(ctx context.Context, out io.Writer, j *judge, all []mutation) error {
	limited := ctx
	if o.within > 0 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, o.within)
		defer cancel()
	}
	type result struct {
		mutation mutation
		err      error
		took     time.Duration
	}
	waiting, results := make(chan mutation, len(all)), make(chan *result)
	for _, m := range all {
		waiting <- m
	}
	close(waiting)
	var workers sync.WaitGroup
	defer workers.Wait()
	for range 3 * runtime.GOMAXPROCS(0) { // many mutations make their test wait
		workers.Go(func() {
			for m := range waiting {
				start := time.Now()
				if err := j.try(limited, m); limited.Err() == nil {
					results <- &result{m, err, time.Since(start)}
				} else {
					results <- nil
				}
			}
		})
	}
	count := 0
	var hanging, undetected []string
	for range all {
		r := <-results
		if r == nil {
			continue
		}
		count++
		text := "ok, the test fails"
		if errors.Is(r.err, errHangs) {
			text = "UNCLEAR: " + r.err.Error()
			hanging = append(hanging, r.mutation.String())
		} else if r.err != nil {
			text = "ERROR: " + r.err.Error()
			undetected = append(undetected, r.mutation.String())
		}
		fmt.Fprintf(out, "%s: %s (%.1f s)\n", r.mutation, text, r.took.Seconds())
	}
	if len(hanging) > 0 {
		slices.Sort(hanging)
		fmt.Fprintf(out, "%d mutations only hang their test, and don't count as detected:\n  %s\n", len(hanging), strings.Join(hanging, "\n  "))
	}
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case len(undetected) > 0:
		return fmt.Errorf("%d of %d mutations are not detected by their test:\n  %s", len(undetected), count, strings.Join(undetected, "\n  "))
	case count < len(all):
		fmt.Fprintf(out, "the time limit of %s ends the run\n", o.within)
	}
	fmt.Fprintf(out, "the tests detected %d mutations of %d\n", count-len(hanging), len(all))
	return nil
}
