package farstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"glimpse/backends"
	"glimpse/registry"
)

// Store is a store of another zone. Delete, Pending, Abort and the other interfaces of the driver use the configuration of
// this node. Dispose and Sweep take their place.
type Store struct {
	backends.Store
	service  *Service
	id       string
	recorded bool // the configuration of this node lacks the store
}

var (
	_ = []backends.Decorator{(*Store)(nil), directStore{}, clientStore{}}
	_ = []backends.InUseChecker{(*Store)(nil), clientStore{}}

	_ backends.DirectStore = directStore{}
	_ backends.Publisher   = absentPublisher{}
)

// Unwrap returns the store as this node has configured it.
func (s *Store) Unwrap() backends.Store { return s.Store }

// fallsBack reports whether this node must do the work itself after an error.
func (s *Store) fallsBack(err error) bool { return !s.recorded && errors.Is(err, errNoWorker) }

// beginAt is begin for a call about a location.
func (s *Store) beginAt(ctx context.Context, at backends.Locator, q message) (l *link, answer message, err error) {
	if q.At, err = toPlace(at); err != nil {
		return nil, answer, fmt.Errorf("store %s: %w: %w", s.id, errNoWorker, err)
	}
	return s.begin(ctx, q)
}

// finish ends a call that has a single answer.
func finish(l *link, answer message, err error) (message, error) {
	if err != nil {
		return answer, err
	}
	l.close()
	return answer, answer.err()
}

// Stat implements backends.Store.
func (s *Store) Stat(ctx context.Context, at backends.Locator) (backends.Info, error) {
	a, err := finish(s.beginAt(ctx, at, message{Op: opStat}))
	if s.fallsBack(err) {
		return s.Store.Stat(ctx, at)
	}
	return backends.Info{Size: a.Size, Validator: string(a.Validator)}, err
}

// InUse implements backends.InUseChecker.
func (s *Store) InUse(ctx context.Context, at backends.Locator) (bool, error) {
	a, err := finish(s.beginAt(ctx, at, message{Op: opInUse}))
	if s.fallsBack(err) {
		return backends.InUse(ctx, s.Store, at)
	}
	return a.InUse, err
}

// Dispose removes the object of an ended upload if the database permits it.
func (s *Store) Dispose(ctx context.Context, up registry.Upload) error {
	_, err := finish(s.begin(ctx, message{Op: opDispose, Upload: up.Token}))
	if s.fallsBack(err) {
		return s.service.dispose(ctx, s.service.configured[s.id], up.Token)
	}
	return err
}

// Sweep removes the unfinished objects that no upload accounts for, and that nobody has written for the time idle.
func (s *Store) Sweep(ctx context.Context, idle time.Duration) (registry.Report, error) {
	a, err := finish(s.begin(ctx, message{Op: opSweep, Idle: idle}))
	if s.fallsBack(err) {
		return s.service.cfg.Tasks.SweepHere(ctx, s.id, idle)
	}
	return a.Swept, err
}

// Check writes, reads and deletes a test object.
func (s *Store) Check(ctx context.Context) (CheckReport, error) {
	a, err := finish(s.begin(ctx, message{Op: opCheck}))
	if s.fallsBack(err) {
		return s.service.cfg.Tasks.CheckHere(ctx, s.service.configured[s.id])
	}
	return a.Checked, err
}

// Open implements backends.Store.
func (s *Store) Open(ctx context.Context, at backends.Locator, validator string, off, n int64) (io.ReadCloser, error) {
	l, a, err := s.beginAt(ctx, at, message{Op: opOpen, Validator: []byte(validator), Off: off, Size: n})
	if s.fallsBack(err) {
		return s.Store.Open(ctx, at, validator, off, n)
	}
	//mutate:replace TestEachCallReportsErrorOfWorkerOrOfStandIn a.Failure != nil => false
	if err != nil || a.Failure != nil {
		_, err = finish(l, a, err)
		return nil, err
	}
	return &reader{ctx: ctx, link: l}, nil
}

// reader receives the data of an object.
type reader struct {
	ctx      context.Context
	link     *link
	buffer   []byte
	unread   []byte // a part of buffer
	zeros    int64  // unread, too
	received int64
	err      error
}

func (r *reader) Read(b []byte) (n int, err error) {
	for len(r.unread) == 0 && r.zeros == 0 {
		if r.err != nil {
			return 0, r.err
		}
		r.err = r.next()
	}
	if r.zeros > 0 {
		n = int(min(int64(len(b)), r.zeros))
		clear(b[:n])
		r.zeros -= int64(n)
		return n, nil
	}
	n = copy(b, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

func (r *reader) next() error {
	m, err := r.link.receive(r.ctx)
	switch {
	case err != nil:
		return err
	//mutate:false TestInterruptedReadIsAnError
	case m.Failure != nil:
		return m.Failure
	case m.Op == opEnd:
		return io.EOF
	}
	//mutate:false TestDamagedFrameEndsRead
	if r.buffer, err = m.block(r.received, r.buffer); err != nil {
		return err
	}
	r.unread, r.zeros = r.buffer, m.Zeros
	r.received += int64(len(r.buffer)) + m.Zeros
	return nil
}

func (r *reader) Close() error {
	r.link.close()
	return nil
}

// directStore is a Store into which Nova writes snapshots.
type directStore struct{ *Store }

func (s directStore) Unwrap() backends.Store { return s.Store }

func (s directStore) DirectLocation(ctx context.Context, imageID string) (backends.Locator, error) {
	a, err := finish(s.begin(ctx, message{Op: opDirect, Image: imageID}))
	if s.fallsBack(err) {
		return directLocation(ctx, s.Store.Store, imageID)
	}
	if err != nil {
		return backends.Locator{}, err
	}
	return a.At.locator()
}

func directLocation(ctx context.Context, s backends.Store, imageID string) (backends.Locator, error) {
	d, ok := backends.As[backends.DirectStore](s)
	if !ok {
		return backends.Locator{}, errors.ErrUnsupported
	}
	return d.DirectLocation(ctx, imageID)
}

// absentPublisher says that the objects of a recorded store can get Glance's names.
type absentPublisher struct{ backends.Store }

func (absentPublisher) AbortPublic(context.Context, backends.PublicName) (bool, error) {
	//mutate:replace TestRecordedStoreAbortsNoName backends.ErrNoCredentials => nil
	return false, backends.ErrNoCredentials
}
