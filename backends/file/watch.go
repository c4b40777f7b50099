package file

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"glimpse/backends"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/vfs/gate"
)

const (
	checkInterval        = 2 * time.Second  // default time between two checks of a folder
	toleratedChecks      = 2                // failures in a row that leave an open folder in use
	checkTimeout         = 20 * time.Second // limit for one check
	maxUnreportedSilence = 30 * time.Second // the operator learns about a silent folder also if the timeout is longer
)

// startWatchers starts the checks of each folder, and waits for the first results.
func (s *Store) startWatchers(ctx context.Context, every, wait time.Duration) {
	watched, stop := context.WithCancel(context.WithoutCancel(ctx))
	s.stop = stop
	checked := make(chan struct{}, len(s.all))
	for _, d := range s.all {
		s.watchers.Go(func() {
			began := time.Now()
			s.check(watched, d)
			checked <- struct{}{}
			if time.Since(began) > wait && d.fault() == nil {
				s.log.Info("a folder of a store responds again", "folder", d.path)
			}
			// Without a Registry, a further check would accept the empty folder below a mount.
			for (s.registry != nil || !d.state.Load().isChecked()) && pause.For(watched, every) == nil {
				s.check(watched, d)
			}
		})
	}
	limit := time.After(wait)
	for range s.all {
		select {
		case <-checked:
		case <-ctx.Done():
			return
		case <-limit:
			s.log.Error("a folder of a store does not respond: until it does, requests for its images get the status 503 unless another node reads them")
			return
		}
	}
}

func (s *Store) check(ctx context.Context, d *dir) {
	//mutate:false TestNewMountReplacesSilentOne
	if d.isSilent(checks, reads, uploads) && d.currentMounts() != d.mounts {
		d.reset()
	}
	d.state.Load().gate.Probe()
	s.ensureOpen(ctx, d)
	if ctx.Err() == nil {
		s.reportChange(d, d.fault())
	}
}

// reset gives the folder a new gate. Calls to a file system that the operator has unmounted may fill the former gate for ever.
func (d *dir) reset() {
	d.mounts = d.currentMounts()
	g := gate.New(gate.Config{Timeout: d.timeout, Probe: d.newProbe(), FailFast: true})
	d.setState(&folderState{dir: d, gate: g, err: errNoAnswer})
}

func (d *dir) setState(o *folderState) {
	if old := d.state.Swap(o); old != nil && old.root != nil {
		old.gate.Go(old.close)
	}
}

func (d *dir) currentMounts() string { return mountsAbove(cmp.Or(d.target, d.path)) }

// noteTarget follows the symbolic links of the path, which is impossible once the folder is silent.
func (o *folderState) noteTarget(ctx context.Context) {
	if target, err := o.gate.Get(ctx, func() (string, error) { return filepath.EvalSymlinks(o.path) }, nil); err == nil {
		o.target, o.realPath = target, target
		o.mounts = o.currentMounts()
	}
}

// IsOnVolume reports whether a folder is in the folder volume, and no further mount lies between them.
func IsOnVolume(folder, volume string) bool {
	volume, err := filepath.Abs(volume)
	return err == nil && strings.HasPrefix(folder+"/", volume+"/") && mountsAbove(folder) == mountsAbove(volume)
}

// mountsAbove returns the ids of the mounts that contain a path, without a call to their file systems.
func mountsAbove(path string) string {
	table, _ := os.ReadFile("/proc/self/mountinfo") // without the table, a folder keeps its gate
	path = strings.ReplaceAll(path, " ", `\040`) + "/"
	var ids []string
	for line := range strings.Lines(string(table)) {
		if fields := strings.Fields(line); len(fields) > 4 && strings.HasPrefix(path, fields[4]+"/") {
			ids = append(ids, fields[0])
		}
	}
	return strings.Join(ids, " ")
}

// ensureOpen opens a closed folder, or notes the reason why it is unusable.
func (s *Store) ensureOpen(ctx context.Context, d *dir) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	old := d.state.Load()
	if !old.needsOpening(ctx) {
		d.failedChecks = 0
		return
	}
	if old.root != nil {
		d.filesAt = time.Time{} // the open folder may have received images
	}
	o := &folderState{dir: d, gate: old.gate}
	if err := s.openRoot(ctx, o); err != nil {
		if o.root != nil {
			o.gate.Go(o.close)
		}
		if gate.HasLeft(err) || ctx.Err() != nil && old.isChecked() {
			return // the state of the folder is unknown
		}
		// A short fault must not outlast its cause. Meanwhile, uploads and missing files check the mount themselves.
		if d.failedChecks++; old.root != nil && d.failedChecks <= toleratedChecks {
			return
		}
		o = &folderState{dir: d, gate: old.gate, err: fmt.Errorf("file: %w", err)}
	} else {
		//mutate:delete TestNewMountReplacesSilentOne
		o.noteTarget(ctx)
	}
	d.failedChecks = 0
	d.setState(o)
}

func (o *folderState) needsOpening(ctx context.Context) bool {
	switch {
	case o.err == nil:
		return errors.Is(o.checkGate().Do(ctx, o.checkMounted, nil), errUnmounted)
	case errors.Is(o.err, backends.ErrVacant) && time.Since(o.filesAt) < fileListLifetime:
		// A folder can stay vacant for ever, which must not cost the registry a query every few seconds.
		_, err := o.gate.Get(ctx, func() (fs.FileInfo, error) { return os.Lstat(filepath.Join(o.path, MarkerName)) }, nil)
		return !errors.Is(err, fs.ErrNotExist)
	}
	return true
}

// isSilent reports whether a call of one of these kinds hangs.
func (d *dir) isSilent(kinds ...string) bool {
	return slices.ContainsFunc(kinds, func(kind string) bool {
		return d.state.Load().gate.For(kind, "").Silence() >= min(d.timeout, maxUnreportedSilence)
	})
}

// fault returns the reason why the folder is unusable, or nil. It makes no system call.
func (d *dir) fault() error {
	if d.isSilent(checks) {
		return errNoAnswer
	}
	return d.state.Load().err
}

// CountUnusable returns the number of unusable folders, without the vacant ones.
func (s *Store) CountUnusable() (n int) {
	for _, d := range s.all {
		if isFault(d.fault()) {
			n++
		}
	}
	return n
}

// NotMounted is a result of DescribeFault.
const NotMounted = "its file system is not mounted, or its marker is missing or wrong"

// DescribeFault says in a few words why a folder is unusable, without its path and its marker. "": only the log can tell.
func (s *Store) DescribeFault() string {
	for _, d := range s.all {
		err := d.fault()
		errno, hasErrno := errors.AsType[syscall.Errno](err)
		switch {
		case !isFault(err), errors.Is(err, errUnchecked):
		case errors.Is(err, errNoAnswer):
			return "its file system does not respond"
		case hasErrno && errno != syscall.ENOENT:
			return errno.Error()
		default:
			return NotMounted
		}
	}
	return ""
}

// reportChange logs each change of a folder between usable and unusable once.
func (s *Store) reportChange(d *dir, err error) {
	before := d.reported
	d.reported = err
	switch {
	case fmt.Sprint(before) == fmt.Sprint(err):
	case isFault(err):
		s.log.Error("a folder of a store is unusable: requests for its images get the status 503 unless another node reads them", "folder", d.path, "error", err)
	case err != nil:
		s.log.Info("a folder of a store is not used", "folder", d.path, "reason", err)
	default:
		s.log.Info("a folder of a store is usable again", "folder", d.path)
	}
}
