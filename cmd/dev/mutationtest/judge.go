package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"
)

// errHangs is weak evidence: the test may wait for ever because of the mutation, or the machine may be busy.
var errHangs = errors.New("the test hangs")

// unchangedLimit ends a test that also hangs without its mutation.
const unchangedLimit = 10 * time.Minute

// A judge decides whether tests detect their mutations.
type judge struct {
	shared    *build
	patience  time.Duration
	unchanged once[outcome] // the runs without a mutation
}

// try returns nil or errHangs if the test passes without the mutation, and not with it.
func (j *judge) try(ctx context.Context, m mutation) (err error) {
	b := j.shared
	if m.function == nil {
		if b, err = newOwnBuild(j.shared.dir, m); err != nil {
			return err
		}
		defer os.RemoveAll(b.dir)
	}
	changed, err := b.test(ctx, m, true, j.patience)
	if err != nil || changed.passed {
		return errors.Join(err, changed.verdict())
	}
	if strings.Contains(changed.output, "--- FAIL: "+m.test+"/sqlite ") {
		m.test += "/^sqlite$" // the other engines need seconds to start
	}
	usual, err := j.unchanged.get(fmt.Sprint(m.testPackage, ".", m.test, m.needsCeph), func() (outcome, error) {
		return j.shared.test(ctx, m, false, unchangedLimit)
	})
	if err != nil {
		return err
	}
	if !usual.passed {
		return fmt.Errorf("the test also fails without the mutation: %.4000s", usual.output)
	}
	if limit := 3 * usual.took; errors.Is(changed.verdict(), errHangs) && limit > j.patience {
		if changed, err = b.test(ctx, m, true, limit); err != nil {
			return err
		}
	}
	return changed.verdict()
}

// verdict judges a run with a mutation. It returns nil if the test has failed.
func (o outcome) verdict() error {
	switch {
	case o.passed && strings.Contains(o.output, "no tests to run"):
		return errors.New("the test does not exist")
	case o.passed && strings.Contains(o.output, "--- SKIP"):
		return errors.New("the test was skipped; make test-deps installs the servers that tests need")
	case o.passed:
		return errors.New("THE TEST PASSES; it must check this code")
	case strings.Contains(o.output, "panic: test timed out") && !strings.Contains(o.output, "--- FAIL"):
		return errHangs
	}
	return nil
}
