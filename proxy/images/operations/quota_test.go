package operations

import (
	"bytes"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"testing"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/proxy/access/quota"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry/image"
)

// withQuota gives each project a storage quota in bytes.
func withQuota(bytes int64) func(*settings) {
	return func(s *settings) { s.Quotas = quota.New(quota.Config{Registry: s.Registry, Storage: bytes}) }
}

func TestUploadOfUnknownSizeStopsAtTheQuota(t *testing.T) {
	b := newBench(t, withQuota(500))
	m := b.queued(nil)
	body := &countingReader{Reader: bytes.NewReader(backendtest.MakeData(100_000))}
	_, err := b.upload(m, body, -1)
	if image.KindOf(err) != image.TooLarge {
		t.Fatalf("got %v", err)
	}
	if body.n > 1000 {
		t.Errorf("%d bytes were read", body.n)
	}
	b.clean(m.ID)
	if _, err := b.upload(m, bytes.NewReader(backendtest.MakeData(500)), -1); err != nil {
		t.Errorf("an upload that fits: %v", err)
	}
}

func TestAnnouncedUploadOverTheQuotaIsRefusedWithoutReadingIt(t *testing.T) {
	b := newBench(t, withQuota(500))
	m := b.queued(nil)
	_, err := b.upload(m, unreadBody{}, 501)
	if image.KindOf(err) != image.TooLarge {
		t.Fatalf("got %v", err)
	}
	b.clean(m.ID)
}

func TestConcurrentUploadsStayWithinTheQuota(t *testing.T) {
	b := newBench(t, withQuota(1000))
	var stored atomic.Int64
	var wg sync.WaitGroup
	for i := range 8 {
		m, announced := b.queued(nil), int64(300)
		if i%2 == 0 {
			announced = -1
		}
		wg.Go(func() {
			if _, err := b.upload(m, bytes.NewReader(backendtest.MakeData(300)), announced); err == nil {
				stored.Add(300)
			} else if image.KindOf(err) != image.TooLarge {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if n := stored.Load(); n == 0 || n > 1000 {
		t.Errorf("%d bytes were stored", n)
	}
}

type countingReader struct {
	io.Reader
	n int
}

func (c *countingReader) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
	c.n += n
	return n, err
}

type unreadBody struct{}

func (unreadBody) Read([]byte) (int, error) { return 0, errors.New("the body was read") }

func TestStagedDataCountsForQuota(t *testing.T) {
	b := newBench(t, withQuota(500))
	m := b.queued(nil)
	if _, err := b.Uploader.Stage(t.Context(), Staging{Image: m, Body: bytes.NewReader(backendtest.MakeData(300)), Announced: -1}); err != nil {
		t.Fatal(err)
	}
	other := b.queued(nil)
	if _, err := b.upload(other, bytes.NewReader(backendtest.MakeData(250)), 250); image.KindOf(err) != image.TooLarge {
		t.Errorf("an upload that does not fit: %v", err)
	}
	if _, err := b.upload(other, bytes.NewReader(backendtest.MakeData(200)), 200); err != nil {
		t.Errorf("an upload that fits: %v", err)
	}
}

func TestOptionalCopyOverTheQuotaDoesNotAskTheSource(t *testing.T) {
	for name, c := range map[string]quota.Config{"storage": {Storage: 3 << 20}, "keystone": {Keystone: limitsOf(3)}} {
		p := newPair(t, func(s *settings) { c.Registry = s.Registry; s.Quotas = quota.New(c) })
		m := origintest.AddGlanceImage(t, p.reg, p.heavy.Store, make([]byte, 2<<20), func(m *image.Image) {
			m.Owner, m.Locations = new("p"), []image.Location{origintest.Location("heavy", m.ID)}
		})
		p.heavy.StatErr = backends.ErrUnavailable
		if err := p.Copier.CopyImport(t.Context(), Upload{Image: m, Store: "light"}, CopyOptions{Optional: true}); image.KindOf(err) != image.TooLarge {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
