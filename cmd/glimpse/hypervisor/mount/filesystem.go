package mount

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"glimpse/cmd/glimpse/hypervisor/hostdisk"
	"glimpse/registry/base/pause"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sync/singleflight"
	"golang.org/x/sys/unix"
)

// cacheTime is how long the kernel keeps attributes. It notices changes through the mount at once.
const cacheTime = time.Second

// fileSystem passes requests through to the real folder, and adds the disks. The kernel has checked the
// permissions of the caller.
type fileSystem struct {
	fuse.RawFileSystem // answers "not implemented"; the kernel then uses other requests

	root   int
	device [2]uint32
	owner  fuse.Owner // of the folder
	disks  Disks
	users  map[uint32]bool
	nova   *novaHost // may be nil
	log    *slog.Logger

	// repeated has the requests that the previous worker may have executed.
	repeated sync.Map

	isStopping   func() bool // reports whether the mount waits for its end
	readsInSlots atomic.Int32
	retries      singleflight.Group // of reopenDisk

	mu         sync.Mutex
	dirEntries map[uint64]dirEntry
	removed    map[uint64]bool // files that have a removedName

	files   handles[*os.File]
	opened  handles[Disk]
	folders handles[*openFolder]

	inherited       handles[Disk] // see inheritDisks
	inheritedClosed chan struct{} // a process has closed the file of such a disk
}

func newFileSystem(root int, disks Disks, users []uint32, log *slog.Logger) (*fileSystem, error) {
	f := &fileSystem{RawFileSystem: fuse.NewDefaultRawFileSystem(), root: root, disks: disks, log: log}
	f.isStopping, f.inheritedClosed = func() bool { return false }, make(chan struct{}, 1)
	st, err := stat(root, "")
	if err != nil {
		return nil, err
	}
	f.device, f.owner = [2]uint32{st.Dev_major, st.Dev_minor}, fuse.Owner{Uid: st.Uid, Gid: st.Gid}
	f.users = map[uint32]bool{0: true, st.Uid: true}
	for _, u := range users {
		f.users[u] = true
	}
	found, err := f.scan()
	f.dirEntries, f.removed = found.entries, found.removed
	return f, err
}

// toStatus returns the error number of an error.
func toStatus(err error) fuse.Status {
	if err == nil {
		return fuse.OK
	}
	if number, ok := errors.AsType[syscall.Errno](err); ok {
		return fuse.Status(number)
	}
	return fuse.EIO
}

func (f *fileSystem) isRepeated(h *fuse.InHeader) bool {
	_, ok := f.repeated.Load(h.Unique)
	return ok
}

// unlessRepeated returns an error, except for the one that a repeated request gets if the previous worker has executed it.
func (f *fileSystem) unlessRepeated(h *fuse.InHeader, err, repeated error) error {
	if errors.Is(err, repeated) && f.isRepeated(h) {
		return nil
	}
	return err
}

// link returns a path to an open descriptor, for system calls that don't accept one without access.
func link(fd int) string { return fmt.Sprintf("/proc/self/fd/%d", fd) }

func (f *fileSystem) Lookup(cancel <-chan struct{}, h *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	if isHidden(name) {
		return fuse.ENOENT
	}
	return toStatus(f.at(h.NodeId, func(folder int) error {
		st, err := stat(folder, name)
		if errors.Is(err, unix.ENOENT) && h.NodeId == rootNode && hostdisk.IsName(name) {
			return f.lookupDisk(cancel, h, name, out)
		}
		if err != nil {
			return err
		}
		return f.setEntry(dirEntry{h.NodeId, name}, st, out)
	}))
}

// Forget is called when nobody uses a file any more.
func (f *fileSystem) Forget(node, _ uint64) {
	f.files.drop(node)
	f.opened.drop(node)
	f.inherited.drop(node)
	f.mu.Lock()
	p, removed := f.dirEntries[node], f.removed[node]
	delete(f.dirEntries, node)
	delete(f.removed, node)
	f.mu.Unlock()
	if removed {
		f.removeLeftover(removedName(node, p))
	}
}

func (f *fileSystem) GetAttr(_ <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	return toStatus(f.at(in.NodeId, func(fd int) error { return f.getAttr(fd, out) }))
}

func (f *fileSystem) getAttr(fd int, out *fuse.AttrOut) error {
	st, err := stat(fd, "")
	if err != nil {
		return err
	}
	f.setAttr(st, &out.Attr)
	out.SetTimeout(cacheTime)
	return nil
}

func (f *fileSystem) SetAttr(_ <-chan struct{}, in *fuse.SetAttrIn, out *fuse.AttrOut) fuse.Status {
	return toStatus(f.at(in.NodeId, func(fd int) error {
		if size, ok := in.GetSize(); ok {
			if err := f.useFile(in.NodeId, func(file *os.File) error { return file.Truncate(int64(size)) }); err != nil {
				return err
			}
		}
		uid, hasUID := in.GetUID()
		gid, hasGID := in.GetGID()
		if hasUID || hasGID {
			if err := unix.Fchownat(fd, "", int(int32(uid)), int(int32(gid)), unix.AT_EMPTY_PATH); err != nil {
				return err
			}
		}
		if mode, ok := in.GetMode(); ok { // after the change of the owner, which removes the setuid bit
			if err := unix.Fchmodat(unix.AT_FDCWD, link(fd), mode, 0); err != nil {
				return err
			}
		}
		if in.Valid&(fuse.FATTR_ATIME|fuse.FATTR_MTIME) != 0 {
			times := []unix.Timespec{
				newTime(in.Valid, fuse.FATTR_ATIME, fuse.FATTR_ATIME_NOW, in.Atime, in.Atimensec),
				newTime(in.Valid, fuse.FATTR_MTIME, fuse.FATTR_MTIME_NOW, in.Mtime, in.Mtimensec),
			}
			if err := unix.UtimesNanoAt(unix.AT_FDCWD, link(fd), times, 0); err != nil {
				return err
			}
			f.completeDisk(in.NodeId)
		}
		return f.getAttr(fd, out)
	}))
}

func newTime(valid, set, now uint32, sec uint64, nsec uint32) unix.Timespec {
	switch {
	case valid&now != 0:
		return unix.Timespec{Nsec: unix.UTIME_NOW}
	case valid&set != 0:
		return unix.Timespec{Sec: int64(sec), Nsec: int64(nsec)}
	}
	return unix.Timespec{Nsec: unix.UTIME_OMIT}
}

// create makes a new file, and gives it to the caller. A repeated request has possibly made it already:
// the kernel lets nobody else change the folder before the answer.
func (f *fileSystem) create(h *fuse.InHeader, name string, out *fuse.EntryOut, mode uint32, makeFile func(folder int) error) fuse.Status {
	if isHidden(name) {
		return fuse.EPERM
	}
	return toStatus(f.at(h.NodeId, func(folder int) error {
		if err := f.unlessRepeated(h, makeFile(folder), unix.EEXIST); err != nil {
			return err
		}
		if mode != 0 {
			if err := setOwner(folder, name, h.Owner, mode); err != nil {
				return err
			}
		}
		st, err := stat(folder, name)
		if err != nil {
			return err
		}
		return f.setEntry(dirEntry{h.NodeId, name}, st, out)
	}))
}

// setOwner gives a new file to a user. In folders with the setgid bit, the file keeps the group of the
// folder.
func setOwner(folder int, name string, owner fuse.Owner, mode uint32) error {
	gid := int(owner.Gid)
	if st, err := stat(folder, ""); err != nil {
		return err
	} else if st.Mode&unix.S_ISGID != 0 {
		gid = -1
	}
	if err := unix.Fchownat(folder, name, int(owner.Uid), gid, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return err
	}
	if mode&(unix.S_ISUID|unix.S_ISGID) == 0 || mode&unix.S_IFMT == unix.S_IFLNK {
		return nil
	}
	return unix.Fchmodat(folder, name, mode&0o7777, 0)
}

func (f *fileSystem) Mknod(_ <-chan struct{}, in *fuse.MknodIn, name string, out *fuse.EntryOut) fuse.Status {
	return f.create(&in.InHeader, name, out, in.Mode, func(folder int) error { return unix.Mknodat(folder, name, in.Mode, int(in.Rdev)) })
}

func (f *fileSystem) Mkdir(_ <-chan struct{}, in *fuse.MkdirIn, name string, out *fuse.EntryOut) fuse.Status {
	return f.create(&in.InHeader, name, out, in.Mode|unix.S_IFDIR, func(folder int) error { return unix.Mkdirat(folder, name, in.Mode) })
}

func (f *fileSystem) Symlink(_ <-chan struct{}, h *fuse.InHeader, target, name string, out *fuse.EntryOut) fuse.Status {
	return f.create(h, name, out, unix.S_IFLNK, func(folder int) error { return unix.Symlinkat(target, folder, name) })
}

func (f *fileSystem) Link(_ <-chan struct{}, in *fuse.LinkIn, name string, out *fuse.EntryOut) fuse.Status {
	if _, ok := f.disk(in.Oldnodeid); ok {
		return fuse.EXDEV
	}
	return f.create(&in.InHeader, name, out, 0, func(folder int) error {
		return f.at(in.Oldnodeid, func(fd int) error { return unix.Linkat(unix.AT_FDCWD, link(fd), folder, name, unix.AT_SYMLINK_FOLLOW) })
	})
}

func (f *fileSystem) Create(_ <-chan struct{}, in *fuse.CreateIn, name string, out *fuse.CreateOut) fuse.Status {
	code := f.create(&in.InHeader, name, &out.EntryOut, in.Mode, func(folder int) error {
		fd, err := unix.Openat(folder, name, unix.O_CREAT|unix.O_EXCL|unix.O_RDWR|unix.O_NOFOLLOW|unix.O_CLOEXEC, in.Mode)
		if err == nil {
			unix.Close(fd)
		}
		return err
	})
	if code == fuse.Status(unix.EEXIST) && in.Flags&unix.O_EXCL == 0 {
		code = f.Lookup(nil, &in.InHeader, name, &out.EntryOut)
	}
	if !code.Ok() {
		return code
	}
	open := fuse.OpenIn{InHeader: in.InHeader, Flags: in.Flags}
	open.NodeId = out.NodeId
	return f.Open(nil, &open, &out.OpenOut)
}

func (f *fileSystem) Readlink(_ <-chan struct{}, h *fuse.InHeader) (target []byte, code fuse.Status) {
	code = toStatus(f.at(h.NodeId, func(fd int) error {
		buffer := make([]byte, unix.PathMax)
		n, err := unix.Readlinkat(fd, "", buffer)
		target = buffer[:max(n, 0)]
		return err
	}))
	return target, code
}

func (f *fileSystem) Open(_ <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	out.OpenFlags = fuse.FOPEN_KEEP_CACHE // the kernel knows all changes
	if sha1, ok := f.disk(in.NodeId); ok {
		if in.Flags&unix.O_ACCMODE != unix.O_RDONLY {
			return fuse.EROFS // libvirt continues after this error only
		}
		//mutate:false TestOnlySomeUsersCanReadDisk
		if !f.users[in.Uid] {
			return fuse.EACCES
		}
		f.opened.countOpen(in.NodeId, 1)
		_, _ = f.openDisk(noWait, in.NodeId, sha1) // makes the caller a user; after an error, the first read does so
		return fuse.OK
	}
	if err := f.useFile(in.NodeId, func(*os.File) error { return nil }); err != nil {
		return toStatus(err)
	}
	f.files.countOpen(in.NodeId, 1)
	return fuse.OK
}

func (f *fileSystem) Release(_ <-chan struct{}, in *fuse.ReleaseIn) {
	f.files.countOpen(in.NodeId, -1)
	f.opened.countOpen(in.NodeId, -1)
	if _, ok := f.inherited.get(in.NodeId); ok {
		pause.Wake(f.inheritedClosed)
	}
}

// useFile calls do with the file behind a node. All processes that have opened the file share one
// descriptor. A new worker opens it again.
func (f *fileSystem) useFile(node uint64, do func(*os.File) error) error {
	for {
		file, ok := f.files.get(node)
		if !ok {
			if _, isDisk := f.disk(node); isDisk {
				return unix.EROFS
			}
			opened, err := f.openFile(node)
			if err != nil {
				return err
			}
			file = f.files.add(node, opened)
		}
		if err := do(file); !errors.Is(err, os.ErrClosed) {
			return err
		}
	}
}

func (f *fileSystem) openFile(node uint64) (file *os.File, err error) {
	err = f.at(node, func(fd int) error {
		if file, err = os.OpenFile(link(fd), os.O_RDWR, 0); err != nil { // a file that nobody can write, such as a running program
			file, err = os.Open(link(fd))
		}
		return err
	})
	return file, err
}

func (f *fileSystem) Read(cancel <-chan struct{}, in *fuse.ReadIn, buffer []byte) (fuse.ReadResult, fuse.Status) {
	if sha1, ok := f.disk(in.NodeId); ok {
		n, code := f.readDisk(cancel, in, sha1, buffer)
		return fuse.ReadResultData(buffer[:n]), code
	}
	n := 0
	err := f.useFile(in.NodeId, func(file *os.File) (err error) {
		if n, err = file.ReadAt(buffer, int64(in.Offset)); errors.Is(err, io.EOF) {
			err = nil
		}
		return err
	})
	return fuse.ReadResultData(buffer[:n]), toStatus(err)
}

func (f *fileSystem) Write(_ <-chan struct{}, in *fuse.WriteIn, data []byte) (written uint32, code fuse.Status) {
	err := f.useFile(in.NodeId, func(file *os.File) error {
		n, err := file.WriteAt(data, int64(in.Offset))
		written = uint32(n)
		if n > 0 && !errors.Is(err, os.ErrClosed) {
			return nil // the caller writes the rest again, and then gets the error
		}
		return err
	})
	return written, toStatus(err)
}

func (f *fileSystem) Lseek(cancel <-chan struct{}, in *fuse.LseekIn, out *fuse.LseekOut) fuse.Status {
	if sha1, ok := f.disk(in.NodeId); ok {
		return f.seekDisk(cancel, in, sha1, out)
	}
	return toStatus(f.useFile(in.NodeId, func(file *os.File) error {
		offset, err := file.Seek(int64(in.Offset), int(in.Whence))
		out.Offset = uint64(offset)
		return err
	}))
}

func (f *fileSystem) Flush(<-chan struct{}, *fuse.FlushIn) fuse.Status { return fuse.OK }

func (f *fileSystem) Fsync(_ <-chan struct{}, in *fuse.FsyncIn) fuse.Status {
	if _, ok := f.disk(in.NodeId); ok {
		return fuse.OK
	}
	return toStatus(f.useFile(in.NodeId, (*os.File).Sync))
}

func (f *fileSystem) Fallocate(_ <-chan struct{}, in *fuse.FallocateIn) fuse.Status {
	return toStatus(f.useFile(in.NodeId, func(file *os.File) error {
		c, err := file.SyscallConn()
		if err != nil {
			return err
		}
		failed := c.Control(func(fd uintptr) {
			err = unix.Fallocate(int(fd), in.Mode, int64(in.Offset), int64(in.Length))
		})
		return errors.Join(failed, err)
	}))
}

func (f *fileSystem) GetXAttr(_ <-chan struct{}, h *fuse.InHeader, name string, value []byte) (size uint32, code fuse.Status) {
	return f.readXAttr(h.NodeId, func(path string) (int, error) { return unix.Getxattr(path, name, value) })
}

func (f *fileSystem) ListXAttr(_ <-chan struct{}, h *fuse.InHeader, list []byte) (size uint32, code fuse.Status) {
	return f.readXAttr(h.NodeId, func(path string) (int, error) { return unix.Listxattr(path, list) })
}

func (f *fileSystem) readXAttr(node uint64, read func(path string) (int, error)) (size uint32, code fuse.Status) {
	code = toStatus(f.at(node, func(fd int) error {
		n, err := read(link(fd))
		size = uint32(max(n, 0))
		return err
	}))
	return size, code
}

func (f *fileSystem) SetXAttr(_ <-chan struct{}, in *fuse.SetXAttrIn, name string, value []byte) fuse.Status {
	return toStatus(f.at(in.NodeId, func(fd int) error {
		return f.unlessRepeated(&in.InHeader, unix.Setxattr(link(fd), name, value, int(in.Flags)), unix.EEXIST)
	}))
}

func (f *fileSystem) RemoveXAttr(_ <-chan struct{}, h *fuse.InHeader, name string) fuse.Status {
	return toStatus(f.at(h.NodeId, func(fd int) error { return f.unlessRepeated(h, unix.Removexattr(link(fd), name), unix.ENODATA) }))
}

func (f *fileSystem) StatFs(_ <-chan struct{}, _ *fuse.InHeader, out *fuse.StatfsOut) fuse.Status {
	var s syscall.Statfs_t
	err := syscall.Fstatfs(f.root, &s)
	out.FromStatfsT(&s)
	return toStatus(err)
}
