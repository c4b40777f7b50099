package operations

import (
	"bytes"
	"context"
	"io"
	"testing"

	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry"
	"glimpse/registry/image"
)

// lazyCache asks the store for each chunk when the reader needs it, as a cache without room does.
type lazyCache struct{ *fakeCache }

func (c lazyCache) Open(ctx context.Context, o chunk.Object, off, n int64) (chunk.Body, error) {
	b := &lazyBody{load: func(pos int64) ([]byte, error) {
		return origintest.ReadObject(ctx, c.Source, o, pos, min(geometry.ChunkSize, off+n-pos))
	}, pos: off, end: off + n}
	_, err := b.load(off)
	return b, err
}

type lazyBody struct {
	load     func(pos int64) ([]byte, error)
	pos, end int64
}

func (b *lazyBody) Read(p []byte) (int, error) {
	if b.pos == b.end {
		return 0, io.EOF
	}
	data, err := b.load(b.pos)
	n := copy(p, data)
	b.pos += int64(n)
	return n, err
}

func (b *lazyBody) WriteTo(w io.Writer) (int64, error) { return io.Copy(w, struct{ io.Reader }{b}) }
func (*lazyBody) Close() error                         { return nil }

// runningDownload has read the first chunk of an image that a Glance has written.
type runningDownload struct {
	*bench
	other *mem.Store
	m     image.Image
	data  []byte
	found Data
	body  chunk.Body
}

func beginDownload(t *testing.T, share string, stored, recorded []byte) *runningDownload {
	d := &runningDownload{other: mem.New("other"), data: stored}
	d.bench = newBench(t, func(c *settings) {
		c.Stores = append(c.Stores, origin.Store{ID: "other", Type: "mem", Backend: d.other})
		c.Cache, c.Share = lazyCache{c.Cache.(*fakeCache)}, share
	})
	d.m = d.foreign(stored, func(m *image.Image) {
		if recorded != nil {
			m.Checksum = new(md5Of(recorded))
		}
	})
	d.begin()
	return d
}

func (d *runningDownload) begin() {
	var err error
	d.found, err = d.Downloader.Data(d.t.Context(), d.m, "main")
	testkit.Must(d.t, err)
	d.body, err = d.found.Open(d.t.Context(), 0, d.found.Size)
	testkit.Must(d.t, err)
	d.t.Cleanup(func() { testkit.Must(d.t, d.body.Close()) })
	_, err = io.ReadFull(d.body, make([]byte, geometry.ChunkSize))
	testkit.Must(d.t, err)
}

func (d *runningDownload) copy() { testkit.Must(d.t, d.Copier.Copy(d.t.Context(), d.m, "other", nil)) }

// addCopy adds a copy as a Glance does, and prepares the downloads as a move does.
func (d *runningDownload) addCopy(data []byte) error {
	d.m = origintest.AddLocation(d.t, d.reg, d.m, "other", d.other, data)
	return d.Copier.PrepareDownloads(d.t.Context(), d.m, d.m.Locations[0], d.m.Locations[1])
}

// finish removes the old copy, and returns the rest of the download.
func (d *runningDownload) finish() ([]byte, error) {
	testkit.Must(d.t, d.Deleter.DeleteFromStore(d.t.Context(), d.m, "main"))
	var rest bytes.Buffer
	_, err := d.body.WriteTo(&rest)
	return rest.Bytes(), err
}

func TestDownloadContinuesAfterMove(t *testing.T) {
	data := bytes.Repeat([]byte("0123456789"), 50)
	for name, prepare := range map[string]func(*testing.T) *runningDownload{
		"Glance's image": func(t *testing.T) *runningDownload {
			d := beginDownload(t, "verified", data, data)
			d.copy()
			return d
		},
		"Nova's image without a hash": func(t *testing.T) *runningDownload {
			d := beginDownload(t, "verified", data, nil)
			d.copy()
			return d
		},
		"Glance has made the copy": func(t *testing.T) *runningDownload {
			d := beginDownload(t, "verified", data, data)
			testkit.Must(t, d.addCopy(data))
			return d
		},
		"hashed, with a key for each location": func(t *testing.T) *runningDownload {
			d := beginDownload(t, "off", data, data)
			d.copy()
			d.begin()
			return d
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := prepare(t)
			if rest, err := d.finish(); err != nil || !bytes.Equal(rest, data[geometry.ChunkSize:]) {
				t.Errorf("%d bytes, %v", len(rest), err)
			}
			later, err := d.found.Open(t.Context(), 7, 100) // as the decoder of a raw disk does
			testkit.Must(t, err)
			defer later.Close()
			if got, err := io.ReadAll(later); err != nil || !bytes.Equal(got, data[7:107]) {
				t.Errorf("a later range: %q, %v", got, err)
			}
			if m, err := d.reg.Get(t.Context(), d.m.ID); err != nil || m.HashValue != nil {
				t.Errorf("the record has changed: %+v, %v", m, err)
			}
		})
	}
}

func TestDownloadContinuesOnlyWithProvenData(t *testing.T) {
	right, wrong := bytes.Repeat([]byte("r"), 500), bytes.Repeat([]byte("w"), 500)
	for name, prepare := range map[string]func(*testing.T) *runningDownload{
		"the old copy was wrong": func(t *testing.T) *runningDownload {
			d := beginDownload(t, "verified", wrong, right)
			if d.addCopy(right) == nil {
				t.Error("the old copy counts as correct")
			}
			return d
		},
		"the old copy was replaced before the copy": func(t *testing.T) *runningDownload {
			d := beginDownload(t, "verified", wrong, right)
			d.store.Replace(d.m.ID, right)
			info, err := d.store.Stat(t.Context(), locator(d.m.ID))
			testkit.Must(t, err)
			pin := registry.Pin{LocationID: d.m.Locations[0].ID, Size: info.Size, Validator: info.Validator}
			testkit.Must(t, d.reg.ReplacePin(t.Context(), pin))
			d.origin.Resolver.Forget(pin.LocationID)
			d.copy()
			return d
		},
		"the other copy has another hash": func(t *testing.T) *runningDownload {
			d := beginDownload(t, "verified", right, nil)
			testkit.Must(t, d.addCopy(wrong))
			other := registry.VerifiedContent{LocationID: d.m.Locations[1].ID, Algo: "sha512", Hash: "ab", Size: 500}
			other.Key = string(chunk.ContentKey(other.Algo, other.Hash, other.Size, ""))
			testkit.Must(t, d.reg.SaveContent(t.Context(), other, nil))
			return d
		},
	} {
		t.Run(name, func(t *testing.T) {
			if rest, err := prepare(t).finish(); err == nil || len(rest) > 0 {
				t.Errorf("%q, %v", rest, err)
			}
		})
	}
}
