package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"glimpse/cmd/glimpse/node"
	"glimpse/proxy/consistency"
)

type dbCheck struct {
	configFlags
	jsonFlag
	DeleteUnused bool `help:"Delete objects that no image uses, if this cluster has certainly written them."`
}

// maxProblems is the number of similar problems in the table. JSON has all of them.
const maxProblems = 100

// checkReport is the result of glimpse db check.
type checkReport struct {
	Problems   []problemRow `json:"problems"`
	Locations  int          `json:"locations"`
	Skipped    int          `json:"skipped_locations"`
	Incomplete bool         `json:"incomplete"`
	// These are no problems if other nodes have the stores, and in a copy of the database.
	MissingStores []string `json:"missing_stores"`
	Paused        string   `json:"deletions_paused,omitempty"`
	Error         string   `json:"error,omitempty"` // why a part of the check was not possible

	total   int
	similar map[problemRow]int // numbers of the problems that differ only in the image
}

type problemRow struct {
	Problem string `json:"problem"`
	Where   string `json:"where"`
	Image   string `json:"image"`
	Action  string `json:"action"`
}

// Run prints the problems. It returns an error if there are any.
func (c dbCheck) Run(ctx context.Context, out io.Writer) error {
	use := node.Reading
	if c.DeleteUnused {
		use = node.Writing
	}
	return c.withStoresFor(ctx, use, func(ctx context.Context, w *node.StoreAdmin) error {
		r, err := c.check(ctx, w)
		if c.JSON {
			err = errors.Join(err, printJSON(out, r))
		} else {
			r.print(out)
		}
		if r.total > 0 {
			err = errors.Join(fmt.Errorf("the database disagrees with the stores or the caches: %s", pluralize(r.total, "problem")), err)
		}
		return err
	})
}

// check also returns a report with an error.
func (c dbCheck) check(ctx context.Context, w *node.StoreAdmin) (checkReport, error) {
	r := checkReport{similar: map[problemRow]int{}}
	result, err := w.CheckConsistency(ctx, c.DeleteUnused, func(p consistency.Problem) {
		kind := problemRow{p.What, p.Where, "", p.Action}
		r.similar[kind]++
		r.total++
		if c.JSON || r.similar[kind] <= maxProblems {
			r.Problems = append(r.Problems, problemRow{p.What, p.Where, p.ImageID, p.Action})
		}
	})
	r.Locations, r.Skipped, r.Incomplete = result.Locations, result.Skipped, result.Incomplete
	missing, merr := w.MissingStores(ctx)
	r.MissingStores = missing
	paused, perr := w.DB.CheckOwners(ctx)
	if paused != nil {
		r.Paused = fmt.Sprint(paused)
	}
	if err = errors.Join(err, merr, perr); err != nil {
		r.Error = err.Error()
	}
	return r, err
}

func (r checkReport) print(out io.Writer) {
	t := newTable(out, "problem", "where", "image", "action")
	for _, p := range r.Problems {
		t.AppendRow([]any{p.Problem, p.Where, p.Image, p.Action})
	}
	for p, n := range r.similar {
		if n > maxProblems {
			t.AppendRow([]any{p.Problem, p.Where, fmt.Sprintf("and %d more", n-maxProblems), p.Action})
		}
	}
	if r.total > 0 {
		t.Render()
	}
	fmt.Fprintf(out, "%d locations checked, %s", r.Locations, pluralize(r.total, "problem"))
	if r.Skipped > 0 {
		fmt.Fprintf(out, ", %d locations skipped because this node can't list their store", r.Skipped)
	}
	fmt.Fprintln(out)
	if r.Incomplete {
		fmt.Fprintln(out, "there are more unused objects or damaged locations than one check lists; resolve these, and check again")
	}
	if len(r.MissingStores) > 0 {
		fmt.Fprintln(out, "images use stores that are missing in this configuration:", printable(strings.Join(r.MissingStores, ", ")))
	}
	if r.Paused != "" {
		fmt.Fprintln(out, r.Paused)
	}
}
