package operations

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"glimpse/backends"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/proxy/access/quota"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// checkKeptFile checks that an image has its file in the same way as without store_as, and says why.
func (b *bench) checkKeptFile(m image.Image, file []byte, reason string) {
	b.t.Helper()
	if m.Status != image.Active || *m.DiskFormat != "qcow2" || *m.Checksum != md5Of(file) || m.UploadedFile() != (image.UploadedFile{}) {
		b.t.Errorf("got %+v", m)
	}
	if got := m.Properties[image.NotConvertedProperty]; got == "" || !strings.Contains(got, reason) {
		b.t.Errorf("the reason is %q, want %q", got, reason)
	}
	b.reap()
	if got, err := b.read(m); err != nil || !bytes.Equal(got, file) || b.store.Len() != 1 || b.cache.lent() != 0 {
		b.t.Errorf("read %d bytes, %v; %d objects, %d buffers", len(got), err, b.store.Len(), b.cache.lent())
	}
}

// limitsOf gives each project the same limit for its storage in Keystone.
type limitsOf int64

func (l limitsOf) Limits(context.Context, string) (quota.Limits, error) {
	return quota.Limits{quota.SizeTotal: int64(l), quota.StageTotal: -1, quota.CountTotal: -1, quota.CountUploading: -1}, nil
}

func TestDiskThatCanNotBeRawStaysQcow2(t *testing.T) {
	withDisk := func(at int, content string) []byte {
		disk := makeDisk()
		clear(disk[:512])
		copy(disk[at:], content)
		return origintest.MakeQcow2(disk)
	}
	withEntry := func(at int, value uint64) []byte {
		file := origintest.MakeQcow2(makeDisk())
		binary.BigEndian.PutUint64(file[(at+len(file))%len(file):], value)
		return file
	}
	good := origintest.MakeQcow2(makeDisk())
	thin := origintest.MakeQcow2(append(makeDisk(), make([]byte, 1<<20)...))
	for name, c := range map[string]struct {
		change func(*settings)
		file   []byte
		reason string
	}{
		"table outside the file": {nil, withEntry(40, 1<<40), ""},
		"cluster outside":        {nil, withEntry(-1024-16, 1<<40|1<<63), ""},
		"another image":          {nil, origintest.MakeQcow2(good), "qcow2"},
		"LUKS":                   {nil, withDisk(0, "LUKS\xba\xbe\x00\x02"), "luks"},
		"CD":                     {nil, withDisk(32<<10, "\x01CD001\x01"), "iso"},
		"empty partition table":  {func(c *settings) { c.IgnoredGPTChecks = []string{"mbr"} }, withDisk(510, "\x55\xaa"), "safety"},
		"size limit":             {func(c *settings) { c.Limits.SizeCap = 50 << 10 }, good, "size limit"},
		"too long to hash":       {func(c *settings) { c.Stores[0].RawRule.MaxSize = 50 << 10 }, good, "raw_max_size"},
		"quota": {func(c *settings) {
			c.Quotas = quota.New(quota.Config{Registry: c.Registry, Storage: int64(len(good))})
		}, good, "quota"},
		"limit in Keystone": {func(c *settings) {
			c.Quotas = quota.New(quota.Config{Registry: c.Registry, Keystone: limitsOf(0)})
		}, thin, "limit"},
	} {
		for _, announced := range []int64{-1, int64(len(c.file))} {
			t.Run(name, func(t *testing.T) {
				b := newBench(t, func(s *settings) {
					if rawStore(s); c.change != nil {
						c.change(s)
					}
				})
				queued := b.queued(func(m *image.Image) { m.DiskFormat, m.Owner = new("qcow2"), new("p") })
				m, err := b.upload(queued, bytes.NewReader(c.file), announced)
				testkit.Must(t, err)
				b.checkKeptFile(m, c.file, c.reason)
				if object(m) != m.ID {
					t.Errorf("the object has the name %s", object(m))
				}
			})
		}
	}
}

// smallStore has space for one object.
type smallStore struct {
	backends.Store
	creates atomic.Int32
}

func (s *smallStore) Unwrap() backends.Store { return s.Store }

func (s *smallStore) Create(ctx context.Context, key string, size int64) (backends.Writer, error) {
	if s.creates.Add(1) > 1 {
		return nil, backends.ErrFull
	}
	return s.Store.Create(ctx, key, size)
}

func TestFullStoreKeepsTheFile(t *testing.T) {
	b := newBench(t, func(c *settings) { rawStore(c); c.Stores[0].Backend = &smallStore{Store: c.Stores[0].Backend} })
	file := origintest.MakeQcow2(makeDisk())
	m, err := b.upload(queueQcow2(b), bytes.NewReader(file), int64(len(file)))
	testkit.Must(t, err)
	b.checkKeptFile(m, file, "full")
}

func TestPropertyThatArrivesDuringUploadKeepsTheFile(t *testing.T) {
	for name, reason := range map[string]string{"os_encrypt_key_id": "encrypted", image.StoreAsProperty: image.StoreAsProperty} {
		b := newBench(t, rawStore)
		m, file := queueQcow2(b), origintest.MakeQcow2(makeDisk())
		end := readerFunc(func([]byte) (int, error) {
			_, err := b.reg.Update(t.Context(), m.ID, func(m *image.Image) error { m.Properties[name] = "original"; return nil })
			if err == nil {
				err = io.EOF
			}
			return 0, err
		})
		m, err := b.upload(m, io.MultiReader(bytes.NewReader(file), end), -1)
		testkit.Must(t, err)
		b.checkKeptFile(m, file, reason)
	}
}

func TestUserKeepsTheFileWithOneProperty(t *testing.T) {
	b := newBench(t, rawStore)
	m, err := b.upload(b.queued(func(m *image.Image) {
		m.DiskFormat, m.Properties = new("qcow2"), map[string]string{image.StoreAsProperty: "original"}
	}), bytes.NewReader(origintest.MakeQcow2(makeDisk())), -1)
	if err != nil || *m.DiskFormat != "qcow2" || CheckConvertible(m) == nil {
		t.Errorf("%+v, %v", m, err)
	}
	if _, err := b.Copier.Convert(t.Context(), m, nil); !errors.Is(err, image.ErrKeepsOriginal) {
		t.Errorf("got %v", err)
	}
}

func TestOperatorLimitsTheConversion(t *testing.T) {
	b := newBench(t, func(c *settings) {
		rawStore(c)
		c.Stores[0].RawRule = origin.RawRule{Owners: []string{"a", "b"}, Visibilities: []string{"public"}, Tags: []string{"x", "y"}}
	})
	for i, change := range []func(*image.Image){
		func(*image.Image) {},
		func(m *image.Image) { m.Owner = new("c") },
		func(m *image.Image) { m.Owner = nil },
		func(m *image.Image) { m.Visibility = image.Private },
		func(m *image.Image) { m.Tags = []string{"z"} },
	} {
		m, err := b.upload(b.queued(func(m *image.Image) {
			m.DiskFormat, m.Owner, m.Visibility, m.Tags = new("qcow2"), new("b"), image.Public, []string{"y", "z"}
			change(m)
		}), bytes.NewReader(origintest.MakeQcow2(makeDisk())), -1)
		if err != nil || (*m.DiskFormat == "raw") != (i == 0) {
			t.Errorf("case %d: %+v, %v", i, m, err)
		}
	}
}

// The only place of project a is taken. Its next upload waits until its client leaves, and that of project b does not wait.
func TestConversionEndsWithItsClient(t *testing.T) {
	b := newBench(t, rawStore)
	if !b.Uploader.conversions.Take("a") {
		t.Fatal("no place is free")
	}
	file := origintest.MakeQcow2(makeDisk())
	upload := func(project string, hasLeft func() bool) image.Image {
		queued := b.queued(func(m *image.Image) { m.DiskFormat, m.Owner = new("qcow2"), &project })
		m, err := b.Uploader.Upload(t.Context(), Upload{Image: queued, Body: bytes.NewReader(file), Announced: -1, HasLeft: hasLeft})
		testkit.Must(t, err)
		return m
	}
	var other image.Image
	meanwhile := sync.OnceFunc(func() { other = upload("b", nil) })
	m := upload("a", func() bool { meanwhile(); return true })
	if other.DiskFormat == nil || *other.DiskFormat != "raw" {
		t.Fatalf("the image of the other project: %+v", other)
	}
	testkit.Must(t, b.Deleter.Delete(t.Context(), other))
	b.checkKeptFile(m, file, "disconnected")
}

// locatorCount counts the objects that are begun.
type locatorCount struct {
	registry.Registry
	n *atomic.Int32
}

func (r locatorCount) SaveLocator(ctx context.Context, token string, at secret.Text) error {
	r.n.Add(1)
	return r.Registry.SaveLocator(ctx, token, at)
}

func TestCopyReservesBeforeItConverts(t *testing.T) {
	disk := makeDisk()
	size := int64(len(origintest.MakeQcow2(disk)))
	for limit, want := range map[int64]string{2*size - 1: "", 2*int64(len(disk)) - 1: "qcow2", 2 * int64(len(disk)): "raw"} {
		var begun atomic.Int32
		other := mem.New("other")
		b := newBench(t, func(c *settings) {
			c.Stores = append(c.Stores, origin.Store{ID: "other", Type: "mem", Backend: other, StoreRaw: true, Schemes: []string{"mem"}})
			c.Registry = locatorCount{c.Registry, &begun}
			c.Quotas = quota.New(quota.Config{Registry: c.Registry, Storage: limit})
		})
		before, _ := uploadQcow2(t, b, disk)
		err := b.Copier.Copy(t.Context(), before, "other", nil)
		m := b.record(before.ID)
		reason := m.Properties[image.NotConvertedProperty]
		switch want {
		case "":
			if image.KindOf(err) != image.TooLarge || begun.Load() != 1 || *m.DiskFormat != "qcow2" || reason != "" {
				t.Errorf("no space for a copy: %v, %d objects, %+v", err, begun.Load(), m)
			}
		case "qcow2":
			if err != nil || begun.Load() != 2 || *m.DiskFormat != want || len(m.Locations) != 2 || !strings.Contains(reason, "quota") {
				t.Errorf("no space for the disks: %v, %d objects, %+v", err, begun.Load(), m)
			}
		default:
			if err != nil || *m.DiskFormat != want || len(m.Locations) != 2 || origin.ObjectKey(m.Locations[1].URL) != m.ID {
				t.Errorf("enough space: %v, %+v", err, m)
			}
		}
	}
}

func TestFormerFileIsReadableUntilItIsDeleted(t *testing.T) {
	b := newBench(t, nil)
	before, file := uploadQcow2(t, b, makeDisk())
	m, err := b.Copier.Convert(t.Context(), before, nil)
	testkit.Must(t, err)
	if got, want := m.UploadedFile(), describeFile(before, int64(len(file)), ""); got != want || got.Checksum != md5Of(file) {
		t.Errorf("got %+v", got)
	}
	b.origin.Resolver.Forget(before.Locations[0].ID)
	former, err := b.Downloader.BeforeConversion(t.Context(), m)
	testkit.Must(t, err)
	if got, err := b.read(former); err != nil || !bytes.Equal(got, file) || etag(former) != etag(before) {
		t.Errorf("%d bytes, %v, %s", len(got), err, etag(former))
	}
	testkit.Must(t, b.Deleter.Delete(t.Context(), m))
	b.reap()
	if _, err := b.Downloader.BeforeConversion(t.Context(), m); !errors.Is(err, origin.ErrFormerFileGone) ||
		b.store.Len() != 0 {
		t.Errorf("%v; %d objects", err, b.store.Len())
	}
}
