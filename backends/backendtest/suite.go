// Package backendtest contains the test suite that every image store and every decorator
// passes. RunSuite opens a new store for each test. The caller specifies the expected
// abilities, so a driver can't skip tests with wrong Caps.
package backendtest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"time"

	"glimpse/backends"
	"glimpse/bench/testkit"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sync/errgroup"
)

// Options describe the expected behaviour of a driver.
type Options struct {
	Caps backends.Caps
	// ReplaceObject overwrites an object on the server. nil: no tests for changed objects.
	ReplaceObject func(t *testing.T, at backends.Locator, data []byte)
	// PlaceObject and RemoveObject create and delete objects of a read-only store.
	PlaceObject  func(t *testing.T, key string, data []byte) backends.Locator
	RemoveObject func(t *testing.T, at backends.Locator)
	// PartSize is the part size of the driver, or 0. The tests use sizes and ranges around it.
	PartSize int
	// SeveralCommitsSucceed: the server does not check and write in one step, so parallel uploads of a key can
	// succeed.
	SeveralCommitsSucceed bool
}

// sizes returns the object sizes for the tests.
func (o Options) sizes() []int {
	s := []int{0, 1, 4095, 4096, 4097, 100_000}
	if o.PartSize > 0 {
		s = append(s, o.PartSize-1, o.PartSize, o.PartSize+1, 2*o.PartSize, 2*o.PartSize+1)
	}
	return s
}

func (o Options) putObject(t *testing.T, s backends.Store, key string, data []byte, size int64) backends.Locator {
	t.Helper()
	if o.Caps.ReadOnly {
		return o.PlaceObject(t, key, data)
	}
	return PutObject(t, s, key, data, size)
}

func (o Options) removeObject(t *testing.T, s backends.Store, at backends.Locator) {
	t.Helper()
	if o.Caps.ReadOnly {
		o.RemoveObject(t, at)
	} else {
		testkit.Must(t, s.Delete(t.Context(), at))
	}
}

// RunSuite runs all tests with new stores from open.
func RunSuite(t *testing.T, open func(t *testing.T) backends.Store, o Options) {
	for name, fn := range map[string]func(*testing.T, backends.Store, Options){
		"Caps are the expected ones":               testCaps,
		"reads return the written data":            testRanges,
		"an upload must have its announced size":   testAnnouncedSize,
		"holes are read as zeros":                  testHoles,
		"a cancelled upload leaves no data":        testCancel,
		"an aborted upload can't be committed":     testAbort,
		"a list has all complete image objects":    testList,
		"one of several parallel uploads succeeds": testConcurrentWriters,
		"a missing object is not found":            testMissingObject,
		"parallel reads are independent":           testConcurrentReaders,
		"a cancelled context ends a read":          testCancelledContext,
		"a read fails if the object changes":       testReplacedObject,
		"a locator is not printed":                 testLocatorIsHidden,
		"an object has an identity":                testIdentity,
		"an upload can take Glance's name":         testPublicNames,
	} {
		t.Run(name, func(t *testing.T) {
			s := open(t)
			t.Cleanup(func() { testkit.Must(t, s.Close()) })
			fn(t, s, o)
		})
	}
}

// MakeData returns n pseudo-random bytes with two blocks of zeros.
func MakeData(n int) []byte {
	b := make([]byte, n)
	r := rand.New(rand.NewPCG(1, uint64(n)))
	for i := range b {
		b[i] = byte(r.Uint32() | 1)
	}
	if n > 3*4096 {
		clear(b[4096 : 3*4096])
	}
	return b
}

// PutObject uploads data in small pieces of an odd size.
func PutObject(t *testing.T, s backends.Store, key string, data []byte, size int64) backends.Locator {
	t.Helper()
	w, err := s.Create(t.Context(), key, size)
	testkit.Must(t, err)
	for rest := data; len(rest) > 0; {
		n, err := w.Write(rest[:min(len(rest), 4097)])
		testkit.Must(t, err)
		rest = rest[n:]
	}
	want := w.Locator()
	at, err := w.Commit(t.Context())
	testkit.Must(t, err)
	if at != want {
		t.Fatal("the object has another location than its writer returned")
	}
	if err := w.Cancel(); err != nil {
		t.Fatalf("Cancel after Commit: %v", err)
	}
	return at
}

func readRange(ctx context.Context, s backends.Store, at backends.Locator, validator string, off, n int64) ([]byte, error) {
	r, err := s.Open(ctx, at, validator, off, n)
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(r)
	return b, errors.Join(err, r.Close())
}

func countPending(t *testing.T, s backends.Store) (n int) {
	t.Helper()
	if !s.Caps().Pending {
		return 0
	}
	testkit.Must(t, s.Pending(t.Context(), func(backends.Locator, time.Time) error { n++; return nil }))
	return n
}

func testCaps(t *testing.T, s backends.Store, o Options) {
	if d := cmp.Diff(o.Caps, s.Caps()); d != "" {
		t.Errorf("Caps differ: %s", d)
	}
	if !o.Caps.ReadOnly {
		return
	}
	_, err := s.Create(t.Context(), "x", 1)
	for call, err := range map[string]error{"Create": err, "Delete": s.Delete(t.Context(), backends.NewLocator("x")), "Abort": s.Abort(t.Context(), backends.NewLocator("x"))} {
		if !errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("%s of a store that is read-only: %v", call, err)
		}
	}
}

func testList(t *testing.T, s backends.Store, o Options) {
	if o.Caps.ReadOnly {
		return
	}
	const id = "0fc3f0ae-7a44-4d0b-a3d0-b8ab5a1ce46"
	want := map[string]backends.Locator{}
	for _, key := range []string{id + "0", id + "1", id + "1-0123456789abcdef0123456789abcdef"} {
		want[key] = PutObject(t, s, key, MakeData(o.PartSize+10), -1)
	}
	// Other programs may use such names, and these are parts of objects.
	for _, key := range []string{"notes", id + "2-00001", id + "2.part"} {
		PutObject(t, s, key, MakeData(10), -1)
	}
	w, err := s.Create(t.Context(), id+"3", -1)
	testkit.Must(t, err)
	write(t, w, MakeData(o.PartSize+10))
	got := map[string]backends.Locator{}
	err = backends.List(t.Context(), s, func(key string, at backends.Locator) error {
		if _, repeated := got[key]; repeated {
			t.Errorf("%s is listed twice", key)
		}
		got[key] = at
		return nil
	})
	testkit.Must(t, err)
	for key, at := range want {
		if got[key].Reveal() != at.Reveal() {
			t.Errorf("%s is missing, or has another location", key)
		}
	}
	if len(got) != len(want) {
		t.Errorf("%d objects are listed, want %d", len(got), len(want))
	}
	testkit.Must(t, w.Cancel())
	stop := errors.New("stop")
	if err := backends.List(t.Context(), s, func(string, backends.Locator) error { return stop }); !errors.Is(err, stop) {
		t.Errorf("an error of the caller gives %v", err)
	}
}

func testRanges(t *testing.T, s backends.Store, o Options) {
	for _, size := range o.sizes() {
		data := MakeData(size)
		for _, announced := range []int64{int64(size), -1} {
			if announced < 0 && !o.Caps.UnknownSize {
				continue
			}
			at := o.putObject(t, s, fmt.Sprintf("k-%d-%d", size, announced), data, announced)
			info, err := s.Stat(t.Context(), at)
			if err != nil || info.Size != int64(size) || (info.Validator != "") != s.Caps().Validators {
				t.Fatalf("size %d: Stat gives %+v, %v", size, info, err)
			}
			whole, err := readRange(t.Context(), s, at, info.Validator, 0, -1)
			if err != nil || !bytes.Equal(whole, data) {
				t.Fatalf("size %d: received %d bytes, %v", size, len(whole), err)
			}
			// For an unknown size, only objects with several parts differ.
			if s.Caps().Ranged && (announced >= 0 || o.PartSize == 0 || size >= o.PartSize-1) {
				checkRangesAtBoundaries(t, s, o, at, info.Validator, data)
			}
		}
	}
	if n := countPending(t, s); n != 0 {
		t.Errorf("%d uploads pending after all are committed", n)
	}
}

// checkRangesAtBoundaries reads ranges around each boundary in parallel, and one beyond the end.
func checkRangesAtBoundaries(t *testing.T, s backends.Store, o Options, at backends.Locator, validator string, data []byte) {
	t.Helper()
	size := int64(len(data))
	part := int64(o.PartSize)
	type span struct{ off, n int64 }
	seen := map[span]bool{}
	var g errgroup.Group
	g.SetLimit(4)
	for _, off := range []int64{0, 1, 4095, 4096, 4097, part - 1, part, part + 1, size - 1} {
		for _, n := range []int64{0, 1, 4096, size - off} {
			if off < 0 || n < 0 || off+n > size || seen[span{off, n}] {
				continue
			}
			seen[span{off, n}] = true
			g.Go(func() error {
				got, err := readRange(t.Context(), s, at, validator, off, n)
				if err != nil || !bytes.Equal(got, data[off:off+n]) {
					return fmt.Errorf("size %d, %d bytes at the offset %d: received %d, %w", size, n, off, len(got), err)
				}
				return nil
			})
		}
	}
	testkit.Must(t, g.Wait())
	if _, err := readRange(t.Context(), s, at, validator, 0, size+1); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("size %d: a read past the end gives %v", size, err)
	}
}

func testAnnouncedSize(t *testing.T, s backends.Store, o Options) {
	if o.Caps.ReadOnly {
		return
	}
	for name, n := range map[string]int{"short": 99, "long": 101} {
		w, err := s.Create(t.Context(), name, 100)
		testkit.Must(t, err)
		_, err = w.Write(make([]byte, n))
		if err == nil {
			_, err = w.Commit(t.Context())
		}
		if err == nil {
			t.Errorf("an upload of %d bytes with the announced size 100 succeeded", n)
		}
		testkit.Must(t, w.Cancel())
		if _, err := s.Stat(t.Context(), w.Locator()); !errors.Is(err, backends.ErrNotFound) {
			t.Errorf("%s: the object exists: %v", name, err)
		}
	}
	if n := countPending(t, s); n != 0 {
		t.Errorf("%d uploads pending", n)
	}
}

func testCancel(t *testing.T, s backends.Store, o Options) {
	if o.Caps.ReadOnly {
		return
	}
	for _, n := range []int{0, 1, 100_000, o.PartSize, o.PartSize + 1} {
		w, err := s.Create(t.Context(), "c", int64(max(100_000, o.PartSize+1)))
		testkit.Must(t, err)
		if countPending(t, s) != 0 {
			t.Error("Pending lists an upload before its first write")
		}
		write(t, w, MakeData(n))
		if _, err := s.Stat(t.Context(), w.Locator()); !errors.Is(err, backends.ErrNotFound) {
			t.Errorf("visible before Commit: %v", err)
		}
		if n > 0 && s.Caps().Pending && countPending(t, s) != 1 {
			t.Error("Pending does not list the running upload")
		}
		for range 2 {
			testkit.Must(t, w.Cancel())
		}
		if _, err := s.Stat(t.Context(), w.Locator()); !errors.Is(err, backends.ErrNotFound) || countPending(t, s) != 0 {
			t.Errorf("after %d bytes: %v, %d pending", n, err, countPending(t, s))
		}
	}
}

func testAbort(t *testing.T, s backends.Store, _ Options) {
	if !s.Caps().Pending {
		t.Log("the store doesn't know what is half done")
		return
	}
	begin := func(key string) backends.Writer {
		w, err := s.Create(t.Context(), key, -1)
		testkit.Must(t, err)
		_, err = w.Write(MakeData(10))
		if errors.Is(err, backends.ErrExists) {
			return nil // the store allows one upload per key at a time
		}
		testkit.Must(t, err)
		return w
	}
	one, again, other := begin("a"), begin("a"), begin("a-b")
	for range 2 {
		testkit.Must(t, s.Abort(t.Context(), one.Locator()))
	}
	if n := countPending(t, s); n != 1 {
		t.Errorf("%d uploads pending, want only the one of the other key", n)
	}
	listed := begin("c")
	err := s.Pending(t.Context(), func(at backends.Locator, last time.Time) error {
		if at == other.Locator() {
			return nil
		}
		if age := time.Since(last); age > time.Hour || age < -time.Hour {
			t.Errorf("Pending lists a new upload with a last write %v ago", age)
		}
		return s.Abort(t.Context(), at)
	})
	if err != nil || countPending(t, s) != 1 {
		t.Errorf("after the aborts %d uploads are pending, %v", countPending(t, s), err)
	}
	for _, w := range []backends.Writer{one, again, listed} {
		if w == nil {
			continue
		}
		if _, err := w.Commit(t.Context()); err == nil {
			t.Error("an aborted upload was committed")
		}
		testkit.Must(t, w.Cancel())
	}
	at, err := other.Commit(t.Context())
	testkit.Must(t, err)
	testkit.Must(t, s.Abort(t.Context(), at))
	if _, err := s.Stat(t.Context(), at); err != nil {
		t.Errorf("Abort deleted a committed object: %v", err)
	}
}

func testConcurrentWriters(t *testing.T, s backends.Store, o Options) {
	if !s.Caps().NoReplace {
		t.Log("the store replaces objects")
		return
	}
	var mu sync.Mutex
	won, at := map[byte]bool{}, backends.NewLocator("")
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() {
			w, err := s.Create(t.Context(), "one", 1)
			if errors.Is(err, backends.ErrExists) {
				return
			}
			if err != nil {
				t.Error(err)
				return
			}
			_, err = w.Write([]byte{byte(i)})
			var placed backends.Locator
			if err == nil {
				placed, err = w.Commit(t.Context())
			}
			switch {
			case err == nil:
				mu.Lock()
				won[byte(i)], at = true, placed
				mu.Unlock()
			case !errors.Is(err, backends.ErrExists):
				t.Error(err)
			}
			if err := w.Cancel(); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if len(won) == 0 || len(won) > 1 && !o.SeveralCommitsSucceed || countPending(t, s) != 0 {
		t.Fatalf("%d writers won, %d pending", len(won), countPending(t, s))
	}
	if got, err := readRange(t.Context(), s, at, "", 0, -1); err != nil || len(got) != 1 || !won[got[0]] {
		t.Errorf("the data are %v, %v; successful writers: %v", got, err, won)
	}
}

func testMissingObject(t *testing.T, s backends.Store, o Options) {
	at := o.putObject(t, s, "x", []byte("x"), 1)
	o.removeObject(t, s, at)
	_, serr := s.Stat(t.Context(), at)
	_, oerr := readRange(t.Context(), s, at, "", 0, -1)
	found := map[string]error{"Stat": serr, "Open": oerr}
	if !o.Caps.ReadOnly {
		found["Delete"] = s.Delete(t.Context(), at)
	}
	for op, err := range found {
		if !errors.Is(err, backends.ErrNotFound) {
			t.Errorf("%s: %v", op, err)
		}
	}
	if _, err := s.Stat(t.Context(), backends.NewLocator("nowhere://x")); err == nil {
		t.Error("the store accepts the locator of another store")
	}
}

func testConcurrentReaders(t *testing.T, s backends.Store, o Options) {
	data := MakeData(50_000)
	at := o.putObject(t, s, "many", data, -1)
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() {
			off := int64(0)
			if s.Caps().Ranged {
				off = int64(i) * 1000
			}
			r, err := s.Open(t.Context(), at, "", off, -1)
			if err != nil {
				t.Error(err)
				return
			}
			defer r.Close()
			got, err := io.ReadAll(iotest.HalfReader(r))
			if err != nil || !bytes.Equal(got, data[off:]) {
				t.Errorf("from %d: %d bytes, %v", off, len(got), err)
			}
		})
	}
	wg.Wait()
}

// largeSize is more than the buffers of a connection hold.
const largeSize = 8 << 20

func testCancelledContext(t *testing.T, s backends.Store, o Options) {
	at := o.putObject(t, s, "x", MakeData(largeSize), -1)
	ctx, cancel := context.WithCancel(t.Context())
	r, err := s.Open(ctx, at, "", 0, -1)
	testkit.Must(t, err)
	defer r.Close()
	if _, err := r.Read(make([]byte, 10)); err != nil {
		t.Fatal(err)
	}
	cancel()
	if _, err := io.Copy(io.Discard, r); !errors.Is(err, context.Canceled) {
		t.Errorf("after the end of its context, a read returns %v", err)
	}
	if o.Caps.ReadOnly {
		return
	}
	w, err := s.Create(t.Context(), "y", 0)
	testkit.Must(t, err)
	if _, err := w.Commit(ctx); err == nil {
		t.Error("Commit succeeded with a cancelled context")
	}
	testkit.Must(t, w.Cancel())
}

func testReplacedObject(t *testing.T, s backends.Store, o Options) {
	if !s.Caps().Validators || o.ReplaceObject == nil {
		t.Log("the store has no validators, or nothing can be replaced")
		return
	}
	at := o.putObject(t, s, "v", MakeData(200_000), -1)
	info, err := s.Stat(t.Context(), at)
	testkit.Must(t, err)
	begin := func(n int64) io.ReadCloser {
		r, err := s.Open(t.Context(), at, info.Validator, 0, n)
		testkit.Must(t, err)
		if _, err := io.ReadFull(r, make([]byte, 10)); err != nil {
			t.Fatal(err)
		}
		return r
	}
	toEnd, counted := begin(-1), begin(info.Size)
	defer toEnd.Close()
	defer counted.Close()
	o.ReplaceObject(t, at, bytes.Repeat([]byte{7}, 200_000))
	if _, err := io.Copy(io.Discard, toEnd); !errors.Is(err, backends.ErrChanged) {
		t.Errorf("a running read ends with %v", err)
	}
	// A reader that knows the size never reads up to io.EOF. It must get the error too.
	if _, err := io.ReadFull(counted, make([]byte, info.Size-10)); !errors.Is(err, backends.ErrChanged) {
		t.Errorf("a running read with a known length ends with %v", err)
	}
	if _, err := readRange(t.Context(), s, at, info.Validator, 0, -1); !errors.Is(err, backends.ErrChanged) {
		t.Errorf("a new read with the old validator: %v", err)
	}
}

func testLocatorIsHidden(t *testing.T, s backends.Store, o Options) {
	at := o.putObject(t, s, "hush", []byte("x"), 1)
	o.removeObject(t, s, at)
	_, err := s.Stat(t.Context(), at)
	for _, text := range []string{fmt.Sprint(at), fmt.Sprintf("%v %+v %#v %s", at, at, at, at), fmt.Sprint(err)} {
		if strings.Contains(text, at.Reveal()) {
			t.Errorf("the text contains the location: %s", text)
		}
	}
}

func write(t testing.TB, w backends.Writer, data []byte) {
	t.Helper()
	_, err := w.Write(data)
	testkit.Must(t, err)
}
