//go:build ceph

package rbd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"glimpse/backends"
)

// idleTimeout is the time for which an image stays open after a read. To open an image takes
// as long as to read some megabytes, which is the usual size of a read by the cache.
const idleTimeout = 5 * time.Second

// sharedImage is an image that is open at its snapshot. Parallel and consecutive reads share
// it.
type sharedImage struct {
	s       *Store
	at      backends.Locator
	handle  *poolHandle
	ref     imageRef
	version version
	header  string // RADOS object with the list of snapshots; "": unknown, only librbd can check
	isPlain bool   // a removal turns whole blocks into zeros, and changes no other data

	readers   int         // protected by Store.mu
	idleTimer *time.Timer // closes the image if it is in Store.sharedImages
}

// openShared returns the open image of a location. It reuses an open image if the snapshot
// still exists. The caller must release the image. The function blocks.
func (s *Store) openShared(ctx context.Context, at backends.Locator, validator string) (*sharedImage, error) {
	if src := s.findShared(at); src != nil {
		if src.checksOnlyZeros(ctx) && src.version.String() == validator {
			return src, nil
		}
		check := src.checkSnapshot
		// A renamed image or one in the trash keeps its snapshot, while a new image can have its name. Downloads
		// continue with such an image, but an audit must read the current image with this name.
		if validator == "" || backends.PurposeOf(ctx) == backends.PurposeAudit && !backends.IsCompared(ctx) {
			check = src.checkByReopening
		}
		err := translateError(check())
		if err == nil && (validator == "" || src.version.String() == validator) {
			return src, nil
		}
		src.release()
		if err != nil && !errors.Is(err, backends.ErrChanged) {
			return nil, err
		}
	}
	h, p, err := s.openPoolOf(ctx, at)
	if err != nil {
		return nil, err
	}
	src := &sharedImage{s: s, at: at, handle: h, ref: p, readers: 1}
	if err = h.openImage(p.image, p.snapshot, false); err == nil {
		src.version, err = h.readVersion(p)
	}
	if err == nil && validator != "" && src.version.String() != validator {
		err = fmt.Errorf("rbd: %w", backends.ErrChanged)
	}
	if err != nil {
		_ = h.close()
		return nil, err
	}
	if id, err := h.image.GetId(); err == nil && p.snapshot != "" { // images of format 1 have no id
		src.header, src.isPlain = "rbd_header."+id, h.isPlainImage()
		s.registerShared(src)
	}
	return src, nil
}

// isPlainImage reports whether each block of the open image is within one RADOS object, and no parent provides the data
// of missing objects. It sends no request for such an image.
func (h *poolHandle) isPlainImage() bool {
	unit, err := h.image.GetStripeUnit()
	if err != nil || unit%blockSize != 0 {
		return false
	}
	_, err = h.image.GetParent()
	return errors.Is(translateError(err), backends.ErrNotFound)
}

// checksOnlyZeros reports whether a read checks the snapshot after each block of zeros, and not at both of its ends.
func (src *sharedImage) checksOnlyZeros(ctx context.Context) bool {
	return src.isPlain && backends.IsCompared(ctx)
}

// findShared returns the open image of a location, or nil.
func (s *Store) findShared(at backends.Locator) *sharedImage {
	s.mu.Lock()
	defer s.mu.Unlock()
	src := s.sharedImages[at]
	if src == nil || src.handle.cluster != s.cluster {
		return nil
	}
	src.readers++
	src.idleTimer.Stop()
	return src
}

// registerShared allows other reads to use the image. It does nothing if the location
// already has a shared image.
func (s *Store) registerShared(src *sharedImage) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sharedImages == nil {
		s.sharedImages = map[backends.Locator]*sharedImage{}
	}
	if s.sharedImages[src.at] == nil {
		src.idleTimer = time.AfterFunc(idleTimeout, func() { s.closeIdle(src) })
		s.sharedImages[src.at] = src
	}
}

// unshare makes later reads open the location again. The caller still uses the image.
func (src *sharedImage) unshare() {
	src.s.mu.Lock()
	defer src.s.mu.Unlock()
	if src.s.sharedImages[src.at] == src {
		delete(src.s.sharedImages, src.at)
		src.idleTimer.Stop()
	}
}

// release ends one use of the image. The last release closes it, either at once or after
// idleTimeout.
func (src *sharedImage) release() {
	s := src.s
	s.mu.Lock()
	src.readers--
	shared := s.sharedImages[src.at] == src
	if shared {
		src.idleTimer.Reset(idleTimeout)
	}
	last := src.readers == 0 && !shared
	s.mu.Unlock()
	if last {
		_ = src.handle.close()
	}
}

// closeIdle closes an image after idleTimeout.
func (s *Store) closeIdle(src *sharedImage) {
	s.mu.Lock()
	if s.closed || src.readers > 0 || s.sharedImages[src.at] != src {
		s.mu.Unlock()
		return
	}
	delete(s.sharedImages, src.at)
	s.calls.Add(1)
	s.mu.Unlock()
	defer s.calls.Done()
	_ = src.handle.close()
}

// closeSharedImages closes all remaining images. No read uses them any more.
func (s *Store) closeSharedImages() {
	for _, src := range s.sharedImages {
		src.idleTimer.Stop()
		_ = src.handle.close()
	}
	clear(s.sharedImages)
}

// checkSnapshot returns an error if the snapshot no longer exists, because librbd reads
// zeros from a removed image. It reads the list of snapshots from the cluster, because
// librbd has an outdated copy.
func (src *sharedImage) checkSnapshot() error {
	if src.header == "" {
		return src.checkByReopening()
	}
	key := fmt.Sprintf("snapshot_%016x", src.version.snap)
	found, err := src.handle.pool.GetOmapValues(src.header, "", key, 1)
	src.s.dropShutOutCluster(src.handle.cluster, err)
	if errors.Is(translateError(err), backends.ErrNotFound) || err == nil && len(found) == 0 {
		src.unshare()
		return errRemoved
	}
	return err
}

var errRemoved = fmt.Errorf("rbd: the image was removed: %w", backends.ErrChanged)

// checkByReopening opens the image again to check the snapshot.
func (src *sharedImage) checkByReopening() error {
	again := &poolHandle{store: src.handle.store, cluster: src.handle.cluster, pool: src.handle.pool}
	err := again.openImage(src.ref.image, src.ref.snapshot, false)
	if errors.Is(translateError(err), backends.ErrNotFound) {
		return errRemoved
	}
	if err != nil {
		return err
	}
	v, err := again.readVersion(src.ref)
	err = cmp.Or(err, again.closeImage())
	if err == nil && v != src.version {
		err = fmt.Errorf("rbd: %w", backends.ErrChanged)
	}
	return err
}
