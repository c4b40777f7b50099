//go:build ceph

package rbd

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"syscall"
	"time"

	"glimpse/backends"

	"github.com/ceph/go-ceph/rados"
)

// InUse reports whether the snapshot has clones of version 1, or the image is open for writing.
func (s *Store) InUse(ctx context.Context, at backends.Locator) (bool, error) {
	err := runOnPool(ctx, s, at, func(h *poolHandle, p imageRef) error {
		if err := h.openImage(p.image, "", false); err != nil {
			return err
		}
		return h.checkUnused(p)
	})
	if errors.Is(err, backends.ErrInUse) {
		return true, nil
	}
	return false, err
}

// checkUnused returns ErrInUse if Ceph would refuse to remove the open image. Ceph itself notices a watcher only after
// the snapshot is gone, and then nobody can read the image any more.
func (h *poolHandle) checkUnused(p imageRef) error {
	if p.snapshot != "" {
		if err := h.checkNoOldClones(p.snapshot); err != nil {
			return err
		}
	}
	watchers, err := h.image.ListWatchers()
	if err != nil || len(watchers) == 0 {
		return err
	}
	daemons, err := h.mirrorDaemons()
	if err != nil {
		return err
	}
	for _, w := range watchers {
		//mutate:false TestImageOpenForWritingIsInUse
		if !daemons[rados.NotifierID(w.Id)] {
			return fmt.Errorf("rbd: %w: a client has opened the image", backends.ErrInUse)
		}
	}
	return nil
}

// checkNoOldClones returns ErrInUse if a snapshot has clones of version 1, also in the trash. librbd lists the clones of
// both versions together, and only with rights for their pools. So this function asks each pool, as librbd does before it
// ends the protection of a snapshot.
func (h *poolHandle) checkNoOldClones(snapshot string) error {
	protected, err := h.image.GetSnapshot(snapshot).IsProtected()
	if errnoOf(err) == syscall.ENOENT || err == nil && !protected {
		return nil
	}
	if err != nil {
		return err
	}
	parent, err := h.encodeParent(snapshot)
	if err != nil {
		return err
	}
	pools, err := h.cluster.conn.ListPools()
	if err != nil {
		return err
	}
	for _, pool := range pools {
		switch found, err := h.hasOldClones(pool, parent); {
		//mutate:false TestImageWithClonesOfVersion1IsInUse
		case found:
			return fmt.Errorf("rbd: %w: the image has clones of version 1", backends.ErrInUse)
		case errnoOf(err) == syscall.EPERM:
			return fmt.Errorf("rbd: %w, or may be: to find clones in the pool %q, the Ceph user needs the right "+
				"osd 'allow class-read object_prefix rbd_children'", backends.ErrInUse, pool)
		case err != nil && errnoOf(err) != syscall.ENOENT: // ENOENT: no clones, or the pool has just been deleted
			return err
		}
	}
	return nil
}

// encodeParent returns the ids of the pool, the open image and its snapshot, in the encoding of Ceph.
func (h *poolHandle) encodeParent(snapshot string) ([]byte, error) {
	imageID, err := h.image.GetId()
	if err != nil {
		return nil, err
	}
	snapID, err := h.image.GetSnapID(snapshot)
	b := binary.LittleEndian.AppendUint64(nil, uint64(h.pool.GetPoolID()))
	b = append(binary.LittleEndian.AppendUint32(b, uint32(len(imageID))), imageID...)
	return binary.LittleEndian.AppendUint64(b, snapID), err
}

// hasOldClones reports whether a pool contains clones of version 1 with this parent.
func (h *poolHandle) hasOldClones(pool string, parent []byte) (bool, error) {
	other, err := h.cluster.conn.OpenIOContext(pool)
	if err != nil {
		return false, err
	}
	defer other.Destroy()
	op := rados.CreateReadOp()
	defer op.Release()
	step := op.Exec("rbd", "get_children", parent)
	if err := op.Operate(other, "rbd_children", rados.OperationNoFlag); err != nil {
		if whole := (rados.OperationError{}); errors.As(err, &whole) && whole.OpError != nil {
			err = whole.OpError
		}
		return false, err
	}
	ids, err := step.Bytes() // begins with their number
	return len(ids) >= 4 && binary.LittleEndian.Uint32(ids) > 0, err
}

// emptyNotice is a message for mirror daemons with an unknown operation, which they confirm and ignore: the version, the
// oldest compatible version, the length, and the operation.
var emptyNotice = []byte{1, 1, 4, 0, 0, 0, 0xff, 0xff, 0xff, 0xff}

// noticeTimeout limits the wait for a mirror daemon that does not answer.
const noticeTimeout = 2 * time.Second

// mirrorDaemons returns the client ids of the rbd-mirror daemons that copy the pool. As for librbd, these are the watchers
// of the object rbd_mirroring. The C interface of librados names watchers only in the result of a notification.
func (h *poolHandle) mirrorDaemons() (map[rados.NotifierID]bool, error) {
	answered, silent, err := h.pool.NotifyWithTimeout("rbd_mirroring", emptyNotice, noticeTimeout)
	if err != nil && len(silent) == 0 && errnoOf(err) != syscall.ENOENT {
		return nil, err
	}
	ids := map[rados.NotifierID]bool{}
	for _, w := range answered {
		ids[w.NotifierID] = true
	}
	for _, w := range silent {
		ids[w.NotifierID] = true
	}
	return ids, nil
}
