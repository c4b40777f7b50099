package commands

import (
	"context"
	"io"

	"glimpse/cmd/glimpse/commands/storework"
	"glimpse/cmd/glimpse/node/storage"

	"github.com/alecthomas/kong"
)

type (
	storeCopy struct {
		configFlags
		storework.Copy
	}
	storeConvert struct {
		configFlags
		storework.Convert
	}
	storeRename struct {
		configFlags
		storework.Rename
	}
	storeVerify struct {
		configFlags
		storework.Verify
	}
	dbReattach struct {
		configFlags
		storework.Reattach
	}
)

// doInStores runs a command of package storework.
func (f configFlags) doInStores(
	ctx context.Context, k *kong.Context, out io.Writer, onlyReads bool,
	do func(ctx context.Context, w *storage.Admin, out, stderr io.Writer) error,
) error {
	use := storage.Writing
	if onlyReads {
		use = storage.Reading
	}
	return f.withStoresFor(ctx, use, func(ctx context.Context, w *storage.Admin) error {
		return do(ctx, w, out, k.Stderr)
	})
}

func (c storeCopy) Run(ctx context.Context, k *kong.Context, out io.Writer) error {
	if err := c.CheckFlags(); err != nil {
		return err
	}
	return c.doInStores(ctx, k, out, c.DryRun, c.Do)
}

func (c storeConvert) Run(ctx context.Context, k *kong.Context, out io.Writer) error {
	return c.doInStores(ctx, k, out, false, c.Do)
}

func (c storeRename) Run(ctx context.Context, k *kong.Context, out io.Writer) error {
	return c.doInStores(ctx, k, out, false, c.Do)
}

func (c storeVerify) Run(ctx context.Context, k *kong.Context, out io.Writer) error {
	return c.doInStores(ctx, k, out, true, c.Do)
}

func (c dbReattach) Run(ctx context.Context, k *kong.Context, out io.Writer) error {
	return c.doInStores(ctx, k, out, c.DryRun, c.Do)
}
