package operations

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"testing"

	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry/image"
)

// uploadQcow2 uploads a qcow2 image to a store that keeps it as it is.
func uploadQcow2(t *testing.T, b *bench, disk []byte) (m image.Image, file []byte) {
	t.Helper()
	file = origintest.MakeQcow2(disk)
	m, err := b.upload(queueQcow2(b), bytes.NewReader(file), -1)
	if err != nil || *m.DiskFormat != "qcow2" {
		t.Fatalf("%+v, %v", m, err)
	}
	return m, file
}

func TestConvertReplacesDataInAllStores(t *testing.T) {
	other := mem.New("other")
	b := newBench(t, func(c *settings) {
		c.Stores = append(c.Stores, origin.Store{ID: "other", Type: "mem", Backend: other, Schemes: []string{"mem"}})
	})
	disk := makeDisk()
	m, file := uploadQcow2(t, b, disk)
	testkit.Must(t, b.Copier.Copy(t.Context(), m, "other", nil))
	m, err := b.reg.Get(t.Context(), m.ID)
	testkit.Must(t, err)
	bytesDone := 0
	got, err := b.Copier.Convert(t.Context(), m, func(n int) { bytesDone += n })
	testkit.Must(t, err)
	if *got.DiskFormat != "raw" || *got.Size != int64(len(disk)) || *got.Checksum != md5Of(disk) || got.Properties[image.UploadedHashProperty] != "sha512:"+*m.HashValue {
		t.Errorf("got %+v", got)
	}
	if len(got.Locations) != 2 || bytesDone != 2*len(disk) {
		t.Errorf("%d locations, progress %d", len(got.Locations), bytesDone)
	}
	for _, store := range []string{"main", "other"} {
		d, err := b.Downloader.Data(t.Context(), got, store)
		testkit.Must(t, err)
		body, err := d.Open(t.Context(), 0, d.Size)
		testkit.Must(t, err)
		var data bytes.Buffer
		if _, err := body.WriteTo(&data); err != nil || !bytes.Equal(data.Bytes(), disk) {
			t.Errorf("%s: %d bytes, %v", store, data.Len(), err)
		}
	}
	if len(file) == 0 || b.store.Len() != 2 || other.Len() != 2 {
		t.Errorf("%d and %d objects: the old data must stay for a day", b.store.Len(), other.Len())
	}
	if _, err := b.Copier.Convert(t.Context(), got, nil); err == nil {
		t.Error("a raw disk was converted")
	}
}

func TestDownloadContinuesDuringConversion(t *testing.T) {
	b := newBench(t, nil)
	m, file := uploadQcow2(t, b, makeDisk())
	download, err := b.Downloader.Data(t.Context(), m)
	testkit.Must(t, err)
	if _, err := b.Copier.Convert(t.Context(), m, nil); err != nil {
		t.Fatal(err)
	}
	b.origin.Resolver.Forget(m.Locations[0].ID) // as on another node
	body, err := download.Open(t.Context(), 0, download.Size)
	testkit.Must(t, err)
	var data bytes.Buffer
	if _, err := body.WriteTo(&data); err != nil || !bytes.Equal(data.Bytes(), file) {
		t.Errorf("%d bytes, %v", data.Len(), err)
	}
}

func TestImageWithoutHashIsConverted(t *testing.T) {
	b := newBench(t, nil)
	disk := makeDisk()
	m := b.foreign(origintest.MakeQcow2(disk), func(m *image.Image) { m.DiskFormat, m.ContainerFormat = new("qcow2"), new("bare") })
	got, err := b.Copier.Convert(t.Context(), m, nil)
	testkit.Must(t, err)
	if data, err := b.read(got); err != nil || !bytes.Equal(data, disk) {
		t.Errorf("%d bytes, %v", len(data), err)
	}
}

// A change of the locations during the conversion must not be lost.
func TestConversionFailsIfTheLocationsChange(t *testing.T) {
	b := newBench(t, nil)
	m, file := uploadQcow2(t, b, makeDisk())
	changed := false
	_, err := b.Copier.Convert(t.Context(), m, func(int) {
		if changed {
			return
		}
		changed = true
		if _, err := b.reg.Update(t.Context(), m.ID, func(m *image.Image) error {
			m.Locations = append(m.Locations, image.Location{URL: "mem://m/other", Status: string(image.Active)})
			return nil
		}); err != nil {
			t.Error(err)
		}
	})
	if image.KindOf(err) != image.Conflict {
		t.Errorf("got %v", err)
	}
	if got, err := b.reg.Get(t.Context(), m.ID); err != nil || *got.Size != int64(len(file)) || len(got.Locations) != 2 || b.store.Len() != 1 {
		t.Errorf("%+v, %v, %d objects", got, err, b.store.Len())
	}
}

func TestCopyToStoreWithRawDisksConvertsImage(t *testing.T) {
	other := mem.New("other")
	b := newBench(t, func(c *settings) {
		c.Stores = append(c.Stores, origin.Store{ID: "other", Type: "mem", Backend: other, StoreRaw: true, Schemes: []string{"mem"}})
	})
	disk := makeDisk()
	m, _ := uploadQcow2(t, b, disk)
	testkit.Must(t, b.Copier.Copy(t.Context(), m, "other", nil))
	if m, err := b.reg.Get(t.Context(), m.ID); err != nil || *m.DiskFormat != "raw" || len(m.Locations) != 2 || other.Len() != 1 {
		t.Errorf("%+v, %v", m, err)
	}
}

// All copies of an image have the same data, also if a conversion ends while a copy is written.
func TestCopyDuringConversionHasTheNewData(t *testing.T) {
	other := mem.New("other")
	b := newBench(t, func(c *settings) {
		c.Stores = append(c.Stores, origin.Store{ID: "other", Type: "mem", Backend: other, Schemes: []string{"mem"}})
	})
	m, _ := uploadQcow2(t, b, makeDisk())
	converted := false
	if err := b.Copier.Copy(t.Context(), m, "other", func(int) {
		if !converted {
			converted = true
			if _, err := b.Copier.Convert(t.Context(), m, nil); err != nil {
				t.Error(err)
			}
		}
	}); err != nil {
		t.Fatal(err)
	}
	m, err := b.reg.Get(t.Context(), m.ID)
	testkit.Must(t, err)
	if len(m.Locations) != 2 || other.Len() != 1 {
		t.Errorf("%d locations, %d objects", len(m.Locations), other.Len())
	}
	for _, l := range m.Locations {
		if _, err := b.origin.Resolver.ResolveLocation(t.Context(), m, l); err != nil {
			t.Errorf("%s: %v", l.URL.Reveal(), err)
		}
	}
}

// Hosts with the disk of an image compare the hash that the record had. A Glance can use another algorithm than this node.
func TestConvertedImageKeepsTheHashOfItsRecord(t *testing.T) {
	b := newBench(t, nil)
	file := origintest.MakeQcow2(makeDisk())
	sum := sha256.Sum256(file)
	m := b.foreign(file, func(m *image.Image) {
		m.DiskFormat, m.ContainerFormat, m.HashAlgo, m.HashValue = new("qcow2"), new("bare"), new("sha256"), new(hex.EncodeToString(sum[:]))
	})
	h, err := b.cfg.Hashing.Request(t.Context(), m.ID)
	testkit.Must(t, err)
	b.cfg.Hashing.Release(t.Context(), h)
	if _, err := b.cfg.Hashing.HashQueued(t.Context()); err != nil {
		t.Fatal(err)
	}
	got, err := b.Copier.Convert(t.Context(), m, nil)
	if err != nil || got.Properties[image.UploadedHashProperty] != "sha256:"+*m.HashValue {
		t.Errorf("%v, %v", got.Properties, err)
	}
}
