package registry_test

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/sqltest"
)

const id = "11111111-1111-4111-8111-111111111111"

// controlledDB counts its reads. It can be unavailable, and can delay the result of a read.
type controlledDB struct {
	registry.Registry
	gets    atomic.Int32
	mu      sync.Mutex
	failure error
	held    chan struct{} // reads wait for it before they return their result
}

func (d *controlledDB) Get(ctx context.Context, id string) (image.Image, error) {
	d.gets.Add(1)
	d.mu.Lock()
	held, down := d.held, d.failure
	d.mu.Unlock()
	if down != nil {
		return image.Image{}, down
	}
	m, err := d.Registry.Get(ctx, id)
	if held != nil {
		select {
		case <-held:
		case <-ctx.Done():
			return image.Image{}, ctx.Err()
		}
	}
	return m, err
}

func (d *controlledDB) setBehaviour(down error, held chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failure, d.held = down, held
}

var errUnavailable = image.Errorf(image.Unavailable, "away")

func newDB(t *testing.T, s image.Status) *controlledDB {
	t.Helper()
	d := &controlledDB{Registry: sqltest.New(t, 0)}
	createImage(t, d, id, s)
	return d
}

func createImage(t *testing.T, d *controlledDB, id string, s image.Status) {
	t.Helper()
	bare := "bare"
	m := image.Image{ID: id, Status: s, Visibility: image.Private, DiskFormat: &bare, ContainerFormat: &bare, Tags: []string{"a"}, Properties: map[string]string{"k": "v"}}
	if _, err := d.Create(t.Context(), m); err != nil {
		t.Fatal(err)
	}
}

func newCache(t *testing.T, d registry.Images, c registry.RecordCacheConfig) *registry.RecordCache {
	l := registry.NewRecordCache(d, c)
	t.Cleanup(l.Close)
	return l
}

func getImage(t *testing.T, l registry.Images) image.Image {
	t.Helper()
	m, err := l.Get(t.Context(), id)
	testkit.Must(t, err)
	return m
}

func deactivate(m *image.Image) error { return m.SetStatus(image.Deactivated) }

func TestRecordIsReadOncePerLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDB(t, image.Active)
		l := newCache(t, d, registry.RecordCacheConfig{MaxStaleness: time.Second})
		getImage(t, l)
		time.Sleep(time.Second - 1)
		getImage(t, l)
		if n := d.gets.Load(); n != 1 {
			t.Errorf("%d reads within the lease", n)
		}
		time.Sleep(time.Nanosecond)
		getImage(t, l)
		if n := d.gets.Load(); n != 2 {
			t.Errorf("%d reads after the end of the outage", n)
		}
	})
}

func TestLeaseStartsBeforeQuery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDB(t, image.Active)
		l := newCache(t, d, registry.RecordCacheConfig{MaxStaleness: time.Second})
		held := make(chan struct{})
		d.setBehaviour(nil, held)
		time.AfterFunc(2*time.Second, func() { close(held) })
		getImage(t, l)
		d.setBehaviour(nil, nil)
		getImage(t, l)
		if n := d.gets.Load(); n != 2 {
			t.Errorf("an answer two seconds old was served: %d reads", n)
		}
	})
}

func TestMissesAndInactiveImagesAreNotCached(t *testing.T) {
	for _, s := range []image.Status{image.Queued, image.Saving, image.Importing, image.PendingDelete, image.Killed} {
		d := newDB(t, s)
		l := newCache(t, d, registry.RecordCacheConfig{MaxStaleness: time.Hour, OutageGrace: time.Hour})
		getImage(t, l)
		getImage(t, l)
		if n := d.gets.Load(); n != 2 {
			t.Errorf("%s: %d reads", s, n)
		}
		d.setBehaviour(errUnavailable, nil)
		if _, err := l.Get(t.Context(), id); !errors.Is(err, errUnavailable) {
			t.Errorf("%s: served without a database: %v", s, err)
		}
	}
	d := newDB(t, image.Active)
	l := newCache(t, d, registry.RecordCacheConfig{MaxStaleness: time.Hour})
	for range 2 {
		if _, err := l.Get(t.Context(), "none"); image.KindOf(err) != image.NotFound {
			t.Error(err)
		}
	}
	if n := d.gets.Load(); n != 2 {
		t.Errorf("a miss: %d reads", n)
	}
}

func TestZeroStalenessDisablesCaching(t *testing.T) {
	d := newDB(t, image.Active)
	l := newCache(t, d, registry.RecordCacheConfig{OutageGrace: time.Hour})
	getImage(t, l)
	getImage(t, l)
	if n := d.gets.Load(); n != 2 {
		t.Errorf("%d reads", n)
	}
	d.setBehaviour(errUnavailable, nil)
	getImage(t, l)
}

func TestWriteInvalidatesRecord(t *testing.T) {
	d := newDB(t, image.Active)
	l := newCache(t, d, registry.RecordCacheConfig{MaxStaleness: time.Hour})
	for name, w := range map[string]registry.Images{"through the leases": l, "through Writes": l.WithInvalidation(d)} {
		getImage(t, l)
		want := image.Deactivated
		if getImage(t, l).Status == want {
			want = image.Active
		}
		if _, err := w.Update(t.Context(), id, func(m *image.Image) error { return m.SetStatus(want) }); err != nil {
			t.Fatal(err)
		}
		if s := getImage(t, l).Status; s != want {
			t.Errorf("%s: still %s", name, s)
		}
	}
}

// A read returns the record from before the write, but ends after it. Its result must not be
// cached, and callers after the write must not receive it.
func TestReadDuringWriteIsNotCached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDB(t, image.Active)
		l := newCache(t, d, registry.RecordCacheConfig{MaxStaleness: time.Hour, OutageGrace: time.Hour})
		held := make(chan struct{})
		d.setBehaviour(nil, held)
		early := make(chan image.Status)
		go func() { early <- getImage(t, l).Status }()
		synctest.Wait()
		if _, err := l.Update(t.Context(), id, deactivate); err != nil {
			t.Fatal(err)
		}
		d.setBehaviour(nil, nil)
		if s := getImage(t, l).Status; s != image.Deactivated {
			t.Errorf("after the write: %s", s)
		}
		close(held)
		if s := <-early; s != image.Active {
			t.Errorf("the early reader got %s", s)
		}
		if s := getImage(t, l).Status; s != image.Deactivated {
			t.Errorf("the early read was cached over the write: %s", s)
		}
		if n := d.gets.Load(); n != 2 {
			t.Errorf("%d reads", n)
		}
	})
}

// lostCommitDB loses the response to each commit.
type lostCommitDB struct{ *controlledDB }

func (d lostCommitDB) Update(ctx context.Context, id string, fn func(*image.Image) error) (image.Image, error) {
	if _, err := d.controlledDB.Update(ctx, id, fn); err != nil {
		return image.Image{}, err
	}
	return image.Image{}, errUnavailable
}

func TestWriteWithUnknownOutcomeInvalidatesRecord(t *testing.T) {
	d := lostCommitDB{newDB(t, image.Active)}
	l := newCache(t, d, registry.RecordCacheConfig{MaxStaleness: time.Hour, OutageGrace: time.Hour})
	getImage(t, l)
	if _, err := l.Update(t.Context(), id, deactivate); !errors.Is(err, errUnavailable) {
		t.Fatal(err)
	}
	if s := getImage(t, l).Status; s != image.Deactivated {
		t.Errorf("still %s", s)
	}
}

func TestOutdatedRecordIsServedDuringGrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDB(t, image.Active)
		var told []time.Duration
		l := newCache(t, d, registry.RecordCacheConfig{
			MaxStaleness: time.Second, OutageGrace: time.Minute,
			OnStale: func(_ string, age time.Duration) { told = append(told, age) },
		})
		getImage(t, l)
		d.setBehaviour(errUnavailable, nil)
		time.Sleep(30 * time.Second)
		getImage(t, l)
		if len(told) != 1 || told[0] != 30*time.Second {
			t.Errorf("OnStale was called for %v", told)
		}
		if _, err := l.List(t.Context(), registry.Query{}); err != nil {
			t.Error(err) // only Get fails in this test, so List must not use the cache
		}
		time.Sleep(31 * time.Second)
		if _, err := l.Get(t.Context(), id); !errors.Is(err, errUnavailable) {
			t.Errorf("beyond the grace: %v", err)
		}
	})
}

func TestOutageWithoutGraceReturnsError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDB(t, image.Active)
		l := newCache(t, d, registry.RecordCacheConfig{MaxStaleness: time.Second})
		getImage(t, l)
		d.setBehaviour(errUnavailable, nil)
		time.Sleep(time.Second)
		if _, err := l.Get(t.Context(), id); !errors.Is(err, errUnavailable) {
			t.Error(err)
		}
	})
}

// A deleted image must not reappear when the database becomes unavailable.
func TestDeletedImageIsNotServedDuringOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDB(t, image.Active)
		l := newCache(t, d, registry.RecordCacheConfig{MaxStaleness: time.Second, OutageGrace: time.Hour})
		getImage(t, l)
		if _, err := d.Update(t.Context(), id, func(m *image.Image) error { return m.SetStatus(image.Deleted) }); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if _, err := l.Get(t.Context(), id); image.KindOf(err) != image.NotFound {
			t.Fatal(err)
		}
		d.setBehaviour(errUnavailable, nil)
		if _, err := l.Get(t.Context(), id); !errors.Is(err, errUnavailable) {
			t.Error(err)
		}
	})
}

func TestHungDatabaseIsUnavailable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDB(t, image.Active)
		l := newCache(t, d, registry.RecordCacheConfig{MaxStaleness: time.Second})
		d.setBehaviour(nil, make(chan struct{}))
		if _, err := l.Get(t.Context(), id); image.KindOf(err) != image.Unavailable {
			t.Error(err)
		}
	})
}

// Only the first caller waits for the full timeout of a database that hangs.
func TestHungDatabaseDelaysOnlyFirstRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDB(t, image.Active)
		l := newCache(t, d, registry.RecordCacheConfig{MaxStaleness: time.Second, OutageGrace: time.Hour})
		getImage(t, l)
		d.setBehaviour(nil, make(chan struct{}))
		time.Sleep(time.Second)
		getImage(t, l)
		begun := time.Now()
		getImage(t, l)
		if took := time.Since(begun); took > time.Second {
			t.Errorf("the call took %s", took)
		}
	})
}

func TestConcurrentCallersShareOneRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDB(t, image.Active)
		l := newCache(t, d, registry.RecordCacheConfig{MaxStaleness: time.Second})
		held := make(chan struct{})
		d.setBehaviour(nil, held)
		first, leave := context.WithCancel(t.Context())
		left := make(chan error)
		go func() {
			_, err := l.Get(first, id)
			left <- err
		}()
		synctest.Wait()
		var wg sync.WaitGroup
		for range 50 {
			wg.Go(func() { getImage(t, l) })
		}
		synctest.Wait()
		leave() // the first caller leaves; the others must still get the record
		if err := <-left; !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		close(held)
		wg.Wait()
		if n := d.gets.Load(); n != 1 {
			t.Errorf("%d reads", n)
		}
	})
}

func TestCallersReceiveSeparateCopies(t *testing.T) {
	l := newCache(t, newDB(t, image.Active), registry.RecordCacheConfig{MaxStaleness: time.Hour})
	for range 2 {
		m := getImage(t, l)
		if m.Tags[0] != "a" || m.Properties["k"] != "v" {
			t.Fatalf("another caller's change is seen: %v %v", m.Tags, m.Properties)
		}
		m.Tags[0], m.Properties["k"] = "b", "w"
	}
}

func TestReadAfterUploadAbortDoesNotJoinEarlierRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDB(t, image.Queued)
		l := newCache(t, d, registry.RecordCacheConfig{MaxStaleness: time.Hour})
		w := l.WithInvalidation(d)
		up, err := w.BeginUpload(t.Context(), id, "main", "n")
		testkit.Must(t, err)
		held := make(chan struct{})
		d.setBehaviour(nil, held)
		early := make(chan image.Status)
		go func() { early <- getImage(t, l).Status }()
		synctest.Wait()
		testkit.Must(t, w.AbortUpload(t.Context(), up.Token, true))
		d.setBehaviour(nil, nil)
		if s := getImage(t, l).Status; s != image.Queued {
			t.Errorf("an older read was joined: %s", s)
		}
		close(held)
		<-early
	})
}

func TestClosedCacheReturnsUnavailable(t *testing.T) {
	l := registry.NewRecordCache(newDB(t, image.Active), registry.RecordCacheConfig{MaxStaleness: time.Hour})
	l.Close()
	if _, err := l.Get(t.Context(), id); image.KindOf(err) != image.Unavailable {
		t.Error(err)
	}
}

func TestLargeRecordsAreEvictedBySize(t *testing.T) {
	d := newDB(t, image.Active)
	large := strings.Repeat("x", 50_000)
	properties := map[string]string{}
	for i := range 160 { // 8 MB
		properties[strconv.Itoa(i)] = large
	}
	var ids []string
	for i := range 10 {
		m, err := d.Create(t.Context(), image.Image{ID: "large" + strconv.Itoa(i), Status: image.Active, Visibility: image.Private, Properties: properties})
		testkit.Must(t, err)
		ids = append(ids, m.ID)
	}
	l := registry.NewRecordCache(d, registry.RecordCacheConfig{MaxStaleness: time.Hour})
	defer l.Close()
	reads := func(id string) int32 {
		before := d.gets.Load()
		if _, err := l.Get(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		return d.gets.Load() - before
	}
	for _, id := range ids {
		reads(id)
	}
	// The newest records come first, because each miss evicts a record. The cache guarantees 48 MiB to the newest ones.
	cached := 0
	for _, id := range slices.Backward(ids) {
		if reads(id) == 0 {
			cached++
		}
	}
	if cached < 6 || cached > 8 {
		t.Errorf("%d records of 8 MB are cached, want 6 to 8 in 64 MiB", cached)
	}
}

type heldDisks struct {
	registry.Disks
	images registry.Images
}

func (h heldDisks) HeldImage(ctx context.Context, id string) (image.Image, error) {
	return h.images.Get(ctx, id)
}

func TestHeldImageIsServedDuringOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDB(t, image.Active)
		disks := registry.NewCachedDisks(heldDisks{images: d}, registry.RecordCacheConfig{MaxStaleness: time.Second, OutageGrace: time.Minute})
		defer disks.Close()
		for _, down := range []error{nil, errUnavailable} {
			d.setBehaviour(down, nil)
			if m, err := disks.HeldImage(t.Context(), id); err != nil || m.ID != id {
				t.Errorf("%+v, %v", m, err)
			}
			time.Sleep(10 * time.Second)
		}
	})
}
