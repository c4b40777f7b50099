package operations

import (
	"bytes"
	"crypto/sha512"
	"encoding/hex"
	"testing"

	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
	"glimpse/registry/image"
)

func hashLater(c *settings) { c.HashAfterUpload = true }

// hashQueued hashes the images in the queue, and returns the record of one of them.
func (b *bench) hashQueued(id string) image.Image {
	b.t.Helper()
	if _, err := b.cfg.Hashing.HashQueued(b.t.Context()); err != nil {
		b.t.Fatal(err)
	}
	m, err := b.reg.Get(b.t.Context(), id)
	testkit.Must(b.t, err)
	return m
}

// The image is active and readable before its hashes are known. Their computation does not change the
// cache key.
func TestHashesFollowUpload(t *testing.T) {
	for _, share := range []string{"verified", "project", "off"} {
		b := newBench(t, func(c *settings) { hashLater(c); c.Share = share })
		data := backendtest.MakeData(1000)
		m, err := b.upload(b.queued(nil), bytes.NewReader(data), -1)
		testkit.Must(t, err)
		if m.Status != image.Active || m.Checksum != nil || m.HashAlgo != nil || m.HashValue != nil || *m.Size != 1000 {
			t.Errorf("after the upload: %v", m)
		}
		checkManifest(t, b, m, data)
		before, err := b.Downloader.Data(t.Context(), m)
		if err != nil || before.ETag != "" || before.ImageHash() != "" || b.cache.published[before.Object().Key] == nil {
			t.Errorf("%s: %v, ETag %s, hash %s", before.Object().Key, err, before.ETag, before.ImageHash())
		}
		if got, err := b.read(m); err != nil || !bytes.Equal(got, data) {
			t.Errorf("%d bytes, %v", len(got), err)
		}

		sum := sha512.Sum512(data)
		want := hex.EncodeToString(sum[:])
		m = b.hashQueued(m.ID)
		if m.HashValue == nil || *m.HashValue != want || *m.HashAlgo != "sha512" || *m.Checksum != md5Of(data) {
			t.Errorf("after the queue: %v", m)
		}
		after, err := b.Downloader.Data(t.Context(), m)
		if err != nil || after.Object().Key != before.Object().Key || after.ImageHash() != "sha512:"+want {
			t.Errorf("the key was %s, it is %s, the hash is %s, %v", before.Object().Key, after.Object().Key, after.ImageHash(), err)
		}
		checkManifest(t, b, m, data)
	}
}

// Only the hash of the uploaded bytes may enter the record.
func TestHashOfReplacedDataIsNotAdded(t *testing.T) {
	b := newBench(t, hashLater)
	m, err := b.upload(b.queued(nil), bytes.NewReader(backendtest.MakeData(1000)), 1000)
	testkit.Must(t, err)
	b.store.Replace(object(m), make([]byte, 1000))
	if m := b.hashQueued(m.ID); m.Checksum != nil || m.HashValue != nil {
		t.Errorf("got %v", m)
	}
}

func TestEmptyUploadHasItsHashesAtOnce(t *testing.T) {
	b := newBench(t, hashLater)
	if m, err := b.upload(b.queued(nil), bytes.NewReader(nil), 0); err != nil || m.Checksum == nil || *m.Checksum != md5Of(nil) {
		t.Errorf("%v, %v", m, err)
	}
}

func TestSignedImageIsHashedBeforeItIsActive(t *testing.T) {
	s := newSigner(t)
	b := newBench(t, func(c *settings) { hashLater(c); c.Certificates = s })
	data := backendtest.MakeData(1000)
	m := b.queued(func(m *image.Image) { m.Properties = s.sign(t, data) })
	if m, err := b.upload(m, bytes.NewReader(data), 1000); err != nil || m.Checksum == nil || m.HashValue == nil {
		t.Errorf("%v, %v", m, err)
	}
}

func TestImageWithExpectedHashIsHashedBeforeItIsActive(t *testing.T) {
	b := newBench(t, hashLater)
	data := backendtest.MakeData(1000)
	sum := sha512.Sum512(data)
	m := b.queued(func(m *image.Image) {
		m.Properties = map[string]string{image.ExpectedHashProperty: "sha512:" + hex.EncodeToString(sum[:])}
	})
	m, err := b.upload(m, bytes.NewReader(data), 1000)
	if err != nil || m.Checksum == nil || m.HashValue == nil {
		t.Errorf("%v, %v", m, err)
	}
}
