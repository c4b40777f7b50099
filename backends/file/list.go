package file

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"time"

	"glimpse/backends"
	"glimpse/registry/base/vfs/gate"
)

// listBatch is the number of names in memory at once.
const listBatch = 1000

// List lists the image files in all folders.
func (s *Store) List(ctx context.Context, fn func(string, backends.Locator) error) error {
	isImage := func(name string) bool {
		_, _, ok := backends.ParseImageKey(name)
		return ok
	}
	return s.forEachFile(ctx, isImage, func(d *dir, st fs.FileInfo) error { return fn(st.Name(), d.locatorFor(st.Name())) })
}

// Pending lists the temporary files of unfinished uploads.
func (s *Store) Pending(ctx context.Context, fn func(backends.Locator, time.Time) error) error {
	isTemp := func(name string) bool {
		_, ok := parseTempName(name)
		return ok
	}
	return s.forEachFile(ctx, isTemp, func(d *dir, st fs.FileInfo) error {
		key, _ := parseTempName(st.Name())
		return fn(d.locatorFor(key), st.ModTime())
	})
}

// forEachFile calls fn for the regular files with wanted names, until fn fails. After the error of a folder, it continues with
// the next folder, and returns the error at the end.
func (s *Store) forEachFile(ctx context.Context, isWanted func(string) bool, fn func(*dir, fs.FileInfo) error) error {
	var faults, stopped error
	for _, d := range s.dirs {
		o, err := d.opened()
		if err == nil {
			err = o.forEachFile(ctx, isWanted, func(st fs.FileInfo) error {
				stopped = fn(d, st)
				return stopped
			})
		}
		if stopped != nil {
			return stopped
		}
		if isFault(err) {
			faults = errors.Join(faults, err)
		}
	}
	return faults
}

func (o *folderState) forEachFile(ctx context.Context, isWanted func(string) bool, fn func(fs.FileInfo) error) error {
	return o.forEachName(ctx, func(name string) error {
		if !isWanted(name) {
			return nil
		}
		var st fs.FileInfo
		// NFS first sends the unwritten data of the file.
		err := o.callsFor(reads, name).callLong(ctx, func() (err error) {
			st, err = o.root.Lstat(name)
			return err
		}, nil)
		if errors.Is(err, backends.ErrNotFound) {
			return nil // the file has gone since the listing
		}
		if err != nil || !st.Mode().IsRegular() {
			return err
		}
		return fn(st)
	})
}

func (o *folderState) forEachName(ctx context.Context, fn func(string) error) error {
	f, err := o.openFile(ctx, ".")
	if err != nil {
		return err
	}
	isAbandoned := false
	defer func() {
		// Readdirnames panics if its file is closed meanwhile. So an abandoned call closes the file itself.
		//mutate:replace TestAbandonedListingKeepsItsFolderOpen !isAbandoned => !isAbandoned || true
		if !isAbandoned {
			o.closeFile(".", f)
		}
	}()
	for {
		var names []string
		err := o.gate.For(reads, ".").Do(ctx, func() (err error) {
			names, err = f.Readdirnames(listBatch)
			return o.confirmAbsence(err)
		}, func() { f.Close() })
		isAbandoned = errors.Is(err, gate.ErrAbandoned)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return translateError(err)
		}
		for _, name := range names {
			if err := fn(name); err != nil {
				return err
			}
		}
	}
}
