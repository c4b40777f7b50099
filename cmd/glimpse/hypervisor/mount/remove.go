package mount

import (
	"errors"

	"glimpse/cmd/glimpse/hypervisor/hostdisk"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// Unlink hides a file until the kernel forgets it. A process may have it open, and a new worker could not
// open a deleted file again.
func (f *fileSystem) Unlink(_ <-chan struct{}, h *fuse.InHeader, name string) fuse.Status {
	if isHidden(name) {
		return fuse.ENOENT
	}
	return toStatus(f.at(h.NodeId, func(folder int) error {
		found := f.isRepeated(h)
		for _, p := range dirEntriesOf(h.NodeId, name) {
			err := f.hide(folder, p, unix.Renameat)
			if err != nil && !errors.Is(err, unix.ENOENT) {
				return err
			}
			found = found || err == nil
		}
		if !found {
			return unix.ENOENT
		}
		return nil
	}))
}

// dirEntriesOf returns where the content of a name can be: a file, and an offered disk that it covers.
func dirEntriesOf(folder uint64, name string) []dirEntry {
	list := []dirEntry{{folder, name}}
	if folder == rootNode && hostdisk.IsName(name) {
		list = append(list, dirEntry{rootNode, diskPrefix + name})
	}
	return list
}

// hide gives a file its removedName, with unix.Renameat or unix.Linkat.
func (f *fileSystem) hide(folder int, p dirEntry, move func(int, string, int, string) error) error {
	st, err := stat(folder, p.name)
	if err != nil {
		return err
	}
	if st.Mode&unix.S_IFMT == unix.S_IFDIR {
		return unix.EISDIR
	}
	f.mu.Lock()
	wasRemoved := f.removed[st.Ino]
	f.removed[st.Ino] = true
	f.mu.Unlock()
	if wasRemoved { // it had another name too
		return unix.Unlinkat(folder, p.name, 0)
	}
	hidden := removedName(st.Ino, p)
	if err := move(folder, p.name, f.root, hidden); err != nil && !errors.Is(err, unix.EEXIST) {
		f.mu.Lock()
		delete(f.removed, st.Ino)
		f.mu.Unlock()
		return err
	}
	f.setDirEntry(st.Ino, dirEntry{rootNode, hidden})
	return nil
}

// removeLeftovers deletes the hidden files of a connection that has ended.
func (f *fileSystem) removeLeftovers() {
	f.mu.Lock()
	var names []string
	for inode := range f.removed {
		names = append(names, removedName(inode, f.dirEntries[inode]))
		delete(f.dirEntries, inode)
	}
	clear(f.removed)
	f.mu.Unlock()
	for _, name := range names {
		f.removeLeftover(name)
	}
}

// removeLeftover deletes a hidden file. For a disk, it first deletes the data, so that the next worker continues if
// this one ends.
func (f *fileSystem) removeLeftover(name string) {
	if sha1, ok := (dirEntry{rootNode, name}).disk(); ok {
		f.removeData(sha1)
	}
	if err := unix.Unlinkat(f.root, name, 0); err != nil && !errors.Is(err, unix.ENOENT) {
		f.log.Warn("a deleted file still needs space", "file", name, "error", err)
	}
}

func (f *fileSystem) Rmdir(_ <-chan struct{}, h *fuse.InHeader, name string) fuse.Status {
	return toStatus(f.at(h.NodeId, func(folder int) error {
		return f.unlessRepeated(h, unix.Unlinkat(folder, name, unix.AT_REMOVEDIR), unix.ENOENT)
	}))
}

func (f *fileSystem) Rename(_ <-chan struct{}, in *fuse.RenameIn, from, to string) fuse.Status {
	if isHidden(from) || isHidden(to) || in.Flags&^unix.RENAME_NOREPLACE != 0 {
		return fuse.EINVAL // an exchange can't be repeated
	}
	return toStatus(f.at(in.NodeId, func(source int) error {
		return f.at(in.Newdir, func(target int) error { return f.rename(in, source, from, target, to) })
	}))
}

func (f *fileSystem) rename(in *fuse.RenameIn, source int, from string, target int, to string) error {
	st, err := stat(source, from)
	if errors.Is(err, unix.ENOENT) {
		if _, err := stat(target, to); err == nil && f.isRepeated(&in.InHeader) {
			return nil
		}
		if list := dirEntriesOf(in.NodeId, from); len(list) > 1 {
			if _, err := stat(f.root, list[1].name); err == nil {
				return unix.EXDEV // tools then copy the disk
			}
		}
	}
	if err != nil {
		return err
	}
	if in.Flags&unix.RENAME_NOREPLACE == 0 {
		if err := f.hideTarget(st, target, dirEntry{in.Newdir, to}); err != nil {
			return err
		}
	}
	if err := unix.Renameat2(source, from, target, to, uint(in.Flags)); err != nil {
		return err
	}
	f.setDirEntry(st.Ino, dirEntry{in.Newdir, to})
	return nil
}

// hideTarget keeps a file that a rename will replace, because it may be open.
func (f *fileSystem) hideTarget(source unix.Statx_t, folder int, p dirEntry) error {
	st, err := stat(folder, p.name)
	if err == nil && st.Ino != source.Ino && st.Mode&unix.S_IFMT != unix.S_IFDIR && source.Mode&unix.S_IFMT != unix.S_IFDIR {
		err = f.hide(folder, p, func(d int, name string, root int, hidden string) error { return unix.Linkat(d, name, root, hidden, 0) })
	}
	if list := dirEntriesOf(p.parent, p.name); len(list) > 1 && (err == nil || errors.Is(err, unix.ENOENT)) {
		err = f.hide(f.root, list[1], unix.Renameat)
	}
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	return err
}
