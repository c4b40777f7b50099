package operations

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/hashing"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// importing creates an image that waits for the verification of its data, as Relocate does.
func (b *bench) importing(data []byte, claim string) image.Image {
	b.t.Helper()
	m := b.queued(nil)
	b.store.Replace(m.ID, data)
	m, err := b.Locations.UpdateLocations(b.t.Context(), m.ID, nil, true, func(m *image.Image) error {
		m.Size = new(int64(len(data)))
		m.Locations = []image.Location{{URL: secret.Text("mem://m/" + m.ID), Metadata: map[string]string{"store": "main"}, Status: "active"}}
		if claim == "" {
			return m.SetStatus(image.Active)
		}
		m.HashAlgo, m.HashValue = new("sha512"), &claim
		return m.SetStatus(image.Importing)
	})
	testkit.Must(b.t, err)
	return m
}

func (b *bench) pass() (seen, done, kept int) {
	b.t.Helper()
	r, err := b.cfg.Hashing.HashQueued(b.t.Context())
	testkit.Must(b.t, err)
	return r.Seen, r.Done, r.Kept
}

func (b *bench) record(id string) image.Image {
	b.t.Helper()
	m, err := b.reg.Get(b.t.Context(), id)
	testkit.Must(b.t, err)
	return m
}

func sha512Of(b []byte) string {
	h := hashing.NewHash("sha512")
	h.Write(b)
	return hashing.HexSum(h)
}

// Background hashing gives the same digests as an upload, however the stream is divided.
func TestBackgroundDigestsMatchUpload(t *testing.T) {
	b := newBench(t, nil)
	data := bytes.Repeat([]byte("0123456789"), 50)
	clear(data[64:192])
	m, err := b.upload(b.queued(nil), bytes.NewReader(data), -1)
	testkit.Must(t, err)
	c, _, err := b.reg.VerifiedContent(t.Context(), m.Locations[0].ID)
	testkit.Must(t, err)
	filed, _, err := b.reg.ManifestSegment(t.Context(), c.Key, 0)
	testkit.Must(t, err)
	for _, step := range []int{1, 7, 64, 100, 128, 500} {
		y := hashing.NewDigests(hashing.NewLimit(1), geometry, geometry.ChunkCount(int64(len(data))), "md5", "sha512", "none")
		for rest := data; len(rest) > 0; {
			n := min(step, len(rest))
			_, _ = y.Write(rest[:n])
			rest = rest[n:]
		}
		y.Finish()
		if got := y.EncodeManifest(); len(got) != 1 || !bytes.Equal(got[0], filed) || y.Sum("sha512") != *m.HashValue || y.Sum("md5") != *m.Checksum || y.Size() != 500 {
			t.Errorf("in steps of %d another manifest", step)
		}
	}
	y := hashing.NewDigests(hashing.NewLimit(1), geometry, 1, "md5")
	_, _ = y.Write(data) // more than was expected
	if y.Finish(); y.Size() != 500 {
		t.Error(y.Size())
	}
}

func TestHashingContinuesAfterCrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one := newBench(t, nil)
		data := []byte(strings.Repeat("bytes", 100))
		m := one.importing(data, sha512Of(data))
		// A node takes it and dies.
		if _, ok, err := one.reg.ClaimHashJob(t.Context(), 3*one.cfg.LeaseRenew); !ok || err != nil {
			t.Fatal(ok, err)
		}
		two := newBench(t, func(c *settings) { c.Registry = one.reg; c.Stores[0].Backend = one.store })
		if seen, _, _ := two.pass(); seen != 0 {
			t.Error("another node's work was taken")
		}
		time.Sleep(3*one.cfg.LeaseRenew + time.Millisecond)
		if seen, done, _ := two.pass(); seen != 1 || done != 1 {
			t.Errorf("%d seen, %d done", seen, done)
		}
		if got := one.record(m.ID); got.Status != image.Active || got.Checksum == nil || *got.Checksum != md5Of(data) {
			t.Errorf("got %v", got)
		}
		time.Sleep(time.Hour)
		if seen, _, _ := two.pass(); seen != 0 {
			t.Error("it is still in the queue")
		}
	})
}

// An upload counts only while it has bytes to hash.
func TestIdleUploadTakesNoProcessorFromOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, nil)
		body := &slowBody{bytes.NewReader(backendtest.MakeData(1000)), make(chan struct{})}
		done := make(chan error)
		go func() {
			_, err := b.upload(b.queued(nil), body, -1)
			done <- err
		}()
		synctest.Wait()
		if n := b.cfg.HashLimit.Jobs(); n != 0 {
			t.Errorf("%d uploads count as busy while the only one waits for its client", n)
		}
		close(body.stop)
		if err := <-done; err == nil {
			t.Error("a broken upload was accepted")
		}
		if n := b.cfg.HashLimit.Jobs(); n != 0 {
			t.Errorf("%d uploads count as busy after the last one", n)
		}
	})
}
