package operations

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/sha512"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io"
	"log/slog"
	"testing"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/formats/rawdisk"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// makeDisk returns a disk with a hole of many chunks and with single clusters of zeros.
func makeDisk() []byte {
	disk := backendtest.MakeData(60 * 1024)
	clear(disk[20_480:40_960])
	clear(disk[50_176:50_688])
	return disk
}

func rawStore(c *settings) { c.Stores[0].StoreRaw = true }

func queueQcow2(b *bench) image.Image {
	return b.queued(func(m *image.Image) { m.DiskFormat = new("qcow2") })
}

// largeCache has memory for the parts of a large image.
type largeCache struct{ *fakeCache }

func (largeCache) UploadQuota() int { return 1000 }

func TestStoreKeepsRawDiskOfQcow2Image(t *testing.T) {
	parts := mem.NewWithParts("m", 256)
	for name, store := range map[string]struct {
		change func(*settings)
		len    func(b *bench) int
	}{
		"stream": {rawStore, func(b *bench) int { return b.store.Len() }},
		"parts": {func(c *settings) {
			rawStore(c)
			c.Stores[0].Backend, c.Cache = parts, largeCache{c.Cache.(*fakeCache)}
		}, func(*bench) int { return parts.Len() }},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t, store.change)
			disk := makeDisk()
			file := origintest.MakeQcow2(disk)
			m, err := b.upload(queueQcow2(b), bytes.NewReader(file), int64(len(file)))
			testkit.Must(t, err)
			sum, full, uploaded := md5.Sum(disk), sha512.Sum512(disk), sha512.Sum512(file)
			if m.Status != image.Active || *m.DiskFormat != "raw" || *m.Size != int64(len(disk)) || *m.VirtualSize != *m.Size ||
				*m.Checksum != hex.EncodeToString(sum[:]) || *m.HashValue != hex.EncodeToString(full[:]) {
				t.Errorf("got %+v", m)
			}
			if got := m.Properties[image.UploadedHashProperty]; got != "sha512:"+hex.EncodeToString(uploaded[:]) {
				t.Errorf("hash of the uploaded file: %s", got)
			}
			if got, err := b.read(m); err != nil || !bytes.Equal(got, disk) {
				t.Errorf("read %d bytes, %v", len(got), err)
			}
			if d, err := b.Downloader.Data(t.Context(), m); err != nil || !d.IsHashed() {
				t.Errorf("the disk has no manifest: %v", err)
			}
			r := registry.Reaper{Uploads: b.reg, Deleter: b.Deleter, Log: slog.New(slog.DiscardHandler)}
			if _, err := r.RunOnce(t.Context()); err != nil {
				t.Error(err)
			}
			if n := store.len(b); n != 1 {
				t.Errorf("%d objects in the store", n)
			}
			if n := b.cache.lent(); n != 0 {
				t.Errorf("%d buffers were not released", n)
			}
		})
	}
}

// An image with a signature or with encrypted data must not change.
func TestSignedImageStaysAsItIs(t *testing.T) {
	b := newBench(t, rawStore)
	file := origintest.MakeQcow2(makeDisk())
	m, err := b.upload(b.queued(func(m *image.Image) {
		m.DiskFormat, m.Properties = new("qcow2"), map[string]string{"os_encrypt_format": "GPG"}
	}), bytes.NewReader(file), -1)
	if err != nil || *m.DiskFormat != "qcow2" || *m.Size != int64(len(file)) {
		t.Errorf("%+v, %v", m, err)
	}
}

type memoryBody struct{ *bytes.Reader }

func (memoryBody) Close() error { return nil }

// A small file could otherwise fill a store: all table entries name the same cluster.
func TestSmallFileCanNotFillTheStore(t *testing.T) {
	const entries = 100
	file := origintest.MakeQcow2(backendtest.MakeData(512))
	l1, l2 := binary.BigEndian.Uint64(file[40:]), file[1024:1536]
	copy(l2, bytes.Repeat(l2[:8], 64))
	file = append(file[:l1], bytes.Repeat(file[l1:l1+8], entries)...)
	binary.BigEndian.PutUint64(file[24:], entries*64*512)
	binary.BigEndian.PutUint32(file[36:], entries)
	cache := rawdisk.NewCache()
	defer cache.Close()
	size := int64(len(file))
	disk, err := cache.Open(t.Context(), "qcow2", rawdisk.File{Size: size, Open: func(_ context.Context, off, n int64) (chunk.Body, error) {
		return memoryBody{bytes.NewReader(file[off : off+n])}, nil
	}})
	testkit.Must(t, err)
	body := newDiskBody(t.Context(), disk, size, 4096, nil)
	defer body.Close()
	if n, err := io.Copy(io.Discard, body); image.KindOf(err) != image.Unsupported || n > size {
		t.Errorf("read %d bytes, %v", n, err)
	}
}

// conversionHook calls a function when the uploaded file is in the store.
type conversionHook struct {
	registry.Registry
	fn func()
}

func (r conversionHook) BeginConversion(ctx context.Context, original registry.Upload) (registry.Upload, error) {
	r.fn()
	return r.Registry.BeginConversion(ctx, original)
}

func TestDamagedOriginalIsNotConverted(t *testing.T) {
	var b *bench
	file := origintest.MakeQcow2(makeDisk())
	b = newBench(t, func(c *settings) {
		rawStore(c)
		c.Registry = conversionHook{c.Registry, func() {
			_ = b.store.List(t.Context(), func(key string, _ backends.Locator) error {
				damaged := bytes.Clone(file)
				damaged[1000]++
				b.store.Damage(key, damaged)
				return nil
			})
		}}
	})
	m := queueQcow2(b)
	if _, err := b.upload(m, bytes.NewReader(file), -1); !errors.Is(err, chunk.ErrCorrupt) {
		t.Errorf("got %v", err)
	}
	b.clean(m.ID)
}

// outage is a registry whose database does not answer the first call of each method. The second answer to BeginConversion is lost.
type outage struct {
	registry.Registry
	begins, saves *int
}

var errOutage = image.Wrap(image.Unavailable, &registry.DatabaseOutage{Err: errors.New("connection refused")}, "away")

func (r outage) BeginConversion(ctx context.Context, original registry.Upload) (up registry.Upload, err error) {
	if *r.begins++; *r.begins > 1 {
		up, err = r.Registry.BeginConversion(ctx, original)
	}
	if *r.begins < 3 {
		return registry.Upload{}, errOutage
	}
	return up, err
}

func (r outage) SaveLocator(ctx context.Context, token string, at secret.Text) error {
	if *r.saves++; *r.saves == 2 { // the first one is that of the file
		return errOutage
	}
	return r.Registry.SaveLocator(ctx, token, at)
}

func TestDiskWaitsForTheDatabase(t *testing.T) {
	var begins, saves int
	b := newBench(t, func(c *settings) {
		rawStore(c)
		c.Registry = outage{c.Registry, &begins, &saves}
	})
	m, err := b.upload(queueQcow2(b), bytes.NewReader(origintest.MakeQcow2(makeDisk())), -1)
	if err != nil || *m.DiskFormat != "raw" || begins != 3 || saves != 3 {
		t.Errorf("%+v, %v, %d and %d calls", m, err, begins, saves)
	}
}

// A hashing job may use all processors while it is the only one. The tables of this file are at its end, and the disk begins with them.
func TestFileIsNoHashingJobBesideItsDisk(t *testing.T) {
	b := newBench(t, rawStore)
	file := bytes.NewReader(origintest.MakeQcow2(makeDisk()))
	most := 0
	body := readerFunc(func(p []byte) (int, error) {
		if file.Len() > 4096 {
			most = max(most, b.cfg.HashLimit.Jobs())
		}
		return file.Read(p)
	})
	if _, err := b.upload(queueQcow2(b), body, file.Size()); err != nil || most != 0 {
		t.Errorf("%d jobs, %v", most, err)
	}
}

type readerFunc func(p []byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }
