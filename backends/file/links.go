package file

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"glimpse/backends"
)

// maxLinks limits a chain of symbolic links.
const maxLinks = 8

// unnamedFolderError keeps the folder out of its text, because paths are part of locations.
type unnamedFolderError struct{ folder string }

func (e unnamedFolderError) Error() string { return "file: " + e.Unwrap().Error() }
func (unnamedFolderError) Unwrap() error   { return backends.ErrUnnamedPlace }

// NamePlace implements backends.PlaceNamer.
func (s *Store) NamePlace(ctx context.Context, at backends.Locator) (missing string, isStores bool) {
	if path, _ := parsePath(at); !at.MayBeFormer(filepath.Base(path)) {
		return "", false
	}
	_, err := s.Stat(ctx, at)
	unnamed, _ := errors.AsType[unnamedFolderError](err)
	return unnamed.folder, true
}

// withFile calls use with the file of a location. If a symbolic link leaves the folder, withFile calls use again with
// the target. Other files cost no further system call.
func (s *Store) withFile[T any](ctx context.Context, at backends.Locator, use func(fileRef) (T, error)) (T, error) {
	var result T
	p, err := s.resolveLocation(at)
	if err != nil {
		return result, err
	}
	//mutate:replace TestLinksLeadOnlyIntoNamedFolders !at.MayBeFormer(filepath.Base(p.name)) => false
	if result, err = use(p); !leavesRoot(err) || !at.MayBeFormer(filepath.Base(p.name)) {
		return result, err
	}
	if p, err = s.findTarget(ctx, p); err != nil {
		return result, err
	}
	if result, err = use(p); errors.Is(err, backends.ErrNotFound) && !p.marked {
		err = newFolderError("file: the target of a symbolic link is missing; is its file system mounted?")
	}
	return result, err
}

// leavesRoot recognizes an error that the package os does not export.
func leavesRoot(err error) bool {
	return err != nil && strings.HasSuffix(err.Error(), "path escapes from parent")
}

// findTarget follows the symbolic links of a file to a folder of the store.
func (s *Store) findTarget(ctx context.Context, p fileRef) (fileRef, error) {
	target, err := p.gate.For(reads, p.name).Get(ctx, func() (string, error) {
		return followLinks(filepath.Join(p.path, p.name)), nil
	}, nil)
	if err != nil {
		return fileRef{}, translateError(err)
	}
	folder := filepath.Dir(target)
	for _, d := range s.all {
		if o, err := d.opened(); folder == o.path || folder == o.realPath {
			return fileRef{o, filepath.Base(target)}, err
		}
	}
	return fileRef{}, unnamedFolderError{folder}
}

// followLinks is filepath.EvalSymlinks for a target that may be missing. It blocks.
func followLinks(path string) string {
	for range maxLinks {
		folder, name := filepath.Split(path)
		if resolved, err := filepath.EvalSymlinks(folder); err == nil {
			folder = resolved
		}
		path = filepath.Join(folder, name)
		next, err := os.Readlink(path)
		if err != nil {
			break
		}
		if path = next; !filepath.IsAbs(next) {
			path = folder + "/" + next // Join would remove ".." without regard to links
		}
	}
	return path
}

// deleteTarget deletes the file behind a link if a former folder has this file under the name of the link, and no link
// with another name leads there. Other targets stay, as in Glance.
func (s *Store) deleteTarget(ctx context.Context, at backends.Locator, link fileRef) error {
	if len(s.all) == len(s.dirs) || !at.MayBeFormer(link.name) {
		return nil
	}
	target, err := s.findTarget(ctx, link)
	if errors.Is(err, backends.ErrUnnamedPlace) {
		return nil
	}
	//mutate:replace TestDeletionKeepsTargetsThatOthersMayUse target.name != link.name => false
	if err != nil || !target.isFormer || target.realPath == link.realPath || target.name != link.name {
		return err
	}
	isShared := false
	err = s.Links(ctx, func(from, to string) {
		isShared = isShared || filepath.Base(to) == target.name && filepath.Base(from) != link.name
	})
	//mutate:replace TestDeletionKeepsTargetsThatOthersMayUse isShared => false
	if err != nil || isShared {
		return err
	}
	if err := s.deleteFile(ctx, target); !errors.Is(err, backends.ErrNotFound) {
		return err
	}
	return nil
}

// Links calls fn with the paths of each symbolic link in the folders and of its target.
func (s *Store) Links(ctx context.Context, fn func(from, to string)) error {
	var faults error
	for _, d := range s.all {
		o, err := d.opened()
		if err == nil {
			err = o.forEachLink(ctx, fn)
		}
		if isFault(err) {
			faults = errors.Join(faults, err)
		}
	}
	return faults
}

func (o *folderState) forEachLink(ctx context.Context, fn func(from, to string)) error {
	var entries []fs.DirEntry
	err := o.callsFor(reads, ".").callLong(ctx, func() (err error) {
		entries, err = os.ReadDir(o.path) // os.Root would ask the server about each entry
		return err
	}, nil)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.Type() != fs.ModeSymlink {
			continue
		}
		from := filepath.Join(o.path, e.Name())
		to, err := o.gate.For(reads, e.Name()).Get(ctx, func() (string, error) { return followLinks(from), nil }, nil)
		if err != nil {
			return translateError(err)
		}
		fn(from, to)
	}
	return nil
}
