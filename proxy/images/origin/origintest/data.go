package origintest

import (
	"bytes"
	"encoding/binary"
	"testing"
	"uuid"

	"glimpse/backends/mem"
	"glimpse/cachestore/chunk"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// Queue creates an image that waits for its data.
func Queue(t testing.TB, r registry.Images, change func(*image.Image)) image.Image {
	t.Helper()
	owner, disk, container := "p", "raw", "bare"
	m := image.Image{
		ID: uuid.New().String(), Status: image.Queued, Visibility: image.Private, Owner: &owner,
		DiskFormat: &disk, ContainerFormat: &container,
	}
	if change != nil {
		change(&m)
	}
	m, err := r.Create(t.Context(), m)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// Location returns a location in a store in memory that has the same name in its URLs.
func Location(store, key string) image.Location {
	return image.Location{URL: secret.Text("mem://" + store + "/" + key), Metadata: map[string]string{"store": store}, Status: "active"}
}

// AddGlanceImage creates an active image as Glance does: Glimpse knows nothing about its data, and has only the
// claims in the record. Its location is mem://m/ID in the store main.
func AddGlanceImage(t testing.TB, r registry.Images, s *mem.Store, data []byte, change func(*image.Image)) image.Image {
	t.Helper()
	m := Queue(t, r, nil)
	s.Replace(m.ID, data)
	m, err := r.Update(t.Context(), m.ID, func(m *image.Image) error {
		m.Status, m.Size = image.Active, new(int64(len(data)))
		m.Locations = []image.Location{{URL: secret.Text("mem://m/" + m.ID), Metadata: map[string]string{"store": "main"}, Status: "active"}}
		if change != nil {
			change(m)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// AddLocation writes data to a store and adds this copy to the image.
func AddLocation(t testing.TB, r registry.Images, m image.Image, store string, s *mem.Store, data []byte) image.Image {
	t.Helper()
	s.Replace(m.ID, data)
	m, err := r.Update(t.Context(), m.ID, func(m *image.Image) error {
		m.Locations = append(m.Locations, Location(store, m.ID))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// MakeQcow2 returns a qcow2 file with clusters of 512 bytes. Its tables follow the data, and clusters of zeros are holes.
func MakeQcow2(disk []byte) []byte {
	const cluster, perTable = 512, 64
	b := make([]byte, cluster)
	count := (len(disk) + cluster - 1) / cluster
	places := make([]uint64, (count+perTable-1)/perTable*perTable)
	for i := range count {
		if part := disk[i*cluster : min(len(disk), (i+1)*cluster)]; !chunk.IsZero(part) {
			places[i] = uint64(len(b)) | 1<<63
			b = append(b, append(bytes.Clone(part), make([]byte, cluster-len(part))...)...)
		}
	}
	var tables []byte
	for len(places) > 0 {
		tables = binary.BigEndian.AppendUint64(tables, uint64(len(b))|1<<63)
		for _, at := range places[:perTable] {
			b = binary.BigEndian.AppendUint64(b, at)
		}
		places = places[perTable:]
	}
	copy(b, "QFI\xfb")
	binary.BigEndian.PutUint32(b[4:], 3)
	binary.BigEndian.PutUint32(b[20:], 9)
	binary.BigEndian.PutUint64(b[24:], uint64(len(disk)))
	binary.BigEndian.PutUint32(b[36:], uint32(len(tables)/8))
	binary.BigEndian.PutUint64(b[40:], uint64(len(b)))
	binary.BigEndian.PutUint32(b[100:], 104)
	return append(b, append(tables, make([]byte, cluster)...)...)
}
