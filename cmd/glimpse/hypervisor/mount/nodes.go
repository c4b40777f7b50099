package mount

import (
	"errors"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

const (
	rootNode = fuse.FUSE_ROOT_ID

	// hiddenPrefix begins the names that only the real folder shows.
	hiddenPrefix  = ".glimpse-"
	diskPrefix    = hiddenPrefix + "disk-"
	removedPrefix = hiddenPrefix + "removed-"
)

// dirEntry is the last known folder and name of a file. The kernel knows files by their inode number.
type dirEntry struct {
	parent uint64
	name   string
}

func isHidden(name string) bool { return strings.HasPrefix(name, hiddenPrefix) }

// disk returns the name of the offered disk behind a directory entry.
func (p dirEntry) disk() (sha1 string, ok bool) {
	if rest, found := strings.CutPrefix(p.name, diskPrefix); found {
		return rest, p.parent == rootNode
	}
	if rest, found := strings.CutPrefix(p.name, removedPrefix); found {
		_, sha1, ok = strings.Cut(rest, "-")
	}
	return sha1, ok
}

// removedName is the name of a file that was deleted while it may be open. It keeps the sha1 of a disk.
func removedName(inode uint64, p dirEntry) string {
	name := removedPrefix + strconv.FormatUint(inode, 10)
	if sha1, ok := p.disk(); ok {
		name += "-" + sha1
	}
	return name
}

// removedInode returns the inode number in a removedName.
func removedInode(name string) (uint64, bool) {
	rest, ok := strings.CutPrefix(name, removedPrefix)
	number, _, _ := strings.Cut(rest, "-")
	inode, err := strconv.ParseUint(number, 10, 64)
	return inode, ok && err == nil
}

// at calls do with a descriptor of a file or folder, which gives no access to its content.
func (f *fileSystem) at(node uint64, do func(fd int) error) error {
	fd, err := f.openNode(node)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return do(fd)
}

func (f *fileSystem) openNode(node uint64) (int, error) {
	for range 3 {
		if name, ok := f.path(node); ok {
			fd, err := unix.Openat2(f.root, name, &unix.OpenHow{
				Flags:   unix.O_PATH | unix.O_NOFOLLOW | unix.O_CLOEXEC,
				Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_SYMLINKS | unix.RESOLVE_NO_XDEV,
			})
			if err == nil {
				st, err := stat(fd, "")
				if err == nil && (node == rootNode || st.Ino == node) {
					return fd, nil
				}
				unix.Close(fd)
			} else if !slices.Contains([]error{unix.ENOENT, unix.ENOTDIR, unix.ELOOP, unix.EAGAIN}, err) {
				return -1, err
			}
		}
		// The file was moved, or its entry was forgotten.
		if err := f.search(node); err != nil {
			return -1, err
		}
	}
	return -1, unix.ESTALE
}

// path returns the path of a node below the root.
func (f *fileSystem) path(node uint64) (string, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	name := "."
	for range 100 {
		if node == rootNode {
			return name, true
		}
		p, ok := f.dirEntries[node]
		if !ok {
			return "", false
		}
		node, name = p.parent, path.Join(p.name, name)
	}
	return "", false
}

func (f *fileSystem) dirEntry(node uint64) (dirEntry, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	p, ok := f.dirEntries[node]
	return p, ok
}

// disk returns the name of the offered disk behind a node.
func (f *fileSystem) disk(node uint64) (sha1 string, ok bool) {
	p, known := f.dirEntry(node)
	if !known && node != rootNode {
		_ = f.at(node, func(int) error { return nil }) // finds the directory entry
		p, _ = f.dirEntry(node)
	}
	return p.disk()
}

func (f *fileSystem) setDirEntry(node uint64, p dirEntry) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.dirEntries[node] = p
}

// search finds the directory entries of a node and of its folders again. It takes nothing else from the scan: other
// files can be deleted meanwhile, and new files can get their inode numbers.
func (f *fileSystem) search(node uint64) error {
	found, err := f.scan()
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for p, ok := found.entries[node]; ok; p, ok = found.entries[node] {
		f.dirEntries[node] = p
		delete(found.entries, node) // folders that were moved during the scan can form a circle
		node = p.parent
	}
	return nil
}

// listing is the result of a scan.
type listing struct {
	entries map[uint64]dirEntry
	removed map[uint64]bool // files that have a removedName
}

// scan lists all files of the real folder.
func (f *fileSystem) scan() (listing, error) {
	found := listing{map[uint64]dirEntry{}, map[uint64]bool{}}
	return found, f.scanFolder(rootNode, ".", found)
}

func (f *fileSystem) scanFolder(node uint64, name string, found listing) error {
	fd, err := unix.Openat(f.root, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) {
		return nil // deleted meanwhile
	}
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	buffer := make([]byte, 32<<10)
	for {
		n, err := unix.Getdents(fd, buffer)
		if errors.Is(err, unix.ENOENT) {
			return nil // deleted since its opening
		}
		if n <= 0 {
			return err
		}
		for b := buffer[:n]; len(b) > 0; {
			var e fuse.DirEntry
			b = b[e.Parse(b):]
			if e.Name == "." || e.Name == ".." {
				continue
			}
			if inode, ok := removedInode(e.Name); ok && node == rootNode {
				found.removed[inode] = true
			}
			// A deleted file can still have another name. That one counts.
			if _, known := found.entries[e.Ino]; !known || !isHidden(e.Name) {
				found.entries[e.Ino] = dirEntry{node, e.Name}
			}
			if e.Mode&unix.S_IFMT == unix.S_IFDIR {
				if err := f.scanFolder(e.Ino, path.Join(name, e.Name), found); err != nil {
					return err
				}
			}
		}
	}
}

func stat(folder int, name string) (st unix.Statx_t, err error) {
	err = unix.Statx(folder, name, unix.AT_SYMLINK_NOFOLLOW|unix.AT_EMPTY_PATH, unix.STATX_BASIC_STATS|unix.STATX_BTIME, &st)
	return st, err
}

// setAttr converts the attributes of a file in the real folder.
func (f *fileSystem) setAttr(st unix.Statx_t, out *fuse.Attr) {
	*out = fuse.Attr{
		Ino: st.Ino, Size: st.Size, Blocks: st.Blocks, Mode: uint32(st.Mode), Nlink: st.Nlink, Blksize: st.Blksize,
		Uid: st.Uid, Gid: st.Gid, Rdev: uint32(unix.Mkdev(st.Rdev_major, st.Rdev_minor)),
		Atime: uint64(st.Atime.Sec), Atimensec: st.Atime.Nsec, Mtime: uint64(st.Mtime.Sec), Mtimensec: st.Mtime.Nsec,
		Ctime: uint64(st.Ctime.Sec), Ctimensec: st.Ctime.Nsec,
	}
	f.mu.Lock()
	if f.removed[st.Ino] && out.Nlink > 0 {
		out.Nlink--
	}
	sha1, isDisk := f.dirEntries[st.Ino].disk()
	f.mu.Unlock()
	if isDisk {
		// With 0 blocks, tools such as tar regard the file as empty. Without a missing block, cp doesn't
		// create holes, and the raw disks of guests would need their full size.
		out.Blocks = max(1, min(uint64(f.disks.StoredSize(sha1))/512, max(st.Size/512, 2)-1))
	}
}

// setEntry answers a request that has found or created a file.
func (f *fileSystem) setEntry(p dirEntry, st unix.Statx_t, out *fuse.EntryOut) error {
	if st.Dev_major != f.device[0] || st.Dev_minor != f.device[1] || st.Ino == rootNode {
		return unix.EXDEV // inode numbers are unique only within one file system
	}
	f.setDirEntry(st.Ino, p)
	f.setAttr(st, &out.Attr)
	out.NodeId = st.Ino
	out.Generation = uint64(st.Btime.Sec)<<30 | uint64(st.Btime.Nsec) // inode numbers are used again
	out.SetEntryTimeout(cacheTime)
	out.SetAttrTimeout(cacheTime)
	return nil
}
