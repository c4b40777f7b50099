package backends_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
)

// cutStore refuses the first calls and interrupts the first reads after some bytes.
type cutStore struct {
	backends.Store
	refuse, cut, fired int
}

func (f *cutStore) Open(ctx context.Context, at backends.Locator, v string, off, n int64) (io.ReadCloser, error) {
	if f.refuse > 0 {
		f.refuse--
		f.fired++
		return nil, backends.ErrUnavailable
	}
	r, err := f.Store.Open(ctx, at, v, off, n)
	if err != nil || f.cut == 0 {
		return r, err
	}
	f.cut--
	f.fired++
	return struct {
		io.Reader
		io.Closer
	}{io.MultiReader(io.LimitReader(r, 100), broken{}), r}, nil
}

type broken struct{}

func (broken) Read([]byte) (int, error) { return 0, backends.ErrUnavailable }

func TestBrokenReadResumesAtSameByte(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		data := backendtest.MakeData(10_000)
		f := &cutStore{Store: mem.New("m")}
		at := backendtest.PutObject(t, f, "k", data, -1)
		info, err := f.Stat(t.Context(), at)
		testkit.Must(t, err)
		s := backends.Retry(f, backends.Retries{Max: 3})
		f.refuse, f.cut = 2, 2
		r, err := s.Open(t.Context(), at, info.Validator, 10, 5000)
		testkit.Must(t, err)
		defer r.Close()
		got, err := io.ReadAll(r)
		if err != nil || !bytes.Equal(got, data[10:5010]) {
			t.Errorf("%d bytes, %v", len(got), err)
		}
		if f.fired != 4 {
			t.Errorf("%d faults occurred, want 4", f.fired)
		}
	})
}

// The number of retries is the number of failures in a row. Every byte resets it.
func TestReadResumesWhileItMakesProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		data := backendtest.MakeData(10_000)
		f := &cutStore{Store: mem.New("m")}
		at := backendtest.PutObject(t, f, "k", data, -1)
		info, err := f.Stat(t.Context(), at)
		testkit.Must(t, err)
		f.cut = 99 // pieces of 100 bytes
		r, err := backends.Retry(f, backends.Retries{Max: 1}).Open(t.Context(), at, info.Validator, 0, -1)
		testkit.Must(t, err)
		defer r.Close()
		start := time.Now()
		got, err := io.ReadAll(r)
		if err != nil || !bytes.Equal(got, data) || f.fired != 99 {
			t.Errorf("%d bytes in %d pieces, %v", len(got), f.fired, err)
		}
		if d := time.Since(start); d < 9*time.Second {
			t.Errorf("a server that sends 100 bytes per request received 99 requests in %s", d)
		}
	})
}

// Without a validator, the rest could belong to another version.
func TestBrokenReadWithoutValidatorDoesNotResume(t *testing.T) {
	f := &cutStore{Store: mem.New("m")}
	at := backendtest.PutObject(t, f, "k", backendtest.MakeData(10_000), -1)
	f.cut = 1
	r, err := backends.Retry(f, backends.Retries{Max: 3}).Open(t.Context(), at, "", 0, -1)
	testkit.Must(t, err)
	defer r.Close()
	if _, err := io.ReadAll(r); !errors.Is(err, backends.ErrUnavailable) || f.fired != 1 {
		t.Errorf("%v, %d faults", err, f.fired)
	}
}

func TestRetriesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &cutStore{Store: mem.New("m"), refuse: 100}
		at := backendtest.PutObject(t, f, "k", nil, 0)
		if _, err := backends.Retry(f, backends.Retries{Max: 2}).Open(t.Context(), at, "", 0, -1); !errors.Is(err, backends.ErrUnavailable) || f.fired != 3 {
			t.Errorf("%v after %d tries", err, f.fired)
		}
	})
}

func TestReadsKeepRateLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := mem.New("m")
		at := backendtest.PutObject(t, m, "k", make([]byte, 10<<20), -1)
		r, err := backends.Limit(m, backends.Limits{Rate: 1 << 20}).Open(t.Context(), at, "", 0, -1)
		testkit.Must(t, err)
		defer r.Close()
		start := time.Now()
		if _, err := io.Copy(io.Discard, r); err != nil {
			t.Fatal(err)
		}
		if d := time.Since(start); d < 9*time.Second || d > 11*time.Second {
			t.Errorf("10 MiB at 1 MiB/s took %s", d)
		}
	})
}

func TestReadBeyondStreamLimitWaits(t *testing.T) {
	m := mem.New("m")
	at := backendtest.PutObject(t, m, "k", []byte("x"), 1)
	s := backends.Limit(m, backends.Limits{Streams: 1})
	first, err := s.Open(t.Context(), at, "", 0, -1)
	testkit.Must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := s.Open(ctx, at, "", 0, -1); !errors.Is(err, context.Canceled) {
		t.Errorf("a second reader: %v", err)
	}
	for range 2 { // the second Close must not release the stream again
		first.Close()
	}
	second, err := s.Open(t.Context(), at, "", 0, -1)
	testkit.Must(t, err)
	defer second.Close()
	if _, err := s.Open(ctx, at, "", 0, -1); !errors.Is(err, context.Canceled) {
		t.Errorf("more streams than allowed: %v", err)
	}
}

func TestObjectWithoutDataLeavesAStreamToOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := backends.Limit(mem.New("m"), backends.Limits{Streams: 2})
		hangs := backendtest.PutObject(t, s, "a", []byte("a"), 1)
		other := backendtest.PutObject(t, s, "b", []byte("b"), 1)
		first, err := s.Open(t.Context(), hangs, "", 0, -1)
		testkit.Must(t, err)
		defer first.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := s.Open(ctx, hangs, "", 0, -1); err == nil {
			t.Fatal("one object has all streams")
		}
		testkit.Must(t, read(t, s, other))
		first.Read(make([]byte, 1))
		testkit.Must(t, read(t, s, hangs))
	})
}

// busyStore is unavailable and requests a delay.
type busyStore struct {
	backends.Store
	after time.Duration
	times int // number of failures; 0: one
	fired int
}

func (b *busyStore) Stat(ctx context.Context, at backends.Locator) (backends.Info, error) {
	if b.fired++; b.fired <= max(b.times, 1) {
		return backends.Info{}, backends.NewBusyError(b.after, errors.New("429"))
	}
	return b.Store.Stat(ctx, at)
}

func TestRetryWaitsAsLongAsStoreRequests(t *testing.T) {
	for after, ok := range map[time.Duration]bool{7 * time.Second: true, time.Hour: false} {
		synctest.Test(t, func(t *testing.T) {
			b := &busyStore{Store: mem.New("m"), after: after}
			at := backendtest.PutObject(t, b, "k", nil, 0)
			start := time.Now()
			_, err := backends.Retry(b, backends.Retries{Max: 2}).Stat(t.Context(), at)
			waited := time.Since(start)
			switch {
			case ok && (err != nil || waited < after || waited > after+time.Second || b.fired != 2):
				t.Errorf("%v after %s, %d calls", err, waited, b.fired)
			case !ok && (!errors.Is(err, backends.ErrUnavailable) || backends.RetryDelay(err) != after || waited != 0 || b.fired != 1):
				t.Errorf("%v after %s, %d calls", err, waited, b.fired)
			}
		})
	}
}

func TestRetriesEndBeforeDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &busyStore{Store: mem.New("m"), after: 25 * time.Second, times: 100}
		start := time.Now()
		_, err := backends.Retry(f, backends.Retries{Max: 50}).Stat(t.Context(), backends.NewLocator("mem://m/k"))
		if d := time.Since(start); !errors.Is(err, backends.ErrUnavailable) || d > time.Minute || f.fired < 2 {
			t.Errorf("%v after %s and %d tries", err, d, f.fired)
		}
		// A delay that is longer than the deadline must end the call at once.
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		start = time.Now()
		_, err = backends.Retry(f, backends.Retries{Max: 50}).Stat(ctx, backends.NewLocator("mem://m/k"))
		if d := time.Since(start); !errors.Is(err, backends.ErrUnavailable) || d > 0 {
			t.Errorf("%v after %s", err, d)
		}
	})
}
