package origin

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// A hash in a record may be wrong on purpose: the owner could have copied it from another
// user's image.
func TestUnverifiedHashGivesNoAccessToOtherData(t *testing.T) {
	b := newBench(t, nil)
	victim := []byte("data of another user")
	b.hash(b.foreign(victim, nil), victim)
	attacker := b.foreign([]byte("data of the attacker"), func(m *image.Image) {
		m.HashAlgo, m.HashValue = new("sha512"), new(sha(victim))
	})
	d, err := b.Resolver.FindCopies(t.Context(), attacker)
	testkit.Must(t, err)
	if d.Object.Key.IsContent() {
		t.Errorf("the cache key is %s", d.Object.Key)
	}
}

func TestImageWithLostDataIsUnavailable(t *testing.T) {
	b := newBench(t, nil)
	if _, err := b.Resolver.FindCopies(t.Context(), origintest.Queue(t, b.reg, nil)); !errors.Is(err, ErrNoData) {
		t.Errorf("queued: %v", err)
	}
	gone := b.foreign([]byte("x"), nil)
	testkit.Must(t, b.store.Delete(t.Context(), locator(gone.ID)))
	nowhere := b.foreign([]byte("x"), func(m *image.Image) { m.Locations = nil })
	elsewhere := b.foreign([]byte("x"), func(m *image.Image) { m.Locations[0].Metadata = map[string]string{"store": "old"} })
	unsized := b.foreign([]byte("x"), func(m *image.Image) { m.Size = nil })
	testkit.Must(t, b.store.Delete(t.Context(), locator(unsized.ID)))
	for name, c := range map[string]struct {
		m    image.Image
		says string
	}{
		"deleted from the store": {gone, "store main"}, "without a location": {nowhere, ""},
		"in an unknown store": {elsewhere, `store "old"`}, "of unknown size and gone": {unsized, "store main"},
	} {
		_, err := b.Resolver.FindCopies(t.Context(), c.m)
		if errors.Is(err, ErrNoData) || image.KindOf(err) != image.Unavailable {
			t.Errorf("%s: %v", name, err)
		}
		if err == nil || !strings.Contains(err.Error(), c.m.ID) || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: the error does not name the image and the store: %v", name, err)
		}
	}
}

func TestWrongDataIsNotReportedAsOutage(t *testing.T) {
	for cause, want := range map[error]string{
		backends.ErrChanged: "The image's data has changed in its store.",
		chunk.ErrCorrupt:    "The image's data does not match its hash.",
	} {
		b := newBench(t, nil)
		d, err := b.Resolver.FindCopies(t.Context(), b.foreign([]byte("data"), nil))
		testkit.Must(t, err)
		var shown *image.Error
		if err := d.Next(t.Context(), fmt.Errorf("store main: %w", cause)); !errors.As(err, &shown) || shown.Msg != want {
			t.Errorf("%v: got %v", cause, err)
		}
	}
}

func TestRecordWithWrongSizeIsRefused(t *testing.T) {
	b := newBench(t, nil)
	m := b.foreign([]byte("four"), func(m *image.Image) { m.Size = new(int64(5)) })
	if _, err := b.Resolver.FindCopies(t.Context(), m); image.KindOf(err) != image.Unavailable {
		t.Errorf("got %v", err)
	}
}

func TestInvalidObjectsAreNotOpened(t *testing.T) {
	b := newBench(t, nil)
	m := b.foreign(backendtest.MakeData(200), nil)
	d, err := b.Resolver.FindCopies(t.Context(), m)
	testkit.Must(t, err)
	good := d.Object
	for name, change := range map[string]func(*chunk.Object){
		"another key":        func(o *chunk.Object) { o.Key = "p:00" },
		"another size":       func(o *chunk.Object) { o.Size++; o.Key = "p:00" },
		"no reference":       func(o *chunk.Object) { o.Ref = "" },
		"unknown location":   func(o *chunk.Object) { o.Ref = m.ID + "/999" },
		"unknown image":      func(o *chunk.Object) { o.Ref = "nope/1" },
		"content of another": func(o *chunk.Object) { o.Key = chunk.ContentKey("sha512", sha([]byte("x")), 200, "") },
	} {
		o := good
		change(&o)
		if s, err := b.Reader.OpenRange(t.Context(), o, 0, 10); err == nil {
			s.Close()
			t.Errorf("%s: the object was opened", name)
		}
	}
	for _, r := range [][2]int64{{-1, 1}, {0, 201}, {201, 1}} {
		if _, err := b.Reader.OpenRange(t.Context(), good, r[0], r[1]); !errors.Is(err, chunk.ErrRange) {
			t.Errorf("%v: %v", r, err)
		}
	}
}

// Another node has hashed an image of Glance, and asks for the data by the new key. This node remembers the old key.
func TestNewKeyOfAnotherNodeOpensTheData(t *testing.T) {
	b := newBench(t, nil)
	data := backendtest.MakeData(200)
	m := b.foreign(data, nil)
	remembered, err := b.Resolver.Resolve(t.Context(), m)
	testkit.Must(t, err)
	b.hash(m, data)
	hashed, err := b.Resolver.Resolve(t.Context(), m)
	testkit.Must(t, err)
	b.Resolver.resolved.Add(remembered.LocationID, resolvedEntry{
		Resolved: remembered, until: time.Now().Add(testkit.WaitLimit),
	})
	for _, o := range []chunk.Object{hashed.Object, remembered.Object} {
		if got, err := b.stream(o, 0, -1); err != nil || !bytes.Equal(got, data) {
			t.Errorf("%s: %d bytes, %v", o.Key, len(got), err)
		}
	}
}

func TestPiecesDoNotCrossChunks(t *testing.T) {
	b := newBench(t, nil)
	data := backendtest.MakeData(300)
	d, err := b.Resolver.FindCopies(t.Context(), b.foreign(data, nil))
	testkit.Must(t, err)
	s, err := b.Reader.OpenRange(t.Context(), d.Object, 10, 200)
	testkit.Must(t, err)
	var got []byte
	for {
		p, err := s.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		testkit.Must(t, err)
		if p.Off != 10+int64(len(got)) || p.Len != int64(len(p.Data)) || geometry.ChunkIndex(p.Off) != p.Index || geometry.ChunkIndex(p.Off+p.Len-1) != p.Index {
			t.Errorf("piece %+v", p)
		}
		got = append(got, p.Data...)
	}
	if !bytes.Equal(got, data[10:210]) {
		t.Error("other bytes")
	}
	for range 2 {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}
}

// After a restore from a backup, a file has a new time. Its chunks are verified with the
// manifest. Without a manifest, the file is not read.
func TestChangedFileIsReadOnlyWithManifest(t *testing.T) {
	b := newBench(t, nil)
	data := backendtest.MakeData(200)
	ours := b.foreign(data, nil)
	b.hash(ours, data)
	theirs := b.foreign(data, nil)
	if _, err := b.read(theirs); err != nil {
		t.Fatal(err)
	}
	b.store.Replace(ours.ID, data)
	b.store.Replace(theirs.ID, data)
	if got, err := b.read(ours); err != nil || !bytes.Equal(got, data) {
		t.Errorf("with a manifest: %v", err)
	}
	if _, err := b.read(theirs); err == nil {
		t.Error("without a manifest, the changed file is read")
	}
}

func TestErrorsAndKeysContainNoSecrets(t *testing.T) {
	b := newBench(t, nil)
	m := b.foreign([]byte("x"), func(m *image.Image) {
		m.Locations[0].URL = "mem://user:hunter2@elsewhere/x"
	})
	_, err := b.Resolver.FindCopies(t.Context(), m)
	d, _ := b.Resolver.FindCopies(t.Context(), b.foreign([]byte("x"), nil))
	if err == nil || hasSecret(err, "hunter2") || strings.Contains(fmt.Sprintf("%v %+v", m, d.Object), "hunter2") {
		t.Errorf("got %v", err)
	}
	if withoutUserinfo("swift://u:hunter2@h/c/o") != "swift://h/c/o" || strings.Contains(withoutUserinfo("://hunter2"), "hunter2") {
		t.Error("the key contains a password")
	}
}

func TestReusedLocationIDIsNotTakenForTheOldLocation(t *testing.T) {
	s := New(Config{})
	s.Resolver.keep(Resolved{LocationID: 7, Object: chunk.Object{Ref: objectRef("old", 7)}})
	if _, fresh, ok := s.Resolver.recall("old", 7); !fresh || !ok {
		t.Error("the location is not remembered")
	}
	if _, fresh, ok := s.Resolver.recall("new", 7); fresh || ok {
		t.Error("the new image has the data of the old one")
	}
}

// away is a registry that can fail.
type away struct {
	Registry
	gone  bool
	fired int
}

var errAway = image.Errorf(image.Unavailable, "The image registry does not answer.")

func (a *away) LoadPin(ctx context.Context, location int64) (registry.Pin, bool, error) {
	if a.gone {
		a.fired++
		return registry.Pin{}, false, errAway
	}
	return a.Registry.LoadPin(ctx, location)
}

// A cached record is useless without the location of its data.
func TestKnownLocationIsReadDuringRegistryOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &away{}
		b := newBench(t, func(c *settings) { a.Registry = c.Registry; c.Registry = a })
		m := b.foreign([]byte("x"), nil)
		if _, err := b.read(m); err != nil {
			t.Fatal(err)
		}
		unknown := b.foreign([]byte("y"), nil)
		time.Sleep(2 * resolvedFor)
		a.gone = true
		if got, err := b.read(m); err != nil || string(got) != "x" {
			t.Errorf("%q %v", got, err)
		}
		if _, err := b.read(unknown); image.KindOf(err) != image.Unavailable {
			t.Errorf("an unknown location: %v", err)
		}
		if a.fired < 2 {
			t.Errorf("%d faults", a.fired)
		}
	})
}

// The store opens its own objects with its current credentials.
func TestStoreOwnsOnlyObjectsNamedAfterImage(t *testing.T) {
	const id, other = "0b3f1e6a-7d60-4f9e-8f4e-3c1f5b2a9d10", "1c3f1e6a-7d60-4f9e-8f4e-3c1f5b2a9d11"
	token := strings.Repeat("0a", 16)
	for url, own := range map[string]bool{
		"s3://OLD:former@host/bucket/" + id:                  true,
		"s3://host/bucket/" + id + "-" + token:               true, // another attempt than the first, or a copy
		"swift+http://p%3Au:k@host/v3/images/" + id:          true,
		"swift+config://ref1/images/" + id + "." + token:     true,
		"swift+config://ref1/images/" + id + "." + id:        false,
		"s3://host/bucket/" + other:                          false,
		"s3://host/bucket/" + other + "-" + token:            false,
		"s3://host/bucket/" + id + "-" + token + "0":         false,
		"s3://host/bucket/" + id + "-g0123456789abcdef-0001": false, // a segment of Swift
		"s3://host/" + id + "/secrets":                       false,
		"s3://host/" + id + "/snap":                          false,
		"rbd://fsid/images/" + id + "/snap":                  true,
		"rbd://fsid/images/" + other + "/snap":               false,
		"s3://host/bucket/":                                  false,
		"":                                                   false,
	} {
		if got := IsWrittenFor(id, image.Location{URL: secret.Text(url)}); got != own {
			t.Errorf("%s: %t", url, got)
		}
	}
	if IsWrittenFor("", image.Location{URL: "s3://host/bucket/"}) {
		t.Error("without an id every location is the store's own")
	}
	// Only a Glance that has removed the credentials can have written these URLs of another image.
	for url, current := range map[string]bool{
		"s3://host/bucket/" + other: true, "swift+config://ref1/images/" + other: true,
		"s3://K:S/x@host/bucket/" + other: false, "swift+https://host/v1/images/" + other: false,
	} {
		if got := Locator(id, image.Location{URL: secret.Text(url)}).IsOwn(); got != current {
			t.Errorf("%s is opened with the current credentials: %t", url, got)
		}
	}
}

func hasSecret(err error, secret string) bool {
	return err != nil && strings.Contains(err.Error(), secret)
}

func locator(key string) backends.Locator { return backends.NewLocator("mem://m/" + key) }
