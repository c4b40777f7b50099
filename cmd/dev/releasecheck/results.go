package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"text/tabwriter"
	"time"
)

// result is the latest complete run of a step. A failure replaces a pass.
type result struct {
	revision
	Command string
	Passed  bool
	Problem string `json:",omitempty"`
	Seconds int
}

func (c *check) file(s step, suffix string) string { return filepath.Join(c.results, s.name+suffix) }

// writeFile replaces a file completely or not at all, also if the machine stops.
func writeFile(path string, data []byte) error {
	f, err := os.Create(path + ".new")
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}

func (c *check) writeResult(s step, r result) error {
	data, err := json.MarshalIndent(r, "", "\t")
	if err != nil {
		return err
	}
	return writeFile(c.file(s, ".json"), append(data, '\n'))
}

// readResult returns the result of a step. A result that says nothing about head has not passed, and Problem has the reason.
func (c *check) readResult(ctx context.Context, s step, head revision) (r result) {
	data, err := os.ReadFile(c.file(s, ".json"))
	if errors.Is(err, fs.ErrNotExist) {
		return result{Problem: "not run"}
	}
	if err := cmp.Or(err, json.Unmarshal(data, &r)); err != nil {
		return result{Problem: "not run: the result is unreadable: " + err.Error()}
	}
	_, err = git(ctx, c.source, "merge-base", "--is-ancestor", "--end-of-options", r.Commit, head.Commit)
	switch {
	case r.Release != head.Release:
		r.Passed, r.Problem = false, "not run: the result is for release "+r.Release
	case err != nil:
		r.Passed, r.Problem = false, "not run: the commit is no ancestor of HEAD"
	case r.Command != s.command: // with another number of parts, this part has other tests
		r.Passed, r.Problem = false, "not run: the command has changed"
	}
	return r
}

var errNotPassed = errors.New("not all steps have passed")

// printTable prints all results. It returns errNotPassed unless all steps have passed.
func (c *check) printTable(ctx context.Context) error {
	head, err := readHead(ctx, c.source)
	if err != nil {
		return err
	}
	table := tabwriter.NewWriter(c.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "\nSTEP\tCOMMIT\tDURATION\tRESULT")
	passed, older := 0, 0
	for _, s := range c.steps {
		r := c.readResult(ctx, s, head)
		commit, duration := "-", "-"
		if r.Commit != "" {
			commit, duration = fmt.Sprintf("%.8s", r.Commit), (time.Duration(r.Seconds) * time.Second).String()
			if r.Commit != head.Commit {
				commit += " (not HEAD)"
			}
		}
		if r.Passed {
			passed++
			if r.Commit != head.Commit {
				older++
			}
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", s.name, commit, duration, cmp.Or(r.Problem, "passed"))
	}
	fmt.Fprintf(table, "\nRelease %s, HEAD %.8s: %d of %d steps have passed, %d of them on older commits. The logs are in %s.\n",
		head.Release, head.Commit, passed, len(c.steps), older, c.results)
	if err := table.Flush(); err != nil || passed == len(c.steps) {
		return err
	}
	return errNotPassed
}
