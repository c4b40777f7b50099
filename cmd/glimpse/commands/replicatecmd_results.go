package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/replicate"
	"glimpse/registry/base/usertext"

	"github.com/dustin/go-humanize"
	"github.com/schollz/progressbar/v3"
)

// copyPrinter prints the results of a copy while the progress bar is visible.
type copyPrinter struct {
	quietFlag
	jsonFlag
	out   io.Writer
	syncs bool

	mu   sync.Mutex // protects the fields below, and the terminal
	bar  *progressbar.ProgressBar
	rows []differenceRow
}

func (p *copyPrinter) addBytes(n int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	_ = p.bar.Add64(n)
}

func (p *copyPrinter) printNote(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	_ = p.bar.Clear()
	p.printStatus("%s", usertext.Line(text))
}

func (p *copyPrinter) run(ctx context.Context, r *replicate.Replicator, list []replicate.Comparison) error {
	p.bar = p.progressBar(missingBytes(list), "copying")
	start := time.Now()
	err := r.Copy(ctx, list, p.printResult)
	_ = p.bar.Finish()
	if p.JSON {
		slices.SortFunc(p.rows, func(a, b differenceRow) int {
			return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
		})
		if err := printJSON(p.out, p.rows); err != nil {
			return err
		}
	}
	n := map[string]int{}
	for _, row := range p.rows {
		n[row.Result]++
	}
	text := fmt.Sprintf("%d copied, %d changed, ", n["copied"], n["changed"]+n["withdrawn"])
	if p.syncs {
		text += fmt.Sprintf("%d deleted, ", n["deleted"])
	}
	p.printStatus("%s%d unchanged, %d failed in %s", text, n["unchanged"], n["failed"],
		time.Since(start).Round(10*time.Millisecond))
	left := len(list) - len(p.rows) + n["failed"]
	if left == 0 {
		return nil
	}
	advice := "run the same command again to continue"
	if n["failed"] > 0 { // it would fail again for some reasons
		advice = "see the reasons above, then " + advice
	}
	text = fmt.Sprintf("%d of %s not copied; %s", left, pluralize(len(list), "image"), advice)
	if err != nil && !errors.Is(err, context.Canceled) {
		return fmt.Errorf("%s: %w", text, err)
	}
	return imageapi.Errorf(imageapi.Failed, "%s", text)
}

// printResult prints a line for an image. id is the id of the copy.
func (p *copyPrinter) printResult(c replicate.Comparison, id string, err error) {
	row, details, out := newDifferenceRow(c, c.Work()), "", p.out
	row.CopyID = id
	switch {
	case err != nil:
		row.Result, row.Error = "failed", err.Error()
	case row.Difference == "":
		row.Result = "unchanged"
	case c.Deletes():
		row.Result = "deleted"
	case c.Source == nil:
		row.Result, details = "withdrawn", ", "+row.Difference
	case c.NeedsData():
		row.Result, details = "copied", ", "+humanize.IBytes(uint64(row.Size))
		if id != row.ID {
			details += ", as " + id
		}
	default:
		row.Result, details = "changed", " "+row.Difference
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rows = append(p.rows, row)
	if err != nil {
		out = os.Stderr
	} else if p.Quiet || p.JSON || row.Difference == "" {
		return
	}
	_ = p.bar.Clear()
	fmt.Fprintln(out,
		usertext.Line(fmt.Sprintf("%s (%s): %s", row.ID, row.Name, cmp.Or(row.Error, row.Result+details))))
}
