package file

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"glimpse/registry/base/vfs/gate"

	"golang.org/x/sys/unix"
)

// inspectTimeout is short, because an operator waits for the result.
const inspectTimeout = 10 * time.Second

// inspectors has a *gate.Gate for each folder and its mounts.
var inspectors sync.Map

// Inspect runs system calls in a configured folder without a Store. If the folder is silent, Inspect returns an error while look
// still runs. So look must write no variable of the caller.
func Inspect[T any](ctx context.Context, folder string, look func() T) (T, error) {
	g, _ := inspectors.LoadOrStore(folder+"\n"+mountsAbove(folder), gate.New(gate.Config{Calls: 4, Timeout: inspectTimeout}))
	result, err := g.(*gate.Gate).Get(ctx, func() (T, error) { return look(), nil }, nil)
	if errors.Is(err, gate.ErrSilent) {
		err = fmt.Errorf("%s: %w", folder, gate.ErrSilent)
	}
	return result, err
}

// CheckFolderAccess returns the reason if this process can't use or create a folder. It changes nothing.
func CheckFolderAccess(path string, write bool) error {
	refusal, err := Inspect(context.Background(), path, func() error { return checkAccess(path, write) })
	return errors.Join(refusal, err)
}

func checkAccess(path string, write bool) error {
	mode, verb := uint32(unix.R_OK|unix.X_OK), "read"
	if write {
		mode, verb = mode|unix.W_OK, "written"
	}
	st, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) && filepath.Dir(path) != path {
		if err := checkAccess(filepath.Dir(path), true); err != nil {
			return fmt.Errorf("%s does not exist and can't be created: %w", path, err)
		}
		return nil
	}
	switch {
	case err != nil:
		return err
	case !st.IsDir():
		return fmt.Errorf("%s is not a folder", path)
	}
	if err := unix.Access(path, mode); err != nil {
		return fmt.Errorf("%s can't be %s: %w", path, verb, err)
	}
	return nil
}
