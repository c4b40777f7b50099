package file

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"strings"
	"syscall"

	"glimpse/backends"
)

var (
	_ backends.Publisher    = (*Store)(nil)
	_ backends.PublicWriter = (*writer)(nil)
)

// checkFreeName returns an error unless a new file can have this name.
func (o *folderState) checkFreeName(ctx context.Context, name string) error {
	if name == "" || strings.ContainsAny(name, "/\x00") || strings.HasPrefix(name, ".") || len(name) > 200 {
		return errors.New("file: the key is not a valid file name")
	}
	return o.call(ctx, func() error {
		if _, err := o.root.Lstat(name); err == nil {
			return fs.ErrExist
		}
		return nil
	}, nil)
}

// PublicName implements backends.PublicWriter.
func (w *writer) PublicName(ctx context.Context, imageID string) (backends.PublicName, error) {
	w.public = imageID
	return backends.PublicName{At: w.in.locatorFor(imageID)}, w.in.checkFreeName(ctx, imageID)
}

// Publish implements backends.PublicWriter.
func (w *writer) Publish(claim backends.Claim) { w.claim = claim }

// AbortPublic implements backends.Publisher. The identity of a file is its validator, which every write changes.
func (s *Store) AbortPublic(ctx context.Context, name backends.PublicName) (complete bool, err error) {
	info, err := s.Stat(ctx, name.At)
	if errors.Is(err, backends.ErrNotFound) {
		return false, nil
	}
	//mutate:replace TestStoreSuite info.Validator == name.Identity => info.Size >= 0
	return err == nil && info.Validator == name.Identity, err
}

// giveName moves the closed temporary file to its public or its private name.
func (w *writer) giveName(ctx context.Context) (backends.Locator, error) {
	st, err := w.in.gate.Get(ctx, func() (fs.FileInfo, error) { return w.in.root.Stat(w.temp) }, nil)
	if err != nil {
		return backends.Locator{}, translateError(err)
	}
	public := backends.PublicName{At: w.in.locatorFor(w.public), Identity: fileVersion(st)}
	return backends.CommitPublic(ctx, w.claim, public, w.Locator(), func(at backends.Locator) error {
		name := w.key
		if at == public.At {
			name = w.public
		}
		return w.change(ctx, w.file().call, func() error { return moveFile(w.in.root, w.temp, name) })
	})
}

// folder contains the calls of os.Root that moveFile needs.
type folder interface {
	Link(from, to string) error
	Rename(from, to string) error
	Remove(name string) error
	Lstat(name string) (fs.FileInfo, error)
	OpenFile(name string, flag int, perm fs.FileMode) (*os.File, error)
}

// moveFile renames a file, but never replaces another one. A hard link does that in one step, also on NFS.
func moveFile(in folder, from, to string) error {
	//mutate:replace TestStoreSuite in.Link => in.Rename
	err := in.Link(from, to)
	switch {
	case err == nil, errors.Is(err, fs.ErrExist) && isSameFile(in, from, to): // NFS repeats a call whose answer was lost
		if err := in.Remove(from); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	case errors.Is(err, errors.ErrUnsupported), errors.Is(err, fs.ErrPermission),
		errors.Is(err, syscall.EMLINK), errors.Is(err, syscall.EXDEV), errors.Is(err, syscall.EINVAL):
		return moveWithoutLink(in, from, to) // each file system has its own way to say that it has no links
	}
	return err
}

func isSameFile(in folder, a, b string) bool {
	first, err := in.Lstat(a)
	if err != nil {
		return false
	}
	second, err := in.Lstat(b)
	return err == nil && os.SameFile(first, second)
}

// moveWithoutLink reserves the name with an empty file, and replaces only this one. RENAME_NOREPLACE is no
// alternative: NFS lacks it, and on SMB only the client checks it.
func moveWithoutLink(in folder, from, to string) error {
	//mutate:replace TestFilesAreMovedWithoutHardLinks |os.O_EXCL =>
	f, err := in.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	if err = f.Close(); err == nil {
		err = in.Rename(from, to)
	}
	if err != nil {
		return errors.Join(err, in.Remove(to))
	}
	return nil
}
