package farstore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"time"
	"uuid"

	"glimpse/backends"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/sqltest"
)

// sites are the node "caller", and the node "worker" in the zone of the store "far".
type sites struct {
	t        *testing.T
	db       Registry
	worker   *Service
	store    backends.Store // as the caller sees it
	serving  sync.WaitGroup
	isMember bool
	down     bool
	damage   func(frame []byte) // changes what the caller sends

	mu       sync.Mutex
	wire     []byte // of both directions
	conns    []net.Conn
	disposed []string
}

// oneWorker is a database that lists the worker.
type oneWorker struct{ Registry }

func (oneWorker) StoreWorkers(context.Context, string) ([]registry.NodeRow, error) {
	return []registry.NodeRow{{ID: "worker", Name: "worker"}}, nil
}

func (oneWorker) StoreRecords(context.Context) ([]registry.StoreRecord, error) { return nil, nil }
func (oneWorker) LiveNodes(context.Context) ([]registry.NodeRow, error)        { return nil, nil }

// newSites gives the worker the store st. local is the caller's configuration of it; nil: none. db may be nil.
func newSites(t *testing.T, db Registry, st origin.Store, local backends.Store) *sites {
	s := &sites{t: t, db: db, isMember: true}
	st.ID, st.Zone = "far", "site"
	source := origin.New(origin.Config{Geometry: chunk.Geometry{ChunkSize: 64}})
	source.Reader.SetBuffers(origin.NewCommandMemory(64))
	s.worker = New(Config{
		Reader:   func() *origin.Reader { return source.Reader },
		Registry: db, NodeID: "worker", Zone: "site", Tasks: s, IsMember: func(context.Context, string) bool { return s.isMember },
	})
	s.worker.Wrap(st)
	if st.Backend, st.Recorded = local, local == nil; st.Recorded {
		st.Backend = backends.Absent(backends.Caps{InUse: true})
	}
	s.store = New(Config{Registry: oneWorker{db}, NodeID: "caller", Zone: "centre", Dial: s.dial, Tasks: s}).Wrap(st)
	t.Cleanup(s.cut)
	return s
}

func (s *sites) dial(context.Context, registry.NodeRow) (net.Conn, error) {
	if s.down {
		return nil, errors.New("connection refused")
	}
	near, far := net.Pipe()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.conns = append(s.conns, near)
	s.serving.Go(func() { s.worker.Serve(context.Background(), "caller", tappedConn{far, s, nil}) })
	return tappedConn{near, s, s.damage}, nil
}

// cut closes all connections, and waits for the worker.
func (s *sites) cut() {
	s.mu.Lock()
	conns := slices.Clone(s.conns)
	s.mu.Unlock()
	for _, c := range conns {
		c.Close()
	}
	s.serving.Wait()
}

func (s *sites) traffic() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.wire)
}

type tappedConn struct {
	net.Conn
	s      *sites
	damage func([]byte)
}

func (c tappedConn) Write(frame []byte) (int, error) {
	if c.damage != nil {
		c.damage(frame)
	}
	c.s.mu.Lock()
	c.s.wire = append(c.s.wire, frame...)
	c.s.mu.Unlock()
	return c.Conn.Write(frame)
}

func (s *sites) DisposeHere(_ context.Context, up registry.Upload) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.disposed = append(s.disposed, up.Token)
	return nil
}

func (s *sites) SweepHere(context.Context, string, time.Duration) (registry.Report, error) {
	return registry.Report{}, errors.ErrUnsupported
}

func (s *sites) CheckHere(context.Context, origin.Store) (CheckReport, error) {
	return CheckReport{}, errors.ErrUnsupported
}

// newMemorySites returns sites with a database and a store in memory, which only the worker has.
func newMemorySites(t *testing.T) (*sites, *mem.Store) {
	store := mem.New("far")
	return newSites(t, sqltest.New(t, 0), origin.Store{Backend: store}, nil), store
}

func (s *sites) beginUpload(store, node string) registry.Upload {
	s.t.Helper()
	raw, bare := "raw", "bare"
	m, err := s.db.(*sqltest.Store).Create(s.t.Context(), image.Image{
		ID: uuid.New().String(), Status: image.Queued, Visibility: image.Private, DiskFormat: &raw, ContainerFormat: &bare,
	})
	testkit.Must(s.t, err)
	up, err := s.db.BeginUpload(s.t.Context(), m.ID, store, node)
	testkit.Must(s.t, err)
	return up
}

// write begins an upload of unknown size, and sends data.
func (s *sites) write(data []byte) (backends.Writer, registry.Upload) {
	s.t.Helper()
	up := s.beginUpload("far", "caller")
	w, err := s.store.Create(s.t.Context(), up.ImageID+"-"+up.Token, -1)
	testkit.Must(s.t, err)
	s.t.Cleanup(func() { w.Cancel() })
	w.Write(data) // Commit returns the error again
	return w, up
}

func expectData(t *testing.T, s backends.Store, at backends.Locator, off, n int64, want []byte) {
	t.Helper()
	r, err := s.Open(t.Context(), at, "", off, n)
	testkit.Must(t, err)
	defer r.Close()
	if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%d of %d bytes, or other data: %v", len(got), len(want), err)
	}
}

func expectEmpty(t *testing.T, store *mem.Store) {
	t.Helper()
	unfinished := 0
	testkit.Must(t, store.Pending(t.Context(), func(backends.Locator, time.Time) error { unfinished++; return nil }))
	if unfinished > 0 || store.Len() > 0 {
		t.Errorf("the store has %d objects and %d unfinished ones", store.Len(), unfinished)
	}
}
