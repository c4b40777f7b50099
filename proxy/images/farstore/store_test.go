package farstore

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/sqlstore/sqltest"
)

// scriptedStore answers with the functions of a test.
type scriptedStore struct {
	backends.Store
	stat func(context.Context, backends.Locator) (backends.Info, error)
	data func() io.Reader
}

func (scriptedStore) Caps() backends.Caps { return backends.Caps{InUse: true} }

func (s scriptedStore) Stat(ctx context.Context, at backends.Locator) (backends.Info, error) {
	return s.stat(ctx, at)
}

func (scriptedStore) InUse(context.Context, backends.Locator) (bool, error) { return true, nil }

func (s scriptedStore) Open(context.Context, backends.Locator, string, int64, int64) (io.ReadCloser, error) {
	return io.NopCloser(s.data()), nil
}

func answering(size int64, err error) scriptedStore {
	return scriptedStore{stat: func(context.Context, backends.Locator) (backends.Info, error) { return backends.Info{Size: size}, err }}
}

// fullStore begins uploads, and refuses their data.
type fullStore struct{ *mem.Store }

type fullWriter struct{ backends.Writer }

func (s fullStore) Create(ctx context.Context, key string, size int64) (backends.Writer, error) {
	w, err := s.Store.Create(ctx, key, size)
	return fullWriter{w}, err
}

func (w fullWriter) Write(b []byte) (int, error) {
	if len(b) > 0 {
		return 0, backends.ErrFull
	}
	return w.Writer.Write(b)
}

var anywhere = backends.NewLocator("rbd://fsid/images/name/snap")

func TestErrorsOfStoreKeepTheirIdentity(t *testing.T) {
	for name, want := range knownErrors {
		// The configuration of this node is no second opinion.
		s := newSites(t, nil, origin.Store{Backend: answering(0, want)}, answering(1, nil))
		_, err := s.store.Stat(t.Context(), anywhere)
		if !errors.Is(err, want) || errors.Is(err, backends.ErrNotFound) != (name == "not_found") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestOwnConfigurationIsUsedOnlyWithoutWorker(t *testing.T) {
	s := newSites(t, nil, origin.Store{Backend: answering(1, nil)}, answering(2, nil))
	for down, want := range map[bool]int64{false: 1, true: 2} {
		s.down = down
		if info, err := s.store.Stat(t.Context(), anywhere); err != nil || info.Size != want {
			t.Errorf("worker down: %v: %v %v", down, info, err)
		}
	}
}

// An empty answer would say that an object is not in use.
func TestDeclinedCallIsNoAnswer(t *testing.T) {
	s := newSites(t, nil, origin.Store{Backend: scriptedStore{}}, nil)
	if used, err := backends.InUse(t.Context(), s.store, anywhere); !used || err != nil {
		t.Errorf("from the worker: %v %v", used, err)
	}
	clear(s.worker.configured)
	if _, err := backends.InUse(t.Context(), s.store, anywhere); !errors.Is(err, backends.ErrUnavailable) {
		t.Errorf("the worker lacks the store: %v", err)
	}
}

func TestCallOfLaterVersionIsDeclined(t *testing.T) {
	s := newSites(t, nil, origin.Store{Backend: scriptedStore{}}, nil)
	if _, err := finish(s.store.(*Store).begin(t.Context(), message{Op: "delete"})); !errors.Is(err, errNoWorker) {
		t.Error(err)
	}
}

func TestHypervisorsAreRefused(t *testing.T) {
	s := newSites(t, nil, origin.Store{Backend: answering(1, nil)}, nil)
	s.isMember = false
	if _, err := s.store.Stat(t.Context(), anywhere); !errors.Is(err, backends.ErrUnavailable) {
		t.Error(err)
	}
}

// Drivers apply the rules for the addresses that users may name only to proposed locations.
func TestProposedLocationStaysProposed(t *testing.T) {
	s := newSites(t, nil, origin.Store{Backend: scriptedStore{stat: func(ctx context.Context, at backends.Locator) (backends.Info, error) {
		if !backends.IsProposedLocation(ctx) || at != anywhere {
			return backends.Info{}, errors.New("the worker trusts the location")
		}
		return backends.Info{}, nil
	}}}, nil)
	_, err := s.store.Stat(backends.WithProposedLocation(t.Context()), anywhere)
	testkit.Must(t, err)
}

func TestWishForNoRetriesReachesWorker(t *testing.T) {
	var calls atomic.Int64
	failing := scriptedStore{stat: func(context.Context, backends.Locator) (backends.Info, error) {
		calls.Add(1)
		return backends.Info{}, backends.ErrUnavailable
	}}
	s := newSites(t, nil, origin.Store{Backend: backends.Retry(failing, backends.Retries{Max: 2, Initial: 1})}, nil)
	unknownWrapper := struct{ backends.Store }{s.store}
	for want, store := range map[int64]backends.Store{1: backends.WithoutRetries(unknownWrapper), 3: unknownWrapper} {
		_, err := store.Stat(t.Context(), anywhere)
		if got := calls.Swap(0); got != want || !errors.Is(err, backends.ErrUnavailable) {
			t.Errorf("%d calls, want %d: %v", got, want, err)
		}
	}
}

func TestCredentialsDoNotTravel(t *testing.T) {
	asked := make(chan backends.Locator, 1)
	s := newSites(t, sqltest.New(t, 0), origin.Store{Backend: scriptedStore{
		stat: func(_ context.Context, at backends.Locator) (backends.Info, error) {
			asked <- at
			return backends.Info{}, nil
		},
	}}, nil)
	up := s.beginUpload("far", "caller")
	bucket := "s3://access:se/cret@host/bucket/"
	testkit.Must(t, s.db.SaveLocator(t.Context(), up.Token, secret.Text(bucket+up.ImageID+"-"+up.Token)))
	for _, key := range []string{up.ImageID + "-" + up.Token, up.ImageID} {
		own := backends.NewLocator(bucket + key).AsOwn()
		_, err := s.store.Stat(t.Context(), own)
		if testkit.Must(t, err); <-asked != own {
			t.Errorf("the worker has asked for another location than %s", key)
		}
	}
	for _, url := range []string{"s3://user:secret@host/bucket/" + up.ImageID, "https://user:secret@host/x", "HTTP://host/x?secret"} {
		if _, err := s.store.Stat(t.Context(), backends.NewLocator(url)); !errors.Is(err, errSecretURL) {
			t.Fatalf("%s: %v", url, err)
		}
	}
	if bytes.Contains(s.traffic(), []byte(base64.StdEncoding.EncodeToString([]byte(bucket[:18])))) {
		t.Errorf("the connection has carried %q", s.traffic())
	}
}

func TestInterruptedReadIsAnError(t *testing.T) {
	s := newSites(t, nil, origin.Store{Backend: scriptedStore{data: func() io.Reader {
		return io.MultiReader(strings.NewReader("begin"), iotest.ErrReader(io.ErrUnexpectedEOF))
	}}}, nil)
	r, err := s.store.Open(t.Context(), anywhere, "", 0, -1)
	testkit.Must(t, err)
	defer r.Close()
	if got, err := io.ReadAll(r); string(got) != "begin" || !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("the store fails: %q %v", got, err)
	}
}

func TestLostConnectionIsNoEndOfObject(t *testing.T) {
	data := func() io.Reader { return bytes.NewReader(make([]byte, 20*blockSize)) }
	s := newSites(t, nil, origin.Store{Backend: scriptedStore{data: data}}, nil)
	r, err := s.store.Open(t.Context(), anywhere, "", 0, -1)
	testkit.Must(t, err)
	defer r.Close()
	s.cut()
	if _, err := io.ReadAll(r); !errors.Is(err, backends.ErrUnavailable) || errors.Is(err, io.EOF) {
		t.Error(err)
	}
}

func TestWorkerDisposesOnlyInItsWritableStore(t *testing.T) {
	s, store := newMemorySites(t)
	readOnly := newSites(t, s.db, origin.Store{Backend: store, ReadOnly: true}, nil)
	up, elsewhere := s.beginUpload("far", "caller"), s.beginUpload("main", "caller")
	elsewhere.Store = "far" // the word of the caller does not count
	if s.store.(*Store).Dispose(t.Context(), elsewhere) == nil || readOnly.store.(*Store).Dispose(t.Context(), up) == nil {
		t.Error("no error")
	}
	testkit.Must(t, s.store.(*Store).Dispose(t.Context(), up))
	if got := slices.Concat(s.disposed, readOnly.disposed); !slices.Equal(got, []string{up.Token}) {
		t.Errorf("disposed of %q", got)
	}
}

func TestSilentWorkerEndsCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer far.Close()
		service := New(Config{Registry: oneWorker{}, Dial: func(context.Context, registry.NodeRow) (net.Conn, error) { return near, nil }})
		store := service.Wrap(origin.Store{ID: "far", Zone: "site", Backend: answering(2, nil)})
		ctx, cancel := context.WithTimeout(t.Context(), callSilence+time.Second)
		defer cancel()
		if info, err := store.Stat(ctx, anywhere); err != nil || info.Size != 2 {
			t.Errorf("%v %v", info, err)
		}
	})
}

func TestSlowStoreAndSlowClientEndNoCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want := make([]byte, 5*blockSize)
		s := newSites(t, nil, origin.Store{Backend: scriptedStore{data: func() io.Reader {
			time.Sleep(2 * transferSilence)
			return bytes.NewReader(want)
		}}}, nil)
		r, err := s.store.Open(t.Context(), anywhere, "", 0, -1)
		testkit.Must(t, err)
		defer r.Close()
		time.Sleep(2 * transferSilence)
		if n, err := io.Copy(io.Discard, r); err != nil || n != int64(len(want)) {
			t.Errorf("%d bytes, %v", n, err)
		}
	})
}
