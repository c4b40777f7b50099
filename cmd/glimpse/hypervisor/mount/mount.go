package mount

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"glimpse/registry/base/pause"
	"glimpse/registry/base/systemd"
)

const (
	// maxRestartDelay is the pause between workers that end quickly.
	maxRestartDelay = 200 * time.Millisecond
	// unmountDelay is the time between two attempts to unmount a folder that is in use.
	unmountDelay = time.Second
	// openDisksDelay is the time between two attempts to open the disks.
	openDisksDelay = 30 * time.Second
)

// Disks finds the disks of images. hostdisk.Store does so.
type Disks interface {
	// Find returns the disk of an image, by the SHA-1 sum of its id. The error is hostdisk.ErrNoDisk if there is
	// none. Disks that were found before need no network.
	Find(ctx context.Context, sha1 string) (Disk, error)
	// Names returns the names of all disks that were found before.
	Names() []string
	// IsDamaged reports whether the data of a disk on this host may be wrong.
	IsDamaged(sha1 string) bool
	// Remove deletes the data of a disk from this host, after its last Close. The error is hostdisk.ErrNoDisk if
	// it has none.
	Remove(sha1 string) error
	// StopCompletion ends what Disk.Complete has started, unless the disk is open. It returns false if it is.
	StopCompletion(sha1 string) bool
	// StoredSize returns the space that the data of a disk needs on this host, in bytes.
	StoredSize(sha1 string) int64
}

// Disk is the content of an image as a guest sees it.
type Disk interface {
	Size() int64
	// ReadAt waits for data until ctx ends.
	ReadAt(ctx context.Context, p []byte, off int64) (int, error)
	// FindExtent reports whether the byte at an offset is in a hole, and returns the end of this hole or of the data.
	// Another hole can follow.
	FindExtent(ctx context.Context, off int64) (end int64, isHole bool)
	// Complete fetches the whole disk in the background.
	Complete()
	Close() error
}

// Config describes a mount.
type Config struct {
	Dir string
	// Users may read the offered disks, as well as root and the owner of the folder.
	Users []uint32
	// NovaConfig is the path of nova.conf, which decides whether new disks are offered. The file may be missing.
	NovaConfig string
	// OpenDisks must not wait for the network: guests wait for it after each restart.
	OpenDisks func() (Disks, error)
	Log       *slog.Logger
}

// Run mounts a folder and serves it until it is unmounted. After SIGTERM, it unmounts the folder as soon as
// nobody uses it.
//
// Under systemd, this process is the worker. Otherwise it starts its own program again, with the same
// arguments, as the worker. The worker must then call Run too.
func Run(ctx context.Context, c Config) error {
	stop := make(chan os.Signal, 1)
	if systemd.IsService() {
		signal.Notify(stop, unix.SIGTERM) // from now on, the signal does not end the process
	}
	d, adopted, err := adoptDescriptors()
	if err != nil {
		return err
	}
	if adopted {
		if systemd.IsService() { // systemd starts no worker during a stop, so "systemctl start" has cancelled it
			c.setStopping(d, false)
		}
		return c.serve(d, stop)
	}
	if d, err = createDescriptors(c.Dir); err != nil {
		return err
	}
	if d.isMounted() {
		c.Log.Info("this process has taken over the folder from one that was killed", "folder", c.Dir)
		c.setStopping(d, false)
	}
	if !systemd.IsService() {
		return c.keep(ctx, d)
	}
	// systemd has the descriptors before the first request exists. It must not watch them (FDPOLL=0): it
	// would drop them.
	if err := systemd.Notify("FDSTORE=1\nFDPOLL=0\nFDNAME="+storeName, d.list()...); err != nil {
		return fmt.Errorf("systemd: %w", err)
	}
	return c.serve(d, stop)
}

// serve is the worker. The first one mounts the folder when it is ready.
func (c Config) serve(d descriptors, stop <-chan os.Signal) error {
	//mutate:delete TestContainerKeepsItsDiskAfterUnitStops
	defer runtime.KeepAlive(d) // the garbage collector closes unused files
	isMounted := d.isMounted()
	unix.Umask(0) // requests contain the final mode
	r, err := openRequests(d.requests)
	if err != nil {
		time.Sleep(retryDelay) // systemd starts the next worker at once
		return err
	}
	if !isMounted && r.hasServed() {
		return c.end()
	}
	disks, err := c.OpenDisks()
	if err != nil {
		if !isMounted {
			return err
		}
		c.Log.Error("images that have not arrived can't be read; the next attempt follows soon", "error", err)
		disks = noDisks{err}
		time.AfterFunc(openDisksDelay, func() { os.Exit(1) }) // the next worker tries it
	}
	files, err := newFileSystem(int(d.folder.Fd()), disks, c.Users, c.Log)
	if err != nil {
		return err
	}
	files.isStopping = r.isStopping
	files.nova = &novaHost{config: c.NovaConfig, root: files.root, log: c.Log}
	if !isMounted {
		if err := d.mount(c.Dir); err != nil {
			return err
		}
		c.Log.Info("the folder is mounted", "folder", c.Dir)
	}
	go c.awaitStop(d, stop)
	ctx, cancel := context.WithCancel(context.Background())
	var background sync.WaitGroup
	defer background.Wait()
	defer cancel()
	if isMounted {
		files.inheritDisks()
		background.Go(func() { c.continueMount(ctx, files) })
	}
	background.Go(func() { files.nova.check() }) // the log names an obstacle before the first guest
	background.Go(func() { files.watchGuests(ctx) })
	w := &worker{device: int(d.device.Fd()), requests: r, files: files, log: c.Log}
	err = w.run(func() { _ = systemd.Notify("READY=1") })
	if errors.Is(err, errUnmounted) {
		files.removeLeftovers()
		c.warnOfGuests(files.root)
		return c.end()
	}
	return err
}

// continueMount does the work that only a mount of an earlier worker needs.
func (c Config) continueMount(ctx context.Context, files *fileSystem) {
	device, _, err := statCached(c.Dir)
	if err == nil {
		err = raiseLimits(device)
	}
	if err != nil {
		c.Log.Warn("if an earlier version has mounted the folder, reads that wait can stop other guests", "error", err)
	}
	files.releaseInherited(ctx, device)
}

// noDisks is used while disks can't be opened. Other files work.
type noDisks struct{ err error }

func (d noDisks) Find(context.Context, string) (Disk, error) { return nil, d.err }
func (d noDisks) Names() []string                            { return nil }
func (d noDisks) Remove(string) error                        { return d.err }
func (d noDisks) StopCompletion(string) bool                 { return false }
func (d noDisks) IsDamaged(string) bool                      { return false }
func (d noDisks) StoredSize(string) int64                    { return 0 }

// end removes the descriptors of an ended mount from systemd's store.
func (c Config) end() error {
	c.Log.Info("the folder was unmounted", "folder", c.Dir)
	return systemd.Notify("FDSTOREREMOVE=1\nFDNAME=" + storeName)
}

// keep holds the descriptors and starts workers until the folder is unmounted. It never uses the folder
// itself, because it would wait for the worker.
func (c Config) keep(ctx context.Context, d descriptors) error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	// Further signals change nothing: without this process, nobody would replace a worker that ends.
	signals := []os.Signal{unix.SIGINT, unix.SIGTERM}
	if !signal.Ignored(unix.SIGHUP) { // nohup ignores it
		signals = append(signals, unix.SIGHUP)
	}
	ctx, stop := signal.NotifyContext(ctx, signals...)
	defer stop()
	ended, end := context.WithCancel(context.WithoutCancel(ctx))
	var tasks sync.WaitGroup
	defer tasks.Wait()
	defer end()
	tasks.Go(func() {
		select {
		case <-ctx.Done():
			c.unmount(d, func() bool { return ended.Err() == nil })
		case <-ended.Done():
		}
	})
	for delay := time.Duration(0); ; {
		started := time.Now()
		cmd := exec.CommandContext(ended, program, os.Args[1:]...)
		cmd.Env, cmd.ExtraFiles, cmd.Stdout, cmd.Stderr = append(os.Environ(), "LISTEN_FDS=3"), d.list(), os.Stdout, os.Stderr
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C must not end the worker
		err := cmd.Run()
		if !d.isMounted() {
			return err
		}
		c.Log.Warn("the process that serves the folder has ended; the next one continues its work", "folder", c.Dir, "error", err)
		if time.Since(started) > time.Second {
			delay = 0
		}
		time.Sleep(delay)
		delay = pause.Double(delay, 10*time.Millisecond, maxRestartDelay)
	}
}

func (c Config) setStopping(d descriptors, is bool) {
	if err := d.setStopping(is); err != nil {
		c.Log.Error("the worker does not learn whether the mount stops", "error", err)
	}
}

// warnOfGuests names the disks that are backing files of guests, and exist only while the folder is mounted.
func (c Config) warnOfGuests(root int) {
	used, _ := findUsedDisks(link(root) + "/..") // without an answer, there is nothing to tell
	for sha1 := range used {
		_, noDisk := stat(root, diskPrefix+sha1)
		if _, noFile := stat(root, sha1); noDisk == nil && noFile != nil {
			c.Log.Warn("guests need a disk that only the mount offers; mount the folder before they start",
				"disk", sha1)
		}
	}
}

// unmount unmounts the folder as soon as nobody uses it. It gives up when this is no longer wanted.
// Meanwhile, the mount offers no new disks.
func (c Config) unmount(d descriptors, isWanted func() bool) {
	c.setStopping(d, true)
	for warned := false; isWanted(); time.Sleep(unmountDelay) {
		switch err := unix.Unmount(c.Dir, 0); {
		case err == nil:
			time.AfterFunc(unmountDelay, func() {
				if isWanted() {
					c.Log.Warn("the folder is unmounted, but a container still sees it; this process ends after the container", "folder", c.Dir)
				}
			})
			return
		case errors.Is(err, unix.EINVAL): // the first worker has not mounted the folder yet
		case !errors.Is(err, unix.EBUSY):
			return
		case !warned:
			warned = true
			c.Log.Warn("the folder is in use, and will be unmounted when its last file is closed", "folder", c.Dir)
		}
	}
}
