package doctor

import (
	"context"
	"errors"
	"slices"
	"time"

	"glimpse/backends"
	"glimpse/registry/base/pause"

	"golang.org/x/sys/unix"
)

// ShareRequest makes a node write an object, ask the readers for it, and delete it.
type ShareRequest struct {
	Store   string   `json:"store"`
	Readers []Member `json:"readers"`
}

// Probe names such an object. It is no location, because locations can contain credentials.
type Probe struct {
	Store  string `json:"store"`
	Key    string `json:"key"`
	Folder string `json:"folder,omitempty"` // only for a file store
}

// Sighting says whether a node sees a probe.
type Sighting string

// The results of a look.
const (
	Seen    Sighting = "seen"
	Unseen  Sighting = "unseen"
	Unknown Sighting = "unknown"
	Silent  Sighting = "silent" // the node has not answered
)

// askReaders returns the sighting of each reader.
func (c Cluster) askReaders(ctx context.Context, readers []Member, p Probe) []Sighting {
	ctx, cancel := context.WithTimeout(ctx, lookTime+graceTime)
	defer cancel()
	return each(readers, func(m Member) Sighting {
		s, err := askAbout[Sighting](ctx, c, m.ID, LookTopic, p)
		switch {
		case isSilence(err):
			return Silent
		case err != nil:
			return Unknown
		}
		return s
	})
}

const lookInterval = 500 * time.Millisecond

// awaitObject calls stat until it finds the object. If the view of this node can be out of date, the object has lookTime to appear.
func awaitObject(ctx context.Context, mayLag bool, stat func(context.Context) error) Sighting {
	for end := time.Now().Add(lookTime - lookInterval); ; {
		switch err := stat(ctx); {
		case err == nil:
			return Seen
		case !errors.Is(err, backends.ErrNotFound):
			return Unknown
		//mutate:true TestObjectHasTimeToAppearOnNetworkFileSystem
		case !mayLag || time.Now().After(end):
			return Unseen
		}
		if pause.For(ctx, lookInterval) != nil {
			return Unknown
		}
	}
}

const zfsMagic = 0x2fc12fc1

// localFileSystems show a new file at once.
var localFileSystems = []uint32{
	unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.TMPFS_MAGIC, unix.OVERLAYFS_SUPER_MAGIC, zfsMagic,
}

// hidesNewFiles reports whether a folder can hide the new files of other machines for a while, as NFS does.
func hidesNewFiles(folder string) bool {
	var st unix.Statfs_t
	return unix.Statfs(folder, &st) != nil || !slices.Contains(localFileSystems, uint32(st.Type))
}
