//go:build ceph

package rbd

/*
#cgo LDFLAGS: -lrbd
#include <stdlib.h>
#include <rbd/librbd.h>
*/
import "C"

import (
	"context"
	"errors"
	"syscall"
	"unsafe"

	"glimpse/backends"

	ceph "github.com/ceph/go-ceph/rbd"
)

var (
	_ backends.TrashEmptier  = (*Store)(nil)
	_ backends.ParentCounter = (*Store)(nil)
)

// openedParents limits the time of CountParents. Further images in the trash count as parents without a test.
const openedParents = 50

// CountParents counts the images in the trash that have clones.
func (s *Store) CountParents(ctx context.Context) (int, error) {
	own, err := s.ownImage(ctx, allKeys)
	if err != nil {
		return 0, err
	}
	return s.callOnPool(ctx, own.locator(), func(h *poolHandle, _ imageRef) (int, error) {
		entries, err := ceph.GetTrashList(h.pool)
		parents := len(entries)
		for _, entry := range entries[:min(len(entries), openedParents)] {
			if cloned, err := h.hasClones(entry.Id); err == nil && !cloned { // in doubt, the pool must stay
				parents--
			}
		}
		return parents, err
	})
}

// EmptyTrash removes the images that went to the trash because of their clones, and have none any more. Ceph does this
// itself only if the client that removes the last clone may write to the pool. Cinder usually may not.
func (s *Store) EmptyTrash(ctx context.Context) (removed int, err error) {
	own, err := s.ownImage(ctx, allKeys)
	if err != nil {
		return 0, err
	}
	entries, err := s.callOnPool(ctx, own.locator(), func(h *poolHandle, _ imageRef) ([]ceph.TrashInfo, error) {
		return ceph.GetTrashList(h.pool)
	})
	for _, entry := range entries {
		gone, rerr := s.callOnPool(ctx, own.locator(), func(h *poolHandle, _ imageRef) (bool, error) {
			return h.removeFormerParent(entry.Id)
		})
		switch {
		case gone:
			removed++
		case errors.Is(rerr, backends.ErrUnavailable), ctx.Err() != nil:
			return removed, errors.Join(err, rerr)
		case !errors.Is(rerr, backends.ErrNotFound) && !errors.Is(rerr, backends.ErrInUse): // another node may be faster
			err = errors.Join(err, rerr)
		}
	}
	return removed, err
}

// removeFormerParent removes an image from the trash if the image has only waited for clones that are gone now.
func (h *poolHandle) removeFormerParent(id string) (bool, error) {
	if waits, err := h.waitsForClones(id); err != nil || !waits {
		return false, err
	}
	if cloned, err := h.hasClones(id); err != nil || cloned {
		return false, err
	}
	r, err := h.openForRemoval()
	if err != nil {
		return false, err
	}
	defer func() { _ = r.close() }()
	err = ceph.TrashRemove(r.pool, id, false)
	return err == nil, err
}

// waitsForClones reports whether an entry of the trash has Ceph's mark for images that go with their last clone. All other
// entries belong to the operator. go-ceph does not return this mark.
func (h *poolHandle) waitsForClones(id string) (bool, error) {
	cid := C.CString(id)
	defer C.free(unsafe.Pointer(cid))
	var info C.rbd_trash_image_info_t
	if code := C.rbd_trash_get(C.rados_ioctx_t(h.pool.Pointer()), cid, &info); code < 0 {
		return false, cError(code)
	}
	defer C.rbd_trash_get_cleanup(&info)
	//mutate:replace TestEmptyTrashKeepsWhatOthersHavePutThere == => !=
	return info.source == C.RBD_TRASH_IMAGE_SOURCE_USER_PARENT, nil
}

// cError is the negative errno that a function of librbd has returned.
type cError int

func (e cError) Error() string  { return syscall.Errno(-e).Error() }
func (e cError) ErrorCode() int { return int(e) }

// hasClones reports whether a snapshot of the image with this id has clones.
func (h *poolHandle) hasClones(id string) (bool, error) {
	image, err := ceph.OpenImageByIdReadOnly(h.pool, id, ceph.NoSnapshot)
	if errnoOf(err) == syscall.ENOENT { // an interrupted removal has left only the entry
		return false, nil
	}
	if err != nil {
		return false, err
	}
	h.image = image
	defer func() { _ = h.closeImage() }()
	snaps, err := image.GetSnapshotNames()
	if err != nil {
		return false, err
	}
	for _, sn := range snaps {
		if err := image.SetSnapByID(sn.Id); err != nil {
			return false, err
		}
		clones, err := image.ListChildrenAttributes()
		// Glance's user can see that a snapshot has clones, but not their names in other pools.
		if len(clones) > 0 || errnoOf(err) == syscall.EPERM {
			return true, nil
		}
		if err != nil {
			return false, err
		}
	}
	return false, nil
}
