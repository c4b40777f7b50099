package operations

import (
	"bytes"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry/image"
)

// A conversion gives the image a new hash and deletes the file later. So damage would become final.
func TestConversionLeavesForeignAndDamagedData(t *testing.T) {
	b := newBench(t, nil)
	file := origintest.MakeQcow2(bytes.Repeat([]byte("disk"), 256))
	damaged := bytes.Replace(file, []byte("disk"), []byte("DISK"), 1)
	ofGlance := func(data []byte, change func(*image.Image)) image.Image {
		return b.foreign(data, func(m *image.Image) {
			m.DiskFormat, m.ContainerFormat = new("qcow2"), new("bare")
			change(m)
		})
	}
	b.store.Replace("of-a-user", file)
	uploaded, _ := uploadQcow2(t, b, bytes.Repeat([]byte("disk"), 256))
	b.store.Damage(object(uploaded), damaged)
	for name, m := range map[string]image.Image{
		"object of a user":   ofGlance(file, func(m *image.Image) { m.Locations[0].URL = "mem://m/of-a-user" }),
		"container":          ofGlance(file, func(m *image.Image) { m.ContainerFormat = new("ova") }),
		"damaged, of Glance": ofGlance(damaged, withHash(file)),
		"damaged":            uploaded,
	} {
		objects := b.store.Len()
		_, err := b.Copier.Convert(t.Context(), m, nil)
		b.reap()
		if got := b.record(m.ID); err == nil || *got.DiskFormat != "qcow2" || b.store.Len() != objects {
			t.Errorf("%s: the format is %s, with %d new objects: %v", name, *got.DiskFormat, b.store.Len()-objects, err)
		}
	}
}

func TestFormerFileStaysWhileDeletedImageIsHeld(t *testing.T) {
	b := newBench(t, nil)
	before, file := uploadQcow2(t, b, makeDisk())
	m, err := b.Copier.Convert(t.Context(), before, nil)
	testkit.Must(t, err)
	b.reap()
	b.checkStored(object(before), string(file))
	testkit.Must(t, b.db().HoldImage(t.Context(), m.ID, "host", false))
	testkit.Must(t, b.Deleter.Delete(t.Context(), m))
	b.reap()
	b.checkStored(object(before), string(file))
}
