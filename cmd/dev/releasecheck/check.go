package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// check is one run of the command.
type check struct {
	source, results string // folders
	steps           []step
	again, list     bool
	within, limit   time.Duration
	out             io.Writer

	head revision
	lock *os.File
}

func (c *check) run(ctx context.Context, names []string) (err error) {
	if c.head, err = readHead(ctx, c.source); err != nil {
		return err
	}
	due, err := c.findDue(ctx, names)
	if err != nil {
		return err
	}
	if c.list {
		for _, s := range due {
			fmt.Fprintf(c.out, "%s: %s\n", s.name, s.command)
		}
		return cmp.Or(c.printTable(ctx), checkCommitted(ctx, c.source))
	}
	if err := checkCommitted(ctx, c.source); err != nil {
		return err
	}
	if err := c.lockResults(); err != nil {
		return err
	}
	defer c.lock.Close()
	err = c.runSteps(ctx, due)
	if ctx.Err() != nil {
		err = errors.New("interrupted; the next run continues")
	}
	return cmp.Or(err, c.printTable(context.WithoutCancel(ctx)))
}

// findDue returns the steps that must run.
func (c *check) findDue(ctx context.Context, names []string) ([]step, error) {
	for _, name := range names {
		if !slices.ContainsFunc(c.steps, func(s step) bool { return s.hasName(name) }) {
			return nil, fmt.Errorf("there is no step %q; -list prints the steps, and flags come first", name)
		}
	}
	if c.again && len(names) == 0 {
		return nil, errors.New(`-again needs the name of a step, or "all"`)
	}
	return slices.DeleteFunc(slices.Clone(c.steps), func(s step) bool {
		r := c.readResult(ctx, s, c.head)
		if len(names) == 0 {
			return r.Passed
		}
		return !slices.ContainsFunc(names, s.hasName) || r.Passed && r.Commit == c.head.Commit && !c.again
	}), nil
}

func (c *check) lockResults() (err error) {
	if err := os.MkdirAll(c.results, 0o755); err != nil {
		return err
	}
	if c.lock, err = os.Create(filepath.Join(c.results, "lock")); err != nil {
		return err
	}
	if err := syscall.Flock(int(c.lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		c.lock.Close()
		return fmt.Errorf("another check uses %s, or still ends its processes: %w", c.results, err)
	}
	return nil
}

// runSteps also continues after a step that fails. Installations have no stored result, because the next run can be on
// another machine.
func (c *check) runSteps(ctx context.Context, due []step) error {
	begun, installed := time.Now(), map[string]bool{}
	isLate := func() bool { return c.within > 0 && time.Since(begun) > c.within }
	for _, s := range due {
		problem := ""
		for _, need := range s.needs {
			if _, tried := installed[need.name]; !tried && !isLate() {
				r, err := c.runStep(ctx, need)
				if err != nil {
					return err
				}
				installed[need.name] = r.Passed
			}
			if !installed[need.name] {
				problem = "skipped: " + need.name + " has failed"
				break
			}
		}
		if isLate() {
			fmt.Fprintf(c.out, "the time of %s is over; the next run continues\n", c.within)
			return nil
		}
		r := result{revision: c.head, Command: s.command, Problem: problem}
		if problem == "" {
			var err error
			if r, err = c.runStep(ctx, s); err != nil {
				return err
			}
		}
		if err := c.writeResult(s, r); err != nil {
			return err
		}
	}
	return nil
}

// runStep runs a step in a new clone. After an error there is no result, and the log of the previous result stays.
func (c *check) runStep(ctx context.Context, s step) (result, error) {
	r := result{revision: c.head, Command: s.command}
	dir, err := os.MkdirTemp("", "glimpse-release-")
	if err != nil {
		return r, err
	}
	defer os.RemoveAll(dir)
	if err := clone(ctx, c.source, c.head.Commit, dir); err != nil {
		return r, err
	}
	log, err := os.Create(c.file(s, ".running.log"))
	if err != nil {
		return r, err
	}
	defer log.Close()
	begun := time.Now()
	fmt.Fprintf(c.out, "%s %s: %s > %s\n", begun.Format(time.TimeOnly), s.name, s.command, log.Name())
	fmt.Fprintf(log, "commit %s: %s\n", c.head.Commit, s.command)
	limited, cancel := context.WithTimeout(ctx, c.limit)
	defer cancel()
	err = runSupervised(limited, dir, s.command, environment(), log, c.lock)
	r.Seconds = int(time.Since(begun).Seconds())
	switch {
	case ctx.Err() != nil:
		return r, ctx.Err()
	case limited.Err() != nil:
		r.Problem = "FAILED: over the limit of " + c.limit.String()
	case err != nil:
		r.Problem = "FAILED"
		fmt.Fprintln(log, "releasecheck:", err)
	default:
		r.Passed = true
	}
	fmt.Fprintf(c.out, "%s %s: %s\n", time.Now().Format(time.TimeOnly), s.name, cmp.Or(r.Problem, "passed"))
	return r, cmp.Or(c.keepChanges(ctx, s, dir), log.Sync(), os.Rename(log.Name(), c.file(s, ".log")))
}

func (c *check) keepChanges(ctx context.Context, s step, dir string) error {
	file := c.file(s, ".patch")
	if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	patch, err := readChanges(ctx, dir)
	if err != nil || patch == "" {
		return err
	}
	fmt.Fprintf(c.out, "%s has changed files in its clone. To get the changes: git apply %s\n", s.name, file)
	return writeFile(file, []byte(patch))
}

// environment returns the variables of a step. It leaves out those that could make a step do less, such as MAKEFLAGS with -i.
func environment() []string {
	return append(slices.DeleteFunc(os.Environ(), func(v string) bool {
		name, _, _ := strings.Cut(v, "=")
		return strings.HasPrefix(name, "GLIMPSE_") || slices.Contains([]string{"MAKEFLAGS", "GNUMAKEFLAGS", "MAKELEVEL", "DEPS"}, name)
	}), "CI=true")
}
