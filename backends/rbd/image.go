//go:build ceph

package rbd

import (
	"cmp"
	"fmt"
	"strconv"
	"syscall"
	"time"

	"glimpse/backends"

	"github.com/ceph/go-ceph/rados"
	ceph "github.com/ceph/go-ceph/rbd"
)

const trashObject = "rbd_trash"

// createImage creates an image with the features from the Ceph configuration. Without any,
// it enables layering, which clones need, as Glance does.
func (h *poolHandle) createImage(name string, size, order uint64) error {
	o := ceph.NewRbdImageOptions()
	defer o.Destroy()
	if err := o.SetUint64(ceph.ImageOptionOrder, order); err != nil {
		return err
	}
	text, err := h.cluster.conn.GetConfigOption("rbd_default_features")
	if err != nil {
		return err
	}
	if n, err := strconv.ParseUint(text, 10, 64); text == "" || err == nil && n == 0 {
		if err := o.SetUint64(ceph.ImageOptionFeatures, ceph.FeatureLayering); err != nil {
			return err
		}
	}
	// Each removal needs the list of the trash, and a full pool can't create that object. "rbd pool init" of Ceph 16 omits it.
	if _, err := h.pool.Stat(trashObject); errnoOf(err) == syscall.ENOENT {
		_ = h.pool.Create(trashObject, rados.CreateIdempotent) // the upload does not need the object
	}
	return ceph.CreateImage(h.pool, name, size, o)
}

// renameImage renames an image. The new name must be free. After a partial failure, librbd
// can still report success. So renameImage checks both names; librbd removes the old one
// last.
func (h *poolHandle) renameImage(from, to string) error {
	id, err := h.imageID(from)
	if err != nil {
		return err
	}
	if err := ceph.GetImage(h.pool, from).Rename(to); err != nil {
		return err
	}
	got, err := h.imageID(to)
	if err == nil && got != id {
		return fmt.Errorf("rbd: %w", backends.ErrExists)
	}
	if err == nil {
		if _, err = h.imageID(from); errnoOf(err) == syscall.ENOENT {
			return nil
		}
	}
	return fmt.Errorf("rbd: %w: the image of an upload could not be renamed, code %d", backends.ErrUnavailable, int(errnoOf(err)))
}

// imageID returns the unique id of an image. A pool never uses an id again.
func (h *poolHandle) imageID(name string) (string, error) {
	if err := h.openImage(name, "", false); err != nil {
		return "", err
	}
	info, err := h.image.Stat()
	err = cmp.Or(err, h.closeImage())
	if err != nil {
		return "", err
	}
	return info.Block_name_prefix, nil
}

// openForRemoval opens the pool again, on the connection for removals.
func (h *poolHandle) openForRemoval() (*poolHandle, error) {
	pool, err := h.pool.GetPoolName()
	if err != nil {
		return nil, err
	}
	return h.store.openPool(h.cluster, h.cluster.removalConn, pool)
}

// removeImage removes an image with its snapshot. It fails without a change if the snapshot
// has clones of version 1. With clones of version 2, librbd moves the image to the trash.
func (h *poolHandle) removeImage(p imageRef) error {
	r, err := h.openForRemoval()
	if err != nil {
		return err
	}
	defer func() { _ = r.close() }()
	if p.snapshot != "" {
		if err := r.removeSnapshot(p); err != nil && errnoOf(err) != syscall.ENOENT {
			return err
		}
	}
	err = ceph.RemoveImage(r.pool, p.image)
	if errnoOf(err) == syscall.ENOTEMPTY { // the image has other snapshots
		err = ceph.GetImage(r.pool, p.image).Trash(0)
	}
	if errnoOf(err) != syscall.ENOENT {
		return err
	}
	// librbd also reports a missing image if a full pool has refused the entry in the trash.
	//mutate:false TestFullClusterRefusesUploadsAndServesReads
	if _, err = h.imageID(p.image); err == nil {
		return fmt.Errorf("rbd: %w: Ceph has no room to remove the image", backends.ErrFull)
	}
	return err
}

// removeUpload removes the image of an upload, if it exists.
func (h *poolHandle) removeUpload(name string) error {
	err := h.removeImage(imageRef{image: name, snapshot: snapshotName})
	if errnoOf(err) == syscall.ENOENT {
		return nil
	}
	return err
}

// minOpenTime is the minimum time for which an image stays open on the connection with
// several threads. It gives the other threads time to release the lock of the image; see
// doc.go.
const minOpenTime = 300 * time.Millisecond

func (h *poolHandle) removeSnapshot(p imageRef) error {
	began := time.Now()
	if err := h.openImage(p.image, "", true); err != nil {
		return err
	}
	sn := h.image.GetSnapshot(p.snapshot)
	err := sn.Unprotect()
	if errnoOf(err) == syscall.EINVAL { // the snapshot is not protected
		err = nil
	}
	if err == nil {
		err = sn.Remove()
	}
	time.Sleep(time.Until(began.Add(minOpenTime)))
	return cmp.Or(err, h.closeImage())
}
