package upstream

import (
	"context"
	"encoding/json"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/registry/image"
)

// A Glimpse can replace the qcow2 file of an image by the raw disk in it. The record then also describes the former file,
// which that service sends for some more days. The two files have separate copies, so that downloads of both can run. Guests
// stay with a complete copy of the former file: it has the same disk, and they need not wait for a copy of the larger one.

// slot is the place of a copy among the Copies. A copy replaces only those in the same slot.
func (r record) slot() string {
	if r.Uploaded != (image.UploadedFile{}) {
		return convertedSlot(r.ID)
	}
	return r.ID
}

func convertedSlot(imageID string) string { return imageID + "/converted" }

// files returns r, and the records that the image can have had before its conversion. Each has another key.
func (r record) files() []record {
	all := []record{r}
	if r.Uploaded.Size == 0 {
		return all
	}
	former, format := r, "qcow2"
	former.Size, former.Checksum, former.DiskFormat, former.Uploaded = r.Uploaded.Size, r.Uploaded.Checksum, &format, image.UploadedFile{}
	former.HashAlgo, former.Hash = r.Uploaded.SplitHash()
	all = append(all, former)
	if former.Hash != "" && former.Checksum != "" { // the hash may have followed after a node had read the record
		former.HashAlgo, former.Hash = "", ""
		all = append(all, former)
	}
	return all
}

// findFile returns the first of r.files that fits.
func (r record) findFile(fits func(record) bool) (record, bool) {
	for _, f := range r.files() {
		if fits(f) {
			return f, true
		}
	}
	return r, false
}

// WithSize returns the file that the image had before its conversion if that has this size, and otherwise f.
func (f File) WithSize(size int64) File {
	r, _ := f.record.findFile(func(r record) bool { return r.Size == size })
	return f.downloads.newFile(r)
}

// diskSource is the file from which guests read the disk of a converted image.
type diskSource struct {
	converted chunk.Key
	record    record
	since     time.Time
}

// ForGuests returns an image with the same disk as m, which Downloads.File has returned. That is the image before its
// conversion if a node has a complete copy of that file, and otherwise m.
func (d *Disks) ForGuests(ctx context.Context, m image.Image) image.Image {
	f := d.downloads.FileOf(m)
	if f.record.Uploaded.Size == 0 {
		return m
	}
	var known diskSource
	d.images.ifKnown(m.ID, func(m *imageState) { known = m.diskSource })
	if known.converted != f.Key() || time.Since(known.since) > checkInterval {
		known = diskSource{converted: f.Key(), record: f.record, since: time.Now()}
		answer, err := d.nodes.askAll(ctx, lookupTimeout, question{
			Kind: askFormerFile, Image: m.ID, Converted: &f.record,
		})
		if former := (record{}); err == nil && json.Unmarshal(answer, &former) == nil {
			known.record = former
		}
		if ctx.Err() == nil {
			d.images.ifKnown(m.ID, func(m *imageState) { m.diskSource = known })
		}
	}
	if known.record.hasFileOf(f.record) {
		return m
	}
	return d.downloads.newFile(known.record).Image
}

// formerRecord returns the record of c as JSON if c is an undamaged copy of the file from which an image was converted.
func (c *fileCopy) formerRecord(converted *record) ([]byte, error) {
	c.mu.Lock()
	isDamaged := !c.repair.IsZero()
	c.mu.Unlock()
	if converted == nil || isDamaged || c.record.hasFileOf(*converted) {
		return nil, chunk.ErrNotFound
	}
	if _, ok := converted.findFile(c.record.hasFileOf); !ok {
		return nil, chunk.ErrNotFound
	}
	return json.Marshal(c.record)
}
