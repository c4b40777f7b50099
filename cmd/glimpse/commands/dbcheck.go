package commands

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"strings"

	"glimpse/cmd/glimpse/node/storage"
	"glimpse/proxy/services/consistency"
	"glimpse/registry"
	"glimpse/registry/base/usertext"
)

type dbCheck struct {
	configFlags
	jsonFlag
	DeleteUnused  bool `help:"Delete objects that no image uses, if this cluster has certainly written them."`
	AcceptUnknown bool `help:"After a restore: count unknown objects as warnings again, also in later checks. The objects stay."`
}

// maxProblems is the number of similar problems in the table. JSON has all of them.
const maxProblems = 100

// checkReport is the result of glimpse db check.
type checkReport struct {
	Problems   problemList `json:"problems"`
	Warnings   problemList `json:"warnings"` // they don't change the exit code
	Locations  int         `json:"locations"`
	Skipped    int         `json:"skipped_locations"`
	Incomplete bool        `json:"incomplete"`
	// These are no problems if other nodes have the stores, and in a copy of the database.
	MissingStores []string `json:"missing_stores"`
	Paused        string   `json:"deletions_paused,omitempty"`
	Error         string   `json:"error,omitempty"` // why a part of the check was not possible

	sinceRestore int // problems that would be warnings without a restore
}

type problemRow struct {
	Problem string `json:"problem"`
	Where   string `json:"where"`
	Image   string `json:"image"`
	Action  string `json:"action"`
}

// problemList collects the rows of one table.
type problemList struct {
	rows    []problemRow
	total   int
	similar map[problemRow]int // numbers of the rows that differ only in the image
}

func (l *problemList) add(p problemRow, keepAll bool) {
	kind := problemRow{p.Problem, p.Where, "", p.Action}
	if p.Image != "" && strings.Contains(p.Action, p.Image) {
		kind.Action = "glimpse db check --json lists all of them"
	}
	if l.similar == nil {
		l.similar = map[problemRow]int{}
	}
	l.similar[kind]++
	l.total++
	if keepAll || l.similar[kind] <= maxProblems {
		l.rows = append(l.rows, p)
	}
}

func (l problemList) MarshalJSON() ([]byte, error) {
	return json.Marshal(l.rows, jsontext.AllowInvalidUTF8(true))
}

func (l problemList) print(out io.Writer, title string) {
	t := newTable(out, title, "where", "image", "action")
	for _, p := range l.rows {
		t.AppendRow([]any{p.Problem, p.Where, p.Image, p.Action})
	}
	for p, n := range l.similar {
		if n > maxProblems {
			t.AppendRow([]any{p.Problem, p.Where, fmt.Sprintf("and %d more", n-maxProblems), p.Action})
		}
	}
	if l.total > 0 {
		t.Render()
	}
}

// Run prints the problems. It returns an error if there are any.
func (c dbCheck) Run(ctx context.Context, out io.Writer) error {
	use := storage.Reading
	if c.DeleteUnused || c.AcceptUnknown {
		use = storage.Writing
	}
	return c.withStoresFor(ctx, use, func(ctx context.Context, w *storage.Admin) error {
		if c.AcceptUnknown {
			if err := w.DB.Settings.ForgetRestore(ctx); err != nil {
				return err
			}
		}
		r, err := c.check(ctx, w)
		if c.JSON {
			err = errors.Join(err, printJSON(out, r))
		} else {
			r.print(out)
		}
		if n := r.Problems.total; n > 0 {
			err = errors.Join(fmt.Errorf("the database disagrees with the stores or the caches: %s", pluralize(n, "problem")), err)
		}
		return err
	})
}

// check also returns a report with an error.
func (c dbCheck) check(ctx context.Context, w *storage.Admin) (checkReport, error) {
	var r checkReport
	result, err := w.CheckConsistency(ctx, c.DeleteUnused, func(p consistency.Problem) {
		if row := (problemRow{p.What, p.Where, p.ImageID, p.Action}); p.IsWarning {
			r.Warnings.add(row, c.JSON)
		} else {
			r.Problems.add(row, c.JSON)
		}
	})
	r.Locations, r.Skipped, r.Incomplete, r.sinceRestore = result.Locations, result.Skipped, result.Incomplete, result.SinceRestore
	missing, merr := w.MissingStores(ctx)
	r.MissingStores = missing
	paused, perr := w.DB.Owners.CheckOwners(ctx)
	if errors.Is(paused, registry.ErrCopiedDatabase) && w.IsOnOtherDatabase(ctx) {
		paused = registry.ErrOtherDatabase
	}
	if paused != nil {
		r.Paused = fmt.Sprint(paused)
	}
	if err = errors.Join(err, merr, perr); err != nil {
		r.Error = err.Error()
	}
	return r, err
}

func (r checkReport) print(out io.Writer) {
	r.Warnings.print(out, "warning")
	r.Problems.print(out, "problem")
	fmt.Fprintf(out, "%d locations checked, %s", r.Locations, pluralize(r.Problems.total, "problem"))
	if r.Skipped > 0 {
		fmt.Fprintf(out, ", %d locations skipped because this node can't list their store", r.Skipped)
	}
	fmt.Fprintln(out)
	if r.sinceRestore > 0 {
		fmt.Fprintf(out, "%s: after glimpse db restore, such an object may be the data of an image that the backup lacks. "+
			"To keep them as warnings: glimpse db check --accept-unknown\n", pluralize(r.sinceRestore, "unknown object"))
	}
	if r.Incomplete {
		fmt.Fprintln(out, "there are more unused objects or damaged locations than one check lists; resolve these, and check again")
	}
	if len(r.MissingStores) > 0 {
		fmt.Fprintln(out, "images use stores that are missing in this configuration:", usertext.Line(strings.Join(r.MissingStores, ", ")))
	}
	if r.Paused != "" {
		fmt.Fprintln(out, r.Paused)
	}
}
