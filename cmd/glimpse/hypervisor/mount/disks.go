package mount

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"sync"
	"time"

	"glimpse/cmd/glimpse/hypervisor/hostdisk"
	"glimpse/registry/base/pause"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

const (
	// findTimeout limits how long Nova waits before it downloads an image itself.
	findTimeout = 5 * time.Second
	// retryDelay is the time between two attempts to read a disk.
	retryDelay = time.Second
)

// lookupDisk answers a request for the disk of an image. In any doubt there is no such file.
func (f *fileSystem) lookupDisk(cancel <-chan struct{}, h *fuse.InHeader, sha1 string, out *fuse.EntryOut) error {
	if f.withdrawDamaged(sha1) {
		return unix.ENOENT
	}
	p := dirEntry{rootNode, diskPrefix + sha1}
	st, err := stat(f.root, p.name)
	known := err == nil
	//mutate:false TestOnlySomeUsersCanReadDisk
	if !known && !f.users[h.Uid] {
		return unix.ENOENT
	}
	// The guests of a new disk would lose their backing file with the mount.
	//mutate:false TestStoppingMountOffersNoNewDisk
	if !known && f.isStopping() {
		return unix.ENOENT
	}
	if !known && !f.nova.wants(sha1) {
		return unix.ENOENT
	}
	if _, isOpen := f.opened.get(st.Ino); known && isOpen {
		return f.setEntry(p, st, out)
	}
	ctx, end := newCallerContext(cancel, h)
	defer end()
	ctx, stop := context.WithTimeout(ctx, findTimeout)
	defer stop()
	disk, err := f.disks.Find(ctx, sha1)
	switch {
	case err == nil:
		defer disk.Close()
		if !known {
			err = readBeginning(ctx, disk)
		}
		if err == nil && !known && f.isStopping() {
			err = errors.New("the mount stops")
		}
		if err == nil && (!known || int64(st.Size) != disk.Size()) {
			st, err = f.createDisk(p.name, disk.Size())
		}
	case known && errors.Is(err, hostdisk.ErrNoDisk):
		_ = f.hide(f.root, p, unix.Renameat)
	case known:
		err = nil // guests use it; their reads wait
	}
	if err == nil {
		return f.setEntry(p, st, out)
	}
	switch {
	case !errors.Is(err, hostdisk.ErrNoDisk):
		f.removeData(sha1)
		f.log.Warn("Nova downloads an image itself, because its disk can't be offered", "disk", sha1, "error", err)
	case err != hostdisk.ErrNoDisk: //nolint:errorlint // only a wrapped error has the answer of a node
		f.log.Info("Nova downloads an image itself, because a node refuses its disk", "disk", sha1, "reason", err)
	}
	return unix.ENOENT
}

// offerDisks offers all disks of this host. If the host loses power during a lookup, it has a disk that Nova does not
// see. When the disk is offered, Nova deletes it after the same time as other unused images.
func (f *fileSystem) offerDisks() {
	for _, sha1 := range f.disks.Names() {
		if _, err := stat(f.root, diskPrefix+sha1); err == nil {
			continue
		}
		disk, err := f.disks.Find(context.Background(), sha1)
		if err == nil {
			_, err = f.createDisk(diskPrefix+sha1, disk.Size())
			_ = disk.Close()
		}
		if err != nil {
			f.log.Warn("an unused disk needs space until the next start", "disk", sha1, "error", err)
		}
	}
}

// removeData deletes the data of a disk from this host, unless the disk is offered, or was deleted while a guest uses
// it. Otherwise, it would stay for ever: Nova deletes only files that it sees.
func (f *fileSystem) removeData(sha1 string) {
	if _, err := stat(f.root, diskPrefix+sha1); err == nil || f.isDeletedInUse(sha1) {
		return
	}
	if err := f.disks.Remove(sha1); err != nil && !errors.Is(err, hostdisk.ErrNoDisk) {
		f.log.Warn("a deleted disk still needs space", "disk", sha1, "error", err)
	}
}

// isDeletedInUse reports whether the kernel still knows a deleted file of this disk. After a restart of the worker,
// Disks doesn't know the users of this file before they read it.
func (f *fileSystem) isDeletedInUse(sha1 string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for inode := range f.removed {
		if name, ok := f.dirEntries[inode].disk(); ok && name == sha1 {
			return true
		}
	}
	return false
}

// readBeginning fetches the first 256 KiB. Nova itself reads them before it starts a guest. All of nova-compute
// stops during that read, so the data must be on this host before Nova sees the file.
func readBeginning(ctx context.Context, disk Disk) error {
	_, err := disk.ReadAt(ctx, make([]byte, 256<<10), 0)
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// createDisk creates the hidden file of a disk. The size comes last: it shows that the file is complete.
func (f *fileSystem) createDisk(name string, size int64) (unix.Statx_t, error) {
	fd, err := unix.Openat(f.root, name, unix.O_CREAT|unix.O_RDWR|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o444)
	if err != nil {
		return unix.Statx_t{}, err
	}
	defer unix.Close(fd)
	if err := errors.Join(unix.Fchown(fd, int(f.owner.Uid), int(f.owner.Gid)), unix.Ftruncate(fd, size)); err != nil {
		return unix.Statx_t{}, err
	}
	return stat(fd, "")
}

// readDisk reads a disk for a request in a slot. It returns mustPark if the data is missing, and too many reads wait in
// slots.
func (f *fileSystem) readDisk(cancel <-chan struct{}, in *fuse.ReadIn, sha1 string, buffer []byte) (int, fuse.Status) {
	defer f.readsInSlots.Add(-1)
	if f.readsInSlots.Add(1) > maxReadsInSlots {
		return f.readStored(in, sha1, buffer)
	}
	ctx, end := newCallerContext(cancel, &in.InHeader)
	defer end()
	return f.awaitDisk(ctx, in, sha1, buffer)
}

// awaitDisk waits until it has the data or ctx ends. An error would damage the guest's file system. Only a damaged
// image causes one, because its data will never arrive.
func (f *fileSystem) awaitDisk(ctx context.Context, in *fuse.ReadIn, sha1 string, buffer []byte) (int, fuse.Status) {
	for node, attempts := in.NodeId, 0; ; attempts++ {
		disk, err := f.openDisk(noWait, node, sha1)
		if err == nil {
			var n int
			n, err = disk.ReadAt(ctx, buffer, int64(in.Offset))
			if err == nil || errors.Is(err, io.EOF) {
				return n, fuse.OK
			}
		}
		if errors.Is(err, hostdisk.ErrDamaged) {
			return 0, fuse.EIO
		}
		if ctx.Err() != nil {
			return 0, fuse.EINTR
		}
		if current, ok := f.opened.get(node); disk != nil && (!ok || current != disk) {
			continue // it was closed meanwhile
		}
		select {
		case <-f.retries.DoChan(sha1, func() (any, error) { f.reopenDisk(node, sha1, attempts == 0); return nil, nil }):
		case <-ctx.Done():
		}
	}
}

// reopenDisk asks the nodes for a disk that this host has lost. All reads of the disk share the attempt. The attempt
// can outlive these reads and the file, so it leaves the disk closed.
func (f *fileSystem) reopenDisk(node uint64, sha1 string, isFirst bool) {
	if !isFirst {
		time.Sleep(retryDelay)
	}
	disk, err := f.disks.Find(context.Background(), sha1)
	if err != nil {
		if isFirst {
			f.log.Warn("a read waits", "disk", sha1, "error", err)
		}
		return
	}
	_ = disk.Close()
	if _, exists := f.disk(node); !exists {
		f.removeData(sha1)
	}
}

// seekDisk finds the next hole or the next data of a disk. The kernel sends no other requests to seek.
func (f *fileSystem) seekDisk(cancel <-chan struct{}, in *fuse.LseekIn, sha1 string, out *fuse.LseekOut) fuse.Status {
	ctx, end := newCallerContext(cancel, &in.InHeader)
	defer end()
	disk, ok := f.opened.get(in.NodeId)
	if !ok {
		opening, stop := context.WithTimeout(ctx, findTimeout)
		defer stop()
		var err error
		if disk, err = f.openDisk(opening, in.NodeId, sha1); err != nil {
			return fuse.EINVAL // the caller then reads everything, and waits for the disk
		}
	}
	off := int64(in.Offset)
	if off < 0 || off >= disk.Size() {
		return fuse.Status(unix.ENXIO)
	}
	for off < disk.Size() {
		next, isHole := disk.FindExtent(ctx, off)
		if isHole == (in.Whence == unix.SEEK_HOLE) {
			break
		}
		off = next
	}
	if off == disk.Size() && in.Whence == unix.SEEK_DATA {
		return fuse.Status(unix.ENXIO)
	}
	out.Offset = uint64(off)
	return fuse.OK
}

func (f *fileSystem) openDisk(ctx context.Context, node uint64, sha1 string) (Disk, error) {
	if disk, ok := f.opened.get(node); ok {
		return disk, nil
	}
	disk, err := f.disks.Find(ctx, sha1)
	if err != nil {
		return nil, err
	}
	return f.opened.add(node, disk), nil
}

// completeDisk fetches the rest of a disk in the background. Nova updates the times of an image when a
// guest uses it.
func (f *fileSystem) completeDisk(node uint64) {
	sha1, ok := f.disk(node)
	if !ok {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), findTimeout)
	defer cancel()
	if disk, err := f.disks.Find(ctx, sha1); err == nil {
		disk.Complete()
		_ = disk.Close()
	}
}

// callerContext ends when the caller of a request is killed. Other signals don't end it: programs don't expect
// that reading a file is interrupted. It watches the caller only after the first call of Done. So a read of data
// that this host has needs no goroutine.
type callerContext struct {
	context.Context
	watch func()
}

// Done implements context.Context.
func (c callerContext) Done() <-chan struct{} {
	c.watch()
	return c.Context.Done()
}

// newCallerContext returns a callerContext, and a function that ends it.
func newCallerContext(cancel <-chan struct{}, h *fuse.InHeader) (context.Context, func()) {
	ctx, end := context.WithCancel(context.Background())
	thread := h.Pid
	return callerContext{ctx, sync.OnceFunc(func() {
		go func() {
			defer end()
			awaitKill(ctx, cancel, thread)
		}()
	})}, end
}

// awaitKill waits until the caller of a request is killed or ctx ends.
func awaitKill(ctx context.Context, cancel <-chan struct{}, thread uint32) {
	select {
	case <-cancel:
	case <-time.After(retryDelay): // the kernel doesn't report an interrupt of direct reads
	case <-ctx.Done():
		return
	}
	process := processOf(thread)
	for !isKilled(thread, process) && pause.For(ctx, retryDelay) == nil {
	}
}

// statusField returns a value from the status file of a thread, or "". Each waiting read in a slot needs this every
// second, so a regular expression would cost too much.
func statusField(status []byte, name string) string {
	_, rest, _ := bytes.Cut(status, []byte("\n"+name+":"))
	value, _, _ := bytes.Cut(rest, []byte("\n"))
	return string(bytes.TrimSpace(value))
}

// processOf returns the process of a thread, or "" if the thread has ended.
func processOf(thread uint32) string {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", thread))
	return statusField(status, "Tgid")
}

// isKilled reports whether a thread will end before it runs again, or its process ends. A thread that has ended is
// not enough: another one can wait for its asynchronous read.
func isKilled(thread uint32, process string) bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", thread))
	for _, name := range []string{"SigPnd", "ShdPnd"} {
		if signals, _ := strconv.ParseUint(statusField(status, name), 16, 64); signals&(1<<(unix.SIGKILL-1)) != 0 {
			return true
		}
	}
	if process == "" {
		return false
	}
	stat, err := os.ReadFile("/proc/" + process + "/stat")
	if err != nil {
		return errors.Is(err, os.ErrNotExist)
	}
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:]) // after the name of the program
	if len(fields) < 7 {
		return false
	}
	flags, _ := strconv.ParseUint(string(fields[6]), 10, 64)
	const exiting = 4 // PF_EXITING
	return flags&exiting != 0
}
