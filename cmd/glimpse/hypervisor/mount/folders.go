package mount

import (
	"strings"
	"sync"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// openFolder is a folder whose files are listed.
type openFolder struct {
	mu       sync.Mutex
	fd       int
	position uint64
}

func (o *openFolder) Close() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	fd := o.fd
	o.fd = -1
	return unix.Close(fd)
}

func (f *fileSystem) openFolder(node uint64) (o *openFolder, err error) {
	err = f.at(node, func(name int) error {
		fd, err := unix.Openat(name, ".", unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		o = &openFolder{fd: fd}
		return err
	})
	return o, err
}

// OpenDir uses the number of the request as the handle. It is unique for the connection, also after a
// restart.
func (f *fileSystem) OpenDir(_ <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	o, err := f.openFolder(in.NodeId)
	if err != nil {
		return toStatus(err)
	}
	out.Fh = in.Unique
	f.folders.add(out.Fh, o)
	return fuse.OK
}

func (f *fileSystem) ReleaseDir(in *fuse.ReleaseIn) { f.folders.drop(in.Fh) }

func (f *fileSystem) FsyncDir(_ <-chan struct{}, in *fuse.FsyncIn) fuse.Status {
	o, err := f.openFolder(in.NodeId)
	if err != nil {
		return toStatus(err)
	}
	defer o.Close()
	return toStatus(unix.Fsync(o.fd))
}

// ReadDir lists the files of the real folder. Instead of the hidden file of a disk, it lists the disk.
func (f *fileSystem) ReadDir(_ <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	o, ok := f.folders.get(in.Fh)
	if !ok {
		opened, err := f.openFolder(in.NodeId)
		if err != nil {
			return toStatus(err)
		}
		o = f.folders.add(in.Fh, opened)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.position != in.Offset {
		if _, err := unix.Seek(o.fd, int64(in.Offset), unix.SEEK_SET); err != nil {
			return toStatus(err)
		}
	}
	buffer := make([]byte, in.Size)
	for len(out.Bytes()) == 0 {
		n, err := unix.Getdents(o.fd, buffer)
		if n <= 0 {
			return toStatus(err)
		}
		for b := buffer[:n]; len(b) > 0; {
			var e fuse.DirEntry
			b = b[e.Parse(b):]
			o.position = e.Off
			if in.NodeId == rootNode && isHidden(e.Name) {
				name, isDisk := strings.CutPrefix(e.Name, diskPrefix)
				if _, err := stat(f.root, name); !isDisk || err == nil {
					continue
				}
				e.Name = name
			}
			if !out.AddDirEntry(e) {
				o.position = ^uint64(0) // the next request continues with this entry
				return fuse.OK
			}
		}
	}
	return fuse.OK
}
