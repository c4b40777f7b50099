package commands

import (
	"context"
	"fmt"
	"io"

	"glimpse/cmd/glimpse/node/storage"
	"glimpse/registry/base/usertext"
	"glimpse/registry/image"
)

type storeAbandon struct {
	configFlags
	Store  string `arg:"" help:"Id of the store."`
	DryRun bool   `help:"Only list the images."`
}

func (c storeAbandon) Run(ctx context.Context, out io.Writer) error {
	use, verb := storage.Writing, "removed"
	if c.DryRun {
		use, verb = storage.Reading, "to remove"
	}
	return c.withStoresFor(ctx, use, func(ctx context.Context, w *storage.Admin) error {
		var removed, only, failed int
		err := w.AbandonStore(ctx, c.Store, c.DryRun, func(l storage.LostCopy) {
			result := "location " + verb
			switch {
			case l.Err != nil:
				failed++
				result = "stays for now: " + l.Err.Error()
			case !l.HasOther:
				only++
				result = "stays: no other copy"
			default:
				removed++
			}
			fmt.Fprintln(out, usertext.Line(describeLostImage(l.Image)+": "+result))
		})
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "%d %s, %d without another copy, %d failed. No data was deleted.\n", removed, verb, only, failed)
		if failed > 0 {
			return fmt.Errorf("%d images keep their location: repeat the command when their other stores answer and their imports have ended", failed)
		}
		return nil
	})
}

func describeLostImage(m image.Image) string {
	switch {
	case m.Status == image.PendingDelete:
		return m.ID + " (deleted)"
	case m.Name != nil:
		return fmt.Sprintf("%s %q", m.ID, *m.Name)
	}
	return m.ID
}
