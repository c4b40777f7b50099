//go:build ceph

package rbd

import (
	"context"
	"fmt"
	"sync"
	"syscall"
	"time"

	"glimpse/backends"

	"golang.org/x/sync/errgroup"
)

// maxCloses is the number of uploads that Close ends in parallel. In a slow cluster, each takes up to Config.OpTimeout.
const maxCloses = 64

// Store uses one pool of a Ceph cluster.
type Store struct {
	cfg        Config
	calls      sync.WaitGroup // running calls of librbd
	connecting chan struct{}  // contains one token while a goroutine connects
	blocked    chan struct{}  // contains a token for each call that waits in librbd
	ahead      chan struct{}  // contains a token for each block that a read has borrowed; see blockQueue

	mu           sync.Mutex
	closed       bool
	cluster      *cluster                          // nil: not connected yet
	writers      map[string]*writer                // by the temporary names of their images
	sharedImages map[backends.Locator]*sharedImage // open images for reads
}

var (
	_ backends.Store        = (*Store)(nil)
	_ backends.Lister       = (*Store)(nil)
	_ backends.Identifier   = (*Store)(nil)
	_ backends.InUseChecker = (*Store)(nil)
	_ keyringUser           = (*Store)(nil)
)

// Open checks the configuration. The first call connects to the cluster.
func Open(c Config) (*Store, error) {
	c, err := c.Check()
	if err != nil {
		return nil, fmt.Errorf("rbd: %w", err)
	}
	if _, err := newConnection(c, oneThread); err != nil {
		return nil, err
	}
	return &Store{
		cfg: c, connecting: make(chan struct{}, 1), blocked: make(chan struct{}, maxBlockedCalls), writers: map[string]*writer{},
		ahead: make(chan struct{}, sharedBlocks),
	}, nil
}

// Reconnect makes all later calls use a new connection, which reads the Ceph configuration
// and the keyring again. Running calls end on the former connection.
func (s *Store) Reconnect() error {
	if _, err := newConnection(s.cfg, oneThread); err != nil {
		return err
	}
	s.dropCluster()
	return nil
}

// dropCluster releases the connection of the store.
func (s *Store) dropCluster() {
	s.mu.Lock()
	former := s.cluster
	s.cluster = nil
	s.mu.Unlock()
	if former != nil {
		former.release()
	}
}

// Caps returns the abilities of the store.
func (s *Store) Caps() backends.Caps {
	return backends.Caps{Ranged: true, UnknownSize: true, Validators: true, NoReplace: true, Pending: true, InUse: true}
}

// closeTimeout limits Close. One call of librbd can make many requests, and each one waits for a silent cluster.
const closeTimeout = 5 * time.Second

// Close leaves unfinished uploads in the pool; Abort removes them. If calls still run after closeTimeout, Close returns, and the
// connection ends after the last call.
func (s *Store) Close() error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}
	s.closed = true
	s.mu.Unlock()
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.disconnect()
	}()
	select {
	case <-done:
	case <-time.After(closeTimeout):
	}
	return nil
}

// disconnect waits for all calls, and then closes the images and the connection.
func (s *Store) disconnect() {
	s.calls.Wait()
	var uploads errgroup.Group
	uploads.SetLimit(maxCloses)
	for _, w := range s.writers {
		uploads.Go(w.close)
	}
	_ = uploads.Wait() // Abort removes the images
	s.closeSharedImages()
	s.dropCluster()
}

// version identifies one state of an image.
type version struct {
	id   string // id of the image; a pool never uses it again
	snap uint64 // id of the snapshot; 0: the current state of the image
	size int64
	time int64 // of the last change in nanoseconds, if there is no snapshot
}

func (v version) String() string {
	if v.snap != 0 {
		return fmt.Sprintf("%s@%d-%d", v.id, v.snap, v.size)
	}
	return fmt.Sprintf("%s-%d-%d", v.id, v.time, v.size)
}

// readVersion returns the version of the open image.
func (h *poolHandle) readVersion(p imageRef) (v version, err error) {
	info, err := h.image.Stat()
	if err != nil {
		return v, err
	}
	v.id, v.size = info.Block_name_prefix, int64(info.Size)
	if p.snapshot != "" {
		v.snap, err = h.image.GetSnapID(p.snapshot)
		return v, err
	}
	t, err := h.image.GetModifyTimestamp()
	v.time = t.Sec*1e9 + t.Nsec
	return v, err
}

// Stat returns the size and the validator of an image.
func (s *Store) Stat(ctx context.Context, at backends.Locator) (backends.Info, error) {
	return s.callOnPool(ctx, at, func(h *poolHandle, p imageRef) (backends.Info, error) {
		if err := h.openImage(p.image, p.snapshot, false); err != nil {
			return backends.Info{}, err
		}
		v, err := h.readVersion(p)
		return backends.Info{Size: v.size, Validator: v.String()}, err
	})
}

// Delete removes the snapshot and the image. It changes nothing if the image is in use. As in Glance, an image with clones of
// version 2 or with other snapshots goes to the trash of its pool.
func (s *Store) Delete(ctx context.Context, at backends.Locator) error {
	return runOnPool(ctx, s, at, func(h *poolHandle, p imageRef) error {
		err := h.openImage(p.image, "", false)
		if errnoOf(err) == syscall.ENOENT {
			// An interrupted rename or removal can leave a name without an image.
			return h.removeImage(imageRef{image: p.image})
		}
		if err != nil {
			return err
		}
		if err = h.checkUnused(p); err == nil {
			err = h.closeImage()
		}
		if err != nil {
			return err
		}
		return h.removeImage(p)
	})
}
