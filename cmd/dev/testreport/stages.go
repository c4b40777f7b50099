package main

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"time"
)

// repetitions is the number of runs of a new or changed test.
const repetitions = 5

// A stage is one part of the check of a change.
type stage struct {
	title    string
	suite    string
	packages []goPackage
	tests    map[string][]string // for each import path; nil means all tests that no earlier stage of the suite has
	repeated bool
	share    time.Duration // the stage gets the remaining time divided by this number
}

// stages begins with the tests that are most likely to fail.
func (e effects) stages() []stage {
	return []stage{
		{fmt.Sprintf("new and changed tests, %d times under load", repetitions), all, e.packages, e.edited, true, 2},
		{"tests of the changed code", quick, e.packages, e.near, false, 1},
		{"tests of the changed code with servers", servers, e.packages, e.near, false, 2},
		{"tests of the packages that depend on the changed code", quick, e.far, nil, false, 1},
	}
}

// checkChange runs the stages until the first failure, and returns the exit code. The tags of o include servers.
func (o options) checkChange(ctx context.Context, e effects) (code int, err error) {
	end, leftOut := time.Now().Add(o.within), 0
	for _, s := range e.stages() {
		one := o
		one.suite = s.suite
		if s.suite == quick {
			one.tags = slices.DeleteFunc(slices.Clone(o.tags), func(tag string) bool { return tag == servers })
		}
		p, err := e.planStage(s, one.tags, o.filter)
		if err != nil {
			return 0, err
		}
		if len(p) == 0 {
			continue
		}
		fmt.Fprintf(o.out, "\n== %s\n", s.title)
		if o.within > 0 {
			one.within = time.Until(end) / s.share
		}
		if s.repeated {
			one.repeat = repetitions
		}
		code, missing, err := one.runPlan(ctx, p)
		if code != 0 || err != nil {
			return code, err
		}
		leftOut += missing
	}
	if leftOut > 0 {
		fmt.Fprintf(o.out, "\nNo test failed, but the time limit left out %d runs of tests. WITHIN=0 runs them all.\n", leftOut)
	} else if !o.list {
		fmt.Fprintln(o.out, "\nNo test failed.")
	}
	return 0, nil
}

func (e effects) planStage(s stage, tags []string, f filter) (p plan, err error) {
	for _, pkg := range s.packages {
		wanted := s.tests[pkg.ImportPath]
		if s.tests != nil && len(wanted) == 0 {
			continue
		}
		some, err := selectTests(s.suite, pkg.Dir, tags, f)
		if err != nil {
			return nil, err
		}
		if s.tests == nil {
			some.tests = slices.DeleteFunc(some.tests, func(name string) bool { return slices.Contains(e.near[pkg.ImportPath], name) })
		} else {
			some.tests = slices.DeleteFunc(slices.Clone(wanted), func(name string) bool { return !slices.Contains(some.tests, name) })
		}
		p.add(pkg, some)
	}
	return p, nil
}

// keepBusy runs a loop on each processor until stop is called.
func keepBusy() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var loops sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		loops.Go(func() {
			for ctx.Err() == nil {
			}
		})
	}
	return func() {
		cancel()
		loops.Wait()
	}
}
