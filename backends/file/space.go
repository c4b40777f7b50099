package file

import (
	"cmp"
	"context"
	"errors"
	"time"

	"glimpse/backends"
	"glimpse/registry/base/vfs/gate"

	"golang.org/x/sys/unix"
)

// space describes the file system of a folder.
type space struct {
	device      uint64
	free, total int64 // bytes
	readOnly    bool
}

func (d *dir) measure(ctx context.Context) (space, error) {
	o, err := d.opened()
	if err != nil {
		return space{}, err
	}
	var folder unix.Stat_t
	var st unix.Statfs_t
	err = o.callsFor(spaceCalls, d.path).call(ctx, func() error {
		return cmp.Or(o.checkMounted(), unix.Stat(d.path, &folder), unix.Statfs(d.path, &st))
	}, nil)
	if err != nil {
		return space{}, err
	}
	unit := cmp.Or(st.Frsize, st.Bsize)
	return space{folder.Dev, int64(st.Bavail) * unit, int64(st.Blocks) * unit, st.Flags&unix.ST_RDONLY != 0}, nil
}

// Space returns the free and the total bytes of the folders. Each file system counts once, and has no free bytes if it is
// read-only. An unusable folder is an error, because the rest of the store could look nearly full.
// A total of 0 means that the size is unknown.
func (s *Store) Space(ctx context.Context) (free, total int64, err error) {
	counted, writable := map[uint64]bool{}, map[uint64]bool{}
	for _, d := range s.dirs {
		has, err := d.measure(ctx)
		if errors.Is(err, backends.ErrVacant) {
			continue
		}
		if err != nil {
			return 0, 0, err
		}
		if !counted[has.device] {
			counted[has.device] = true
			total += has.total
		}
		if !has.readOnly && !writable[has.device] {
			writable[has.device] = true
			free += has.free
		}
	}
	return free, total, nil
}

// choiceTimeout is the time after which an upload prefers another folder to one that does not tell its free space.
const choiceTimeout = 5 * time.Second

// chooseFolder returns the folder for a new file: the one with the highest priority that has enough space, then the
// one with the most. Read-only, missing and silent folders have none. If none fits, a slow folder gets its whole timeout, or the
// upload to the first one fails with the reason.
func (s *Store) chooseFolder(ctx context.Context, size int64) *dir {
	if len(s.dirs) == 1 {
		return s.dirs[0]
	}
	var best, slow *dir
	most := int64(0)
	for _, d := range s.dirs {
		if best != nil && d.priority < best.priority {
			break
		}
		if d.isSilent(checks, uploads) {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, choiceTimeout)
		has, err := d.measure(limited)
		cancel()
		switch {
		case gate.HasLeft(err):
			slow = cmp.Or(slow, d)
		case !has.readOnly && has.free >= size && has.free > most:
			best, most = d, has.free
		}
	}
	return cmp.Or(best, slow, s.dirs[0])
}
