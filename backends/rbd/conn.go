//go:build ceph

package rbd

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"glimpse/backends"

	"github.com/ceph/go-ceph/rados"
	ceph "github.com/ceph/go-ceph/rbd"
)

// cluster is a connection to the cluster. Ceph's client reconnects after an outage by
// itself. But if the cluster has blocklisted the client, the store needs a new connection.
// The last user of the former connection closes it.
type cluster struct {
	conn        *rados.Conn
	removalConn *rados.Conn // for calls that would block the only thread of conn for ever; see doc.go
	fsid        string
	refs        atomic.Int64 // number of users, including the store itself
}

func (c *cluster) release() {
	if c.refs.Add(-1) == 0 {
		c.conn.Shutdown()
		c.removalConn.Shutdown()
	}
}

func formatSeconds(d time.Duration) string {
	return strconv.FormatInt(int64((d+time.Second-1)/time.Second), 10)
}

// Values of librados_thread_count; see doc.go.
const (
	oneThread      = "1"
	severalThreads = "4"
)

// newConnection reads the Ceph configuration and returns a connection that is not yet
// established.
func newConnection(c Config, threads string) (conn *rados.Conn, err error) {
	if c.User == "" {
		conn, err = rados.NewConn()
	} else {
		conn, err = rados.NewConnWithUser(c.User)
	}
	if err != nil {
		return nil, fmt.Errorf("rbd: %w", err)
	}
	if c.Conf == "" {
		err = conn.ReadDefaultConfigFile()
	} else {
		err = conn.ReadConfigFile(c.Conf)
	}
	if err != nil {
		return nil, fmt.Errorf("rbd: conf %q can't be read: %w", c.Conf, err)
	}
	for _, o := range [][2]string{
		{"client_mount_timeout", formatSeconds(c.ConnectTimeout)},
		{"rados_mon_op_timeout", formatSeconds(c.OpTimeout)},
		{"rados_osd_op_timeout", formatSeconds(c.OpTimeout)},
		// With this cache, a write could fail after librbd has confirmed it. Glimpse has its
		// own cache.
		{"rbd_cache", "false"},
		{"librados_thread_count", threads},
		// A removed image with clones of version 2 waits in the trash, and goes with its last clone.
		{"rbd_move_parent_to_trash_on_remove", "true"},
	} {
		if err := conn.SetConfigOption(o[0], o[1]); err != nil {
			return nil, fmt.Errorf("rbd: %s: %w", o[0], err)
		}
	}
	return conn, nil
}

// acquire returns the connection and establishes it if necessary. The caller must release
// it.
func (s *Store) acquire(ctx context.Context) (*cluster, error) {
	if c := s.currentCluster(); c != nil {
		return c, nil
	}
	// One goroutine connects, and the others wait for it.
	if err := s.takeSlot(ctx, s.connecting); err != nil {
		return nil, err
	}
	if err := s.startCall(); err != nil {
		<-s.connecting
		return nil, err
	}
	failed := make(chan error, 1)
	go func() {
		defer s.calls.Done()
		defer func() { <-s.connecting }()
		failed <- s.connect()
	}()
	select {
	case err := <-failed:
		if err != nil {
			return nil, err
		}
		return s.acquire(ctx)
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// currentCluster returns the connection with one more reference, or nil.
func (s *Store) currentCluster() *cluster {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cluster != nil {
		s.cluster.refs.Add(1)
	}
	return s.cluster
}

func (s *Store) connect() error {
	if c := s.currentCluster(); c != nil {
		c.release()
		return nil
	}
	conn, err := connectCluster(s.cfg, oneThread)
	if err != nil {
		return err
	}
	removals, err := connectCluster(s.cfg, severalThreads)
	if err != nil {
		conn.Shutdown()
		return err
	}
	c := &cluster{conn: conn, removalConn: removals}
	if c.fsid, err = conn.GetFSID(); err != nil {
		conn.Shutdown()
		removals.Shutdown()
		return fmt.Errorf("rbd: %w: fsid: %w", backends.ErrUnavailable, err)
	}
	c.refs.Add(1)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cluster = c
	return nil
}

func connectCluster(c Config, threads string) (*rados.Conn, error) {
	conn, err := newConnection(c, threads)
	if err != nil {
		return nil, err
	}
	if err := conn.Connect(); err != nil {
		return nil, fmt.Errorf("rbd: %w: connect: %w", backends.ErrUnavailable, err)
	}
	return conn, nil
}

// dropShutOutCluster removes the connection if the error shows that the cluster has
// blocklisted it. The next call establishes a new one.
func (s *Store) dropShutOutCluster(c *cluster, err error) {
	if e := errnoOf(err); e != syscall.ESHUTDOWN && e != syscall.ENOTCONN {
		return
	}
	s.mu.Lock()
	isCurrent := s.cluster == c
	if isCurrent {
		s.cluster = nil
	}
	s.mu.Unlock()
	if isCurrent {
		c.release()
	}
}

// poolHandle is an open pool, and optionally an open image in it.
type poolHandle struct {
	store   *Store
	cluster *cluster
	pool    *rados.IOContext
	image   *ceph.Image // nil: no image is open
}

// openPool opens a pool on one of the cluster's connections. It blocks.
func (s *Store) openPool(c *cluster, conn *rados.Conn, name string) (*poolHandle, error) {
	p, err := conn.OpenIOContext(name)
	if err != nil {
		s.dropShutOutCluster(c, err)
		if errnoOf(err) == syscall.ENOENT { // callers must not take this error for a missing image
			err = fmt.Errorf("rbd: %w: the pool %q does not exist", backends.ErrUnavailable, name)
		}
		return nil, err
	}
	// Otherwise all changes wait while the pool is full, also those that free space.
	if err := p.SetPoolFullTry(); err != nil {
		p.Destroy()
		return nil, err
	}
	c.refs.Add(1)
	return &poolHandle{store: s, cluster: c, pool: p}, nil
}

// close closes the image and the pool, and releases the connection. It can block.
func (h *poolHandle) close() error {
	err := h.closeImage()
	h.pool.Destroy()
	h.cluster.release()
	return err
}

func (h *poolHandle) closeImage() error {
	if h.image == nil {
		return nil
	}
	err := h.image.Close()
	h.image = nil
	return err
}

// openImage opens an image at a snapshot, or its current state if snap is "".
func (h *poolHandle) openImage(image, snap string, write bool) (err error) {
	snap = cmp.Or(snap, ceph.NoSnapshot)
	if write {
		h.image, err = ceph.OpenImage(h.pool, image, snap)
	} else {
		h.image, err = ceph.OpenImageReadOnly(h.pool, image, snap)
	}
	if err != nil {
		h.image = nil
		h.store.dropShutOutCluster(h.cluster, err)
	}
	return err
}

// openPoolOf opens the pool of a location. It ignores the fsid, as Glance does: after a failover to a
// mirrored or a rebuilt cluster, the locations still contain the former one. It blocks.
func (s *Store) openPoolOf(ctx context.Context, at backends.Locator) (*poolHandle, imageRef, error) {
	p, err := parseLocator(at)
	if err != nil {
		return nil, imageRef{}, err
	}
	c, err := s.acquire(ctx)
	if err != nil {
		return nil, imageRef{}, err
	}
	defer c.release()
	p.pool = cmp.Or(p.pool, s.cfg.Pool)
	h, err := s.openPool(c, c.conn, p.pool)
	return h, p, err
}
