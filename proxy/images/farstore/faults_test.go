package farstore

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// The codecs create their channels at the first use. Channels from a test with virtual time would crash all other tests.
func init() { dataMessage(0, []byte("data")).block(0, nil) }

var errFault = errors.New("the fault of the test")

var newUpload = registry.Upload{
	ImageID: "11111111-1111-4111-8111-111111111111", Token: strings.Repeat("a", 32), Store: "far", Node: "caller",
}

// faults are the errors of a database, a store and the tasks, by the name of the method.
type faults map[string]error

// faultyDatabase contains newUpload.
type faultyDatabase struct {
	Registry
	faults
}

func (d faultyDatabase) LoadUpload(context.Context, string) (registry.Upload, registry.PublicName, error) {
	return newUpload, registry.PublicName{}, d.faults["LoadUpload"]
}

func (d faultyDatabase) SaveLocator(context.Context, string, secret.Text) error {
	return d.faults["SaveLocator"]
}

func (d faultyDatabase) RenewUpload(context.Context, string) error { return d.faults["RenewUpload"] }

func (d faultyDatabase) ClaimName(context.Context, string, registry.PublicName) error {
	return d.faults["ClaimName"]
}

func (d faultyDatabase) ObjectOwners(context.Context, []string) (registry.ObjectOwners, error) {
	return registry.ObjectOwners{}, d.faults["ObjectOwners"]
}

func (f faults) DisposeHere(context.Context, registry.Upload) error { return f["Dispose"] }

func (f faults) SweepHere(_ context.Context, store string, idle time.Duration) (registry.Report, error) {
	if store != "far" || idle != time.Hour {
		return registry.Report{}, errors.New("the sweep has other arguments")
	}
	return registry.Report{}, f["Sweep"]
}

func (f faults) CheckHere(context.Context, origin.Store) (CheckReport, error) {
	return CheckReport{}, f["Check"]
}

// faultyStore needs parts, and can leave holes.
type faultyStore struct {
	*mem.Store
	faults
}

func (faultyStore) Caps() backends.Caps { return backends.Caps{InUse: true, PartSize: 1} }

func (s faultyStore) InUse(context.Context, backends.Locator) (bool, error) {
	return false, s.faults["InUse"]
}

func (s faultyStore) Open(context.Context, backends.Locator, string, int64, int64) (io.ReadCloser, error) {
	return nil, s.faults["Open"]
}

func (s faultyStore) DirectLocation(context.Context, string) (backends.Locator, error) {
	return anywhere, s.faults["DirectLocation"]
}

func (s faultyStore) Create(ctx context.Context, key string, size int64) (backends.Writer, error) {
	if err := s.faults["Create"]; err != nil {
		return nil, err
	}
	w, err := s.Store.Create(ctx, key, size)
	return &faultyWriter{PublicWriter: w.(backends.PublicWriter), faults: s.faults}, err
}

type faultyWriter struct {
	backends.PublicWriter
	faults
	holes, failed bool
}

func (w *faultyWriter) LeaveHoles() { w.holes = true }

func (w *faultyWriter) WriteHole(n int64) error {
	if !w.holes {
		return errors.New("nobody has allowed holes")
	}
	_, err := w.Write(make([]byte, n))
	return errors.Join(err, w.faults["WriteHole"])
}

// Write fails only once, so that a later success could hide the error.
func (w *faultyWriter) Write(b []byte) (int, error) {
	if err := w.faults[map[int]string{0: "begin", 4: "Write", blockSize: "zeros"}[len(b)]]; err != nil && !w.failed {
		w.failed = true
		return 0, err
	}
	return w.PublicWriter.Write(b)
}

func (w *faultyWriter) PublicName(ctx context.Context, id string) (backends.PublicName, error) {
	name, err := w.PublicWriter.PublicName(ctx, id)
	return name, errors.Join(err, w.faults["PublicName"])
}

func (w *faultyWriter) Commit(ctx context.Context) (backends.Locator, error) {
	if err := w.faults["Commit"]; err != nil {
		return w.Locator(), err
	}
	return w.PublicWriter.Commit(ctx)
}

func (w *faultyWriter) Cancel() error {
	return errors.Join(w.PublicWriter.Cancel(), w.faults["Cancel"])
}

// withFaults runs a test in virtual time. Its context ends a call that gets no answer.
func withFaults(t *testing.T, name string, f faults, test func(context.Context, *sites, *mem.Store)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			store := mem.New("far")
			s := newSites(t, faultyDatabase{faults: f}, origin.Store{Backend: faultyStore{store, f}}, nil)
			s.worker.cfg.Tasks = f
			test(ctx, s, store)
		})
	})
}

func (s *sites) create(ctx context.Context) (backends.Writer, error) {
	return s.store.Create(ctx, newUpload.ImageID+"-"+newUpload.Token, -1)
}

// publish writes a word and zeros under Glance's name. Only Commit must report the errors of writes.
func (s *sites) publish(ctx context.Context, holes bool) (backends.Locator, error) {
	created, err := s.create(ctx)
	if err != nil {
		return backends.Locator{}, err
	}
	w := created.(*writer)
	defer w.Cancel()
	if _, err := w.PublicName(ctx, newUpload.ImageID); err != nil {
		return backends.Locator{}, err
	}
	w.Publish(nil)
	if holes {
		w.LeaveHoles()
	}
	w.Write([]byte("data"))
	w.WriteHole(blockSize + 1)
	return w.Commit(ctx)
}

func (s *sites) expectFault(err error) {
	s.t.Helper()
	if err == nil || !strings.Contains(err.Error(), errFault.Error()) {
		s.t.Errorf("got %v", err)
	}
}

func TestEachFailedStepFailsUpload(t *testing.T) {
	for step := range strings.FieldsSeq("LoadUpload Create SaveLocator PublicName begin Write zeros WriteHole RenewUpload ClaimName Commit") {
		withFaults(t, step, faults{step: errFault}, func(ctx context.Context, s *sites, store *mem.Store) {
			s.store.(*Store).service.cfg.Registry = oneWorker{faultyDatabase{}}
			_, err := s.publish(ctx, step == "WriteHole")
			s.expectFault(err)
			s.cut()
			expectEmpty(s.t, store)
		})
	}
	withFaults(t, "database of the caller", nil, func(ctx context.Context, s *sites, _ *mem.Store) {
		s.store.(*Store).service.cfg.Registry = oneWorker{faultyDatabase{faults: faults{"LoadUpload": errFault}}}
		_, err := s.publish(ctx, false)
		s.expectFault(err)
		if synctest.Wait(); len(s.worker.partSlots) > 0 {
			s.t.Error("the worker keeps the upload")
		}
	})
	withFaults(t, "Cancel", faults{"Cancel": errFault}, func(ctx context.Context, s *sites, _ *mem.Store) {
		w, err := s.create(ctx)
		testkit.Must(s.t, err)
		s.expectFault(w.Cancel())
	})
}

func TestZerosKeepTheirPlace(t *testing.T) {
	for name, holes := range map[string]bool{"holes": true, "zeros": false} {
		withFaults(t, name, nil, func(ctx context.Context, s *sites, store *mem.Store) {
			at, err := s.publish(ctx, holes)
			testkit.Must(s.t, err)
			expectData(s.t, store, at, 0, -1, append([]byte("data"), make([]byte, blockSize+1)...))
		})
	}
}

func TestWorkerCommitsOnlyCompleteData(t *testing.T) {
	word := []byte("data")
	for name, c := range map[string]struct {
		second message
		size   int64
	}{
		"lost last block": {dataMessage(4, word), 12},
		"surplus block":   {dataMessage(4, word), 4},
		"repeated block":  {dataMessage(0, word), 8},
		"gap":             {dataMessage(8, word), 8},
		"negative zeros":  {message{Op: opData, Off: 4, Zeros: -1}, 3},
		"damaged block":   {message{Op: opData, Off: 4, data: word}, 4},
		"unknown message": {message{Op: "truncate"}, 4},
	} {
		store := mem.New("far")
		out, err := store.Create(t.Context(), "key", -1)
		testkit.Must(t, err)
		u := &upload{registry: faultyDatabase{}, out: out}
		for _, q := range []message{{Op: opBegin}, dataMessage(0, word), c.second, {Op: opCommit, Size: c.size}} {
			_, err = u.answer(t.Context(), q)
		}
		if err == nil || store.Len() > 0 {
			t.Errorf("%s: %d objects, %v", name, store.Len(), err)
		}
	}
}

func TestCallerThatHasLeftCommitsNothing(t *testing.T) {
	withFaults(t, "commit", nil, func(ctx context.Context, s *sites, store *mem.Store) {
		ended, cancel := context.WithCancel(ctx)
		cancel()
		for range 20 { // without the check, chance decides whether the message leaves
			w, err := s.create(ctx)
			testkit.Must(s.t, err)
			w.Commit(ended)
			testkit.Must(s.t, w.Cancel())
		}
		expectEmpty(s.t, store)
	})
}

func TestWorkerLimitsUploadsWithParts(t *testing.T) {
	withFaults(t, "one slot", nil, func(ctx context.Context, s *sites, _ *mem.Store) {
		s.worker.partSlots = make(chan struct{}, 1)
		first, err := s.create(ctx)
		testkit.Must(s.t, err)
		if _, err := s.create(ctx); !errors.Is(err, errNoWorker) {
			s.t.Errorf("without a slot: %v", err)
		}
		testkit.Must(s.t, first.Cancel())
		_, err = s.publish(ctx, false)
		testkit.Must(s.t, err)
	})
}

func TestEachCallReportsErrorOfWorkerOrOfStandIn(t *testing.T) {
	for name, call := range map[string]func(context.Context, *Store) (any, error){
		"InUse":          func(ctx context.Context, s *Store) (any, error) { return s.InUse(ctx, anywhere) },
		"Open":           func(ctx context.Context, s *Store) (any, error) { return s.Open(ctx, anywhere, "", 0, 1) },
		"Create":         func(ctx context.Context, s *Store) (any, error) { return (&sites{store: s}).create(ctx) },
		"Dispose":        func(ctx context.Context, s *Store) (any, error) { return nil, s.Dispose(ctx, newUpload) },
		"LoadUpload":     func(ctx context.Context, s *Store) (any, error) { return nil, s.Dispose(ctx, newUpload) },
		"Sweep":          func(ctx context.Context, s *Store) (any, error) { return s.Sweep(ctx, time.Hour) },
		"Check":          func(ctx context.Context, s *Store) (any, error) { return s.Check(ctx) },
		"DirectLocation": func(ctx context.Context, s *Store) (any, error) { return directStore{s}.DirectLocation(ctx, "id") },
	} {
		f := faults{name: errFault}
		withFaults(t, name, f, func(ctx context.Context, s *sites, _ *mem.Store) {
			_, err := call(ctx, s.store.(*Store))
			s.expectFault(err)
			s.down = true
			if _, err := call(ctx, s.store.(*Store)); !errors.Is(err, errNoWorker) {
				s.t.Errorf("without a worker and without credentials: %v", err)
			}
			standIn := New(Config{Registry: oneWorker{s.db}, Dial: s.dial, Tasks: f}).Wrap(s.worker.configured["far"])
			if _, err := call(ctx, standIn.(*Store)); !errors.Is(err, errFault) {
				s.t.Errorf("with credentials: %v", err)
			}
		})
	}
}

func TestWorkerDoesNothingWithoutRecord(t *testing.T) {
	f := faults{"LoadUpload": image.Errorf(image.Gone, "purged"), "Dispose": errFault, "ObjectOwners": errFault}
	withFaults(t, "upload and credentials", f, func(ctx context.Context, s *sites, _ *mem.Store) {
		testkit.Must(s.t, s.store.(*Store).Dispose(ctx, newUpload))
		_, err := backends.InUse(ctx, s.store, backends.NewLocator("s3://own:key@host/bucket/x").AsOwn())
		s.expectFault(err)
	})
	if err := newFailure(image.Errorf(image.Unavailable, "no database")); !errors.Is(err, backends.ErrUnavailable) {
		t.Errorf("an outage of the database travels as %q", err.Kinds)
	}
}

// slowDisposal waits for the end of its context.
type slowDisposal struct{ Tasks }

func (slowDisposal) DisposeHere(ctx context.Context, _ registry.Upload) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestDisposalOutlastsItsCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		s := New(Config{Registry: faultyDatabase{}, Tasks: slowDisposal{}, Zone: "site"})
		for zone, want := range map[string]time.Duration{"site": disposeTimeout, "other": distantDisposeTimeout} {
			began := time.Now()
			if err := s.dispose(ended, origin.Store{ID: "far", Zone: zone}, "token"); time.Since(began) != want {
				t.Errorf("%s: after %s: %v", zone, time.Since(began), err)
			}
		}
	})
}

func TestFarReadNoticesChangedObject(t *testing.T) {
	store, at := mem.New("far"), backends.NewLocator("mem://far/key")
	s := newSites(t, nil, origin.Store{Backend: store}, nil)
	store.Replace("key", []byte("old"))
	info, err := s.store.Stat(t.Context(), at)
	testkit.Must(t, err)
	store.Replace("key", []byte("new"))
	if _, err := s.store.Open(t.Context(), at, info.Validator, 0, -1); !errors.Is(err, backends.ErrChanged) {
		t.Errorf("got %v", err)
	}
}

func TestDamagedFrameEndsRead(t *testing.T) {
	frame := func(text string, dataSize int) []byte {
		header := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, uint32(len(text))), uint32(dataSize))
		return slices.Concat(header, []byte(text), bytes.Repeat([]byte{1}, dataSize))
	}
	const end = `{"op": "end"}`
	for name, wire := range map[string][]byte{
		"long message": frame(end+strings.Repeat(" ", maxMessage), 0),
		"long data":    frame(end, maxData+1),
		"cut data":     frame(end, 9)[:frameHeader+len(end)],
		"no JSON":      frame("{", 0),
		"no zstd":      frame(`{"op": "data"}`, 9),
		"gap":          frame(`{"op": "data", "off": 1, "zeros": 1}`, 0),
	} {
		synctest.Test(t, func(t *testing.T) {
			near, far := net.Pipe()
			r := &reader{ctx: t.Context(), link: newLink(t.Context(), near, callSilence)}
			defer r.Close()
			far.SetDeadline(time.Now().Add(testkit.WaitLimit))
			far.Write(wire)
			if err := r.next(); !errors.Is(err, backends.ErrUnavailable) {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}

func TestCallsKeepNeitherBlocksNorConnections(t *testing.T) {
	withFaults(t, "upload", nil, func(ctx context.Context, s *sites, _ *mem.Store) {
		w, err := s.create(ctx)
		testkit.Must(s.t, err)
		w.Write(zeroBlock[:])
		if kept := len(w.(*writer).block); kept > 0 {
			s.t.Errorf("the writer keeps %d bytes", kept)
		}
		at, err := w.Commit(ctx)
		testkit.Must(s.t, err)
		_, err = s.store.Stat(ctx, at)
		testkit.Must(s.t, err)
		synctest.Wait()
		for _, c := range s.conns {
			if c.SetDeadline(time.Time{}) == nil {
				s.t.Error("a connection is still open")
			}
		}
	})
}
