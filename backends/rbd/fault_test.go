//go:build ceph

package rbd

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"

	"golang.org/x/sync/errgroup"
)

// withShortTimeouts sets timeouts of one and two seconds.
func withShortTimeouts(c *Config) { c.OpTimeout, c.ConnectTimeout = time.Second, 2*time.Second }

func TestCallsTimeOutWhenOSDHangs(t *testing.T) {
	c := testenv.Ceph(t)
	s := newStore(t, withShortTimeouts)
	data := backendtest.MakeData(4 << 20)
	at := backendtest.PutObject(t, s, "there", data, -1)
	w, err := s.Create(t.Context(), "under-way", -1)
	testkit.Must(t, err)
	_, err = w.Write(data)
	testkit.Must(t, err)
	r, err := s.Open(t.Context(), at, "", 0, -1)
	testkit.Must(t, err)
	_, err = io.ReadFull(r, make([]byte, 10))
	testkit.Must(t, err)

	c.PauseOSD()
	t.Cleanup(c.ResumeOSD)
	faults := 0
	fails := func(what string, err error) {
		t.Helper()
		if !errors.Is(err, backends.ErrUnavailable) {
			t.Errorf("%s: %v", what, err)
			return
		}
		faults++
	}
	began := time.Now()
	_, err = s.Stat(t.Context(), at)
	fails("Stat", err)
	_, err = io.Copy(io.Discard, r)
	fails("Read", err)
	testkit.Must(t, r.Close())
	fails("Delete", s.Delete(t.Context(), at))
	_, err = s.InUse(t.Context(), at)
	fails("InUse", err)
	_, err = s.Create(t.Context(), "new", 1)
	fails("Create", err)
	for err = nil; err == nil; {
		_, err = w.Write(data)
	}
	fails("Write", err)
	fails("Cancel", w.Cancel())
	t.Logf("%d calls failed in %v", faults, time.Since(began))
	if faults == 0 {
		t.Fatal("no fault occurred")
	}
	if d := time.Since(began); d > time.Minute {
		t.Errorf("the calls took %v", d)
	}
	// A cancelled call must not wait for the timeout.
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(errors.New("given up"))
	if _, err := s.Stat(ctx, at); err == nil || err.Error() != "given up" {
		t.Errorf("got %v", err)
	}

	c.ResumeOSD()
	if got := waitUntil(t, s, at); !bytes.Equal(got, data) {
		t.Errorf("%d bytes with wrong data after the outage", len(got))
	}
	// Pending and Abort must remove the uploads that the outage interrupted.
	for ctx, end := context.WithTimeout(t.Context(), 10*time.Minute); ; {
		if err = s.Abort(ctx, w.Locator()); err == nil || ctx.Err() != nil {
			end()
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	testkit.Must(t, err)
	left := 0
	testkit.Must(t, s.Pending(t.Context(), func(backends.Locator, time.Time) error { left++; return nil }))
	if left != 0 {
		t.Errorf("%d uploads remain", left)
	}
	backendtest.PutObject(t, s, "after", data, -1)
}

// waitUntil waits until the cluster responds, and then reads an image.
func waitUntil(t *testing.T, s *Store, at backends.Locator) []byte {
	t.Helper()
	ctx, end := context.WithTimeout(t.Context(), 10*time.Minute)
	defer end()
	for {
		_, err := s.Stat(ctx, at)
		if err == nil {
			return readAll(t, s, at)
		}
		if !errors.Is(err, backends.ErrUnavailable) {
			t.Fatal(err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// With a slow cluster, a node would otherwise be killed before it has closed the store.
func TestCloseEndsUploadsInParallel(t *testing.T) {
	s := newStore(t, nil)
	limit, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var first context.Context // ends when Close ends the first upload
	for i := range 20 {
		h, _, err := s.openPoolOf(t.Context(), imageRef{image: "x"}.locator())
		testkit.Must(t, err)
		w := &writer{s: s, handle: h}
		w.writes, w.failing = errgroup.WithContext(t.Context())
		if i == 0 {
			first = w.failing
		}
		w.writes.Go(func() error {
			if i == 0 {
				return nil
			}
			select {
			case <-first.Done():
			case <-limit.Done():
				t.Error("Close waits for another upload before it ends the first one")
			}
			return nil
		})
		s.writers[strconv.Itoa(i)] = w
	}
	testkit.Must(t, s.Close())
}

func TestStoreConnectsOnceClusterIsAvailable(t *testing.T) {
	c := testenv.Ceph(t)
	s := newStore(t, nil)
	at := backendtest.PutObject(t, s, "x", []byte("x"), 1)
	c.PauseMonitor()
	t.Cleanup(c.ResumeMonitor)
	late, err := Open(Config{Conf: c.Conf, User: c.User, Pool: c.Pool, ConnectTimeout: time.Second, OpTimeout: 5 * time.Second})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, late.Close()) })
	if _, err := late.Stat(t.Context(), at); !errors.Is(err, backends.ErrUnavailable) {
		t.Errorf("got %v", err)
	}
	c.ResumeMonitor()
	if got := waitUntil(t, late, at); string(got) != "x" {
		t.Errorf("got %q", got)
	}
}

func TestBlocklistedConnectionIsReplaced(t *testing.T) {
	c := testenv.Ceph(t)
	s := newStore(t, nil)
	at := backendtest.PutObject(t, s, "x", []byte("x"), 1)
	before, err := s.acquire(t.Context())
	testkit.Must(t, err)
	before.release()
	watch := startTestUpload(t, s)
	out, err := c.Command("osd", "blocklist", "add", watch)
	if err != nil {
		t.Fatal(err, out)
	}
	if got := waitUntil(t, s, at); string(got) != "x" {
		t.Errorf("got %q", got)
	}
	after, err := s.acquire(t.Context())
	testkit.Must(t, err)
	after.release()
	if after == before {
		t.Error("the former connection is still in use")
	}
}

// startTestUpload begins an upload and returns the address of its client.
func startTestUpload(t *testing.T, s *Store) (address string) {
	t.Helper()
	w, err := s.Create(t.Context(), "shut-out", 1)
	testkit.Must(t, err)
	_, err = w.Write([]byte("x"))
	testkit.Must(t, err)
	t.Cleanup(func() { _ = w.Cancel() }) // must fail, because the client is blocklisted
	own := w.(*writer)
	testkit.Must(t, own.runTask(t.Context(), func() error {
		watchers, err := own.handle.image.ListWatchers()
		if err == nil {
			address = watchers[0].Addr
		}
		return err
	}))
	return address
}

func TestInvalidConfigurationsAreReported(t *testing.T) {
	c := testenv.Ceph(t)
	if _, err := Open(Config{Conf: filepath.Join(t.TempDir(), "none")}); err == nil || !strings.Contains(err.Error(), "conf") {
		t.Errorf("no conf: %v", err)
	}
	at := backendtest.PutObject(t, newStore(t, nil), "x", []byte("x"), 1)
	s := newStore(t, nil)
	p, err := parseLocator(at)
	testkit.Must(t, err)
	other := p
	other.pool = "nowhere"
	if _, err := s.Stat(t.Context(), other.locator()); errors.Is(err, backends.ErrNotFound) || !errors.Is(err, backends.ErrUnavailable) {
		t.Errorf("a missing pool: %v", err)
	}
	conf, err := os.ReadFile(c.Conf)
	testkit.Must(t, err)
	file := filepath.Join(t.TempDir(), "ceph.conf")
	testkit.Must(t, os.WriteFile(file, bytes.ReplaceAll(conf, []byte("admin.keyring"), []byte("no.keyring")), 0o600))
	bad, err := Open(Config{Conf: file, User: c.User})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, bad.Close()) })
	if _, err := bad.Stat(t.Context(), at); err == nil || !strings.Contains(err.Error(), "connect") {
		t.Errorf("no keyring: %v", err)
	}
}
