package commands

import (
	"context"
	"fmt"
	"io"

	"glimpse/cmd/glimpse/node/storage"
)

type storeForget struct {
	configFlags
	Store string `arg:"" help:"Id of the store."`
	Force bool   `help:"Forget the store although images have copies in it."`
}

func (c storeForget) Run(ctx context.Context, out io.Writer) error {
	return c.withStores(ctx, func(ctx context.Context, w *storage.Admin) error {
		if err := w.ForgetStore(ctx, c.Store, c.Force); err != nil {
			return err
		}
		_, err := fmt.Fprintf(out, "Forgot the store %s. Running nodes notice it within a minute.\n", c.Store)
		return err
	})
}
