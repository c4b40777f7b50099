package commands

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"glimpse/cmd/glimpse/commands/storework"
	"glimpse/cmd/glimpse/node/storage"
	"glimpse/cmd/glimpse/ops/doctor"
	"glimpse/proxy/images/origin"
	"glimpse/registry/image"

	"github.com/alecthomas/kong"
	"github.com/dustin/go-humanize"
)

type storeCmd struct {
	List    storeList    `cmd:"" help:"List the stores, their capabilities and their content."`
	Check   storeCheck   `cmd:"" help:"Write, read and delete a small object in each writable store."`
	Copy    storeCopy    `cmd:"" help:"Copy or move images to another store, and add the new location to their records."`
	Keep    storeKeep    `cmd:"" help:"Show which images the rules in stores.ID.keep copy, and which they skip. Changes nothing."`
	Convert storeConvert `cmd:"" help:"Replace qcow2 images in a store by their raw disks, so that Ceph can clone them."`
	Rename  storeRename  `cmd:"" help:"Give data with a random name the id of its image as the name, as Glance does. Ironic needs that."`
	Clean   storeClean   `cmd:"" help:"Delete unfinished data of interrupted uploads and copies. Each node does this by itself after a day."`
	Forget  storeForget  `cmd:"" help:"Forget the store of a zone whose nodes have left for good."`
	Abandon storeAbandon `cmd:"" help:"Remove the locations in a destroyed store from the images that have another copy. Deletes no data."`
	Verify  storeVerify  `cmd:"" help:"Read the images in a store and compare them with their digests. The nodes then replace damaged data by correct copies."`
}

// withStores is withStoresFor for commands that change images or their data.
func (f configFlags) withStores(ctx context.Context, fn func(context.Context, *storage.Admin) error) error {
	return f.withStoresFor(ctx, storage.Writing, fn)
}

// withStoresFor calls fn with the database and the stores. SIGINT and SIGTERM cancel the context.
func (f configFlags) withStoresFor(parent context.Context, use storage.Use, fn func(context.Context, *storage.Admin) error) error {
	ctx, stop := signal.NotifyContext(parent, syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	c, err := f.load()
	if err != nil {
		return err
	}
	if err := dropRoot(c); err != nil {
		return err
	}
	log := newLog(c.Log, c.Log.ParseLevel(), os.Stderr)
	return finishAsNodeUser(c, func() error {
		w, err := storage.OpenAdmin(ctx, c, use, log)
		if err != nil {
			return err
		}
		return errors.Join(fn(ctx, w), w.Close(parent))
	})
}

// findStores returns the stores with these ids, or all stores if there are no ids.
func findStores(w *storage.Admin, ids []string) ([]origin.Store, error) {
	if len(ids) == 0 {
		return w.Stores().All(), nil
	}
	var list []origin.Store
	for _, id := range ids {
		st, err := w.FindStore(id)
		if err != nil {
			return nil, err
		}
		list = append(list, st)
	}
	return list, nil
}

type storeList struct {
	configFlags
	jsonFlag
	Images string `help:"Print only the ids of the images in this store." placeholder:"STORE"`
}

// storeRow describes a store in glimpse store list.
type storeRow struct {
	Store       string `json:"store"`
	Type        string `json:"type"`
	Images      int    `json:"images"`
	Bytes       int64  `json:"bytes"`
	Weight      int    `json:"weight"`
	Default     bool   `json:"default"`
	ReadOnly    bool   `json:"read_only"`
	Ranges      bool   `json:"ranges"`
	Validators  bool   `json:"validators"`
	Description string `json:"description"`
}

func (c storeList) Run(ctx context.Context, k *kong.Context, out io.Writer) error {
	return c.withStoresFor(ctx, storage.Reading, func(ctx context.Context, w *storage.Admin) error {
		if c.Images != "" {
			return c.printImages(ctx, out, k.Stderr, w)
		}
		count, bytes := map[string]int{}, map[string]int64{}
		err := w.ForEachImage(ctx, func(m image.Image) error {
			for _, st := range w.Stores().Known() {
				if len(w.Stores().In(m, st.ID)) > 0 {
					count[st.ID]++
					bytes[st.ID] += storework.ImageSize(m)
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
		var rows []storeRow
		for _, st := range w.Stores().Known() {
			can := st.Backend.Caps()
			rows = append(rows, storeRow{
				Store: st.ID, Type: st.Type, Images: count[st.ID], Bytes: bytes[st.ID], Weight: st.Weight, Description: st.Description,
				Default: st.ID == w.Stores().DefaultID(), ReadOnly: st.ReadOnly, Ranges: can.Ranged, Validators: can.Validators,
			})
		}
		if c.JSON {
			return printJSON(out, rows)
		}
		t := newTable(out, "store", "type", "images", "bytes", "weight", "can", "description")
		for _, r := range rows {
			t.AppendRow([]any{r.Store, r.Type, r.Images, humanize.IBytes(uint64(r.Bytes)), r.Weight, r.describeCapabilities(), r.Description})
		}
		t.Render()
		return nil
	})
}

// printImages prints all images that need a store: also hidden ones, deleted ones, and those of all projects.
func (c storeList) printImages(ctx context.Context, out, stderr io.Writer, w *storage.Admin) error {
	if _, err := w.FindStore(c.Images); err != nil {
		return err
	}
	ids := []string{}
	err := w.ForEachAny(ctx, func(m image.Image) error {
		if len(w.Stores().In(m, c.Images)) == 0 {
			return nil
		}
		ids = append(ids, m.ID)
		if m.DeletedAt != nil { // scripts read the ids in the standard output
			fmt.Fprintf(stderr, "%s is deleted, but keeps its data for running guests or for a restore\n", m.ID)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if c.JSON {
		return printJSON(out, ids)
	}
	for _, id := range ids {
		fmt.Fprintln(out, id)
	}
	return nil
}

func (r storeRow) describeCapabilities() string {
	var words []string
	for _, a := range []struct {
		has  bool
		word string
	}{{r.Default, "default"}, {r.ReadOnly, "read-only"}, {!r.ReadOnly, "writable"}, {r.Ranges, "ranges"}, {!r.Validators, "no validators"}} {
		if a.has {
			words = append(words, a.word)
		}
	}
	return strings.Join(words, ", ")
}

type storeCheck struct {
	configFlags
	jsonFlag
	Stores []string `arg:"" optional:"" help:"Ids of stores (default: all)."`
}

// storeCheckRow is the result of the check of one store.
type storeCheckRow struct {
	Store      string        `json:"store"`
	Type       string        `json:"type"`
	OK         bool          `json:"ok"`
	Result     string        `json:"result"`
	Took       time.Duration `json:"took_ns"`
	Unfinished *int          `json:"unfinished_uploads"` // nil: unknown
	Warnings   []string      `json:"warnings"`
}

func (c storeCheck) Run(ctx context.Context, out io.Writer) error {
	return c.withStoresFor(ctx, storage.Reading, func(ctx context.Context, w *storage.Admin) error {
		list, err := findStores(w, c.Stores)
		if err != nil {
			return err
		}
		checks, err := w.CheckEach(ctx, list)
		if err != nil {
			return err
		}
		t := newTable(out, "store", "type", "result", "took", "unfinished uploads")
		var rows []storeCheckRow
		failed, warnings := 0, ""
		for _, st := range list {
			report := checks[st.ID]
			for _, text := range report.Warnings {
				warnings += fmt.Sprintf("warning: %s: %s\n", st.ID, text)
			}
			if report.Err != nil {
				failed++
			}
			r := storeCheckRow{
				Store: st.ID, Type: st.Type, OK: report.Err == nil, Result: describeCheck(st, report.Err),
				Took: report.Took, Warnings: report.Warnings,
			}
			if n, err := strconv.Atoi(report.Unfinished); err == nil {
				r.Unfinished = &n
			}
			rows = append(rows, r)
			t.AppendRow([]any{r.Store, r.Type, r.Result, r.Took.Round(time.Millisecond), report.Unfinished})
		}
		if c.JSON {
			err = printJSON(out, rows)
		} else {
			t.Render()
			fmt.Fprint(out, warnings)
		}
		if failed > 0 {
			return fmt.Errorf("%d of %d stores failed", failed, len(list))
		}
		return err
	})
}

func describeCheck(st origin.Store, err error) string {
	switch {
	case err != nil:
		return err.Error()
	case doctor.IsWritable(st):
		return "written, read, deleted"
	}
	return "read-only: one image was read, if the store has any"
}

type storeClean struct {
	configFlags
	Idle time.Duration `default:"24h" help:"Delete only data to which nothing was written for this time."`
}

// Run deletes the data of uploads and copies whose lease has expired, and unfinished data of no known upload. Nodes do the
// same at regular intervals.
func (c storeClean) Run(ctx context.Context, out io.Writer) error {
	return c.withStores(ctx, func(ctx context.Context, w *storage.Admin) error {
		if err := w.AwaitConfirmation(ctx); err != nil {
			return err
		}
		reaped, rerr := w.Reap(ctx)
		//mutate:replace TestStoreCommandsChangeOnlySelectedData c.Idle => 0
		swept, serr := w.Deleter.Sweep(ctx, c.Idle)
		fmt.Fprintf(out, "deleted %d unfinished uploads and copies, kept %d\n", reaped.Done+swept.Done, reaped.Kept+swept.Kept)
		return errors.Join(rerr, serr)
	})
}
