package auditing

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/hashing"
	"glimpse/proxy/images/origin"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

var errNoCopy = errors.New("no correct copy of a damaged chunk was found")

// repair replaces the object by a correct one, or else marks the data. It stores a lost object again beside it.
func (e *examination) repair(ctx context.Context, wrong []int) outcome {
	if !e.config.Stores.IsReplaceable(e.m, e.l) {
		return e.reportDamage(ctx, nil)
	}
	// The stores belong to the original, which may have deleted the object on purpose.
	//mutate:false cmd/glimpse/node.TestTrialRepairsNothing
	if backends.KeepsData(e.t.Store.Backend) {
		e.config.Log.InfoContext(ctx, "a trial repairs no image. The original may have deleted or repaired this one", "image", e.m.ID)
		return e.reportDamage(ctx, nil)
	}
	lost := e.isLost()
	if lost {
		switch other, err := e.config.Resolver.FindCopyInStore(ctx, e.m, e.l); {
		case err != nil:
			return unreadable(err)
		case other != 0 && e.missing:
			return outcome{result: Correct}
		case other != 0:
			return e.reportDamage(ctx, nil)
		}
	}
	// Without this chunk, no object is begun.
	if len(wrong) > 0 {
		if _, _, err := e.findChunk(ctx, wrong[0]); err != nil {
			return e.reportFailure(ctx, err)
		}
	}
	err := e.config.Copier.StoreAgain(ctx, e.m, e.l, e.t, !lost, func(ctx context.Context, w io.Writer) error { return e.writeCorrect(ctx, w, wrong) })
	if err != nil {
		return e.reportFailure(ctx, err)
	}
	if lost {
		e.config.Log.WarnContext(ctx, "a store lacks the object of an image, or has another one: a correct copy was stored as an additional location. Check that the node reaches the right store", "image", e.m.ID, "location", e.l.ID, "store", e.t.Store.ID)
		if err := e.mark(ctx); err != nil {
			return unreadable(err)
		}
		return outcome{result: Repaired}
	}
	e.config.Log.WarnContext(ctx, "damaged data of an image was replaced by a correct copy: check the disks of its store", "image", e.m.ID, "store", e.t.Store.ID, "chunks", len(wrong))
	return outcome{result: Repaired}
}

// reportFailure ends a repair that has failed. Only a missing copy is final.
func (e *examination) reportFailure(ctx context.Context, err error) outcome {
	switch k := image.KindOf(err); {
	case errors.Is(err, errNoCopy):
		return e.reportDamage(ctx, nil)
	case ctx.Err() != nil:
		return unreadable(err)
	case k == image.Gone || k == image.NotFound:
		return outcome{result: skipped}
	}
	return e.reportDamage(ctx, err)
}

// writeCorrect writes all data. The wrong chunks come from other places.
func (e *examination) writeCorrect(ctx context.Context, w io.Writer, wrong []int) (err error) {
	for i, count := 0, e.config.Geometry.ChunkCount(e.t.Object.Size); i < count; {
		k, _ := slices.BinarySearch(wrong, i)
		end := count
		if k < len(wrong) {
			end = wrong[k]
		}
		if i, err = e.copyCorrect(ctx, w, e.current(), i, end); err != nil || i == count {
			return err
		}
		data, from, err := e.findChunk(ctx, i)
		if err == nil {
			_, err = w.Write(data)
		}
		if i++; err == nil && from != nil { // this location probably has the next wrong chunks, too
			i, err = e.copyCorrect(ctx, w, *from, i, e.endOfDamage(wrong, i))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// endOfDamage returns the first chunk from index on that is not wrong, or that has only zeros and needs no read.
func (e *examination) endOfDamage(wrong []int, index int) int {
	k, _ := slices.BinarySearch(wrong, index)
	for ; k < len(wrong) && wrong[k] == index && e.manifest.digest(index) != (chunk.Digest{}); k++ {
		index++
	}
	return index
}

// copyCorrect writes the chunks of a location from first until end, or until one is wrong or unreadable. It returns
// the first chunk that it has not written. The error is that of w.
func (e *examination) copyCorrect(
	ctx context.Context, w io.Writer, from origin.Resolved, first, end int,
) (next int, err error) {
	if first == end {
		return first, nil
	}
	g, size := e.config.Geometry, e.t.Object.Size
	c := &chunk.Collector{Geometry: g, Size: size, Index: first, Take: func(index int, data []byte) error {
		//mutate:false TestRepairComparesEachChunkAgain
		if e.verified(index, data) == nil {
			return chunk.ErrCorrupt
		}
		_, err = w.Write(data)
		return err
	}}
	off := g.ChunkOffset(first)
	// After an error of the read, there may still be a copy.
	_, _ = e.config.Reader.ReadRange(ctx, from, off, min(g.ChunkOffset(end), size)-off, pause.NewWriter(ctx, c))
	return c.Index, err
}

// findChunk returns a chunk from another location, or from the caches of the nodes. from is nil unless this node has
// read a store. The error is errNoCopy only if all locations could be asked.
func (e *examination) findChunk(ctx context.Context, index int) (data []byte, from *origin.Resolved, err error) {
	if e.manifest.digest(index) == (chunk.Digest{}) {
		return make([]byte, e.config.Geometry.ChunkLen(index, e.t.Object.Size)), nil, nil
	}
	missing := errNoCopy
	for _, l := range e.config.Resolver.InReadOrder(e.m) {
		if l.ID == e.l.ID {
			continue
		}
		data, from, err := e.readCopy(ctx, l, index)
		if data != nil {
			return data, from, nil
		}
		//mutate:false TestRepairWaitsForSilentCopy
		if origin.IsOutage(err) {
			missing = err
		}
	}
	if data, _ := e.readCache(ctx, e.t.Object, index); data != nil {
		return data, nil, nil
	}
	if ctx.Err() != nil {
		return nil, nil, context.Cause(ctx)
	}
	return nil, nil, missing
}

// readCopy is findChunk for one location. data is nil if the chunk is wrong.
func (e *examination) readCopy(
	ctx context.Context, l image.Location, index int,
) (data []byte, from *origin.Resolved, err error) {
	near, err := e.config.Resolver.IsNear(ctx, l)
	if err != nil {
		return nil, nil, err
	}
	r, err := e.config.Resolver.ResolveLocation(ctx, e.m, l)
	if err != nil || r.Object.Size != e.t.Object.Size {
		return nil, nil, err
	}
	if !near { // another node reads the store
		data, err = e.readCache(ctx, r.Object, index)
		return data, nil, err
	}
	data, err = e.readChunk(ctx, r, index)
	return data, &r, err
}

// readCache returns a chunk from the caches of the nodes, or nil if it is wrong.
func (e *examination) readCache(ctx context.Context, o chunk.Object, index int) ([]byte, error) {
	size := e.config.Geometry.ChunkLen(index, o.Size)
	body, err := e.config.Cache.Open(ctx, o.With(chunk.ForArchive), e.config.Geometry.ChunkOffset(index), size)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	var b bytes.Buffer
	b.Grow(int(size))
	if _, err := body.WriteTo(&b); err != nil {
		return nil, err
	}
	return e.verified(index, b.Bytes()), nil
}

// manifest has the digests of all chunks of an object.
type manifest []chunk.Segment

// loadManifest returns nil if the manifest is incomplete or damaged.
func loadManifest(ctx context.Context, from *origin.Resolver, o chunk.Object, g chunk.Geometry) (manifest, error) {
	m := manifest{}
	count := g.ChunkCount(o.Size)
	for i := 0; i*chunk.SegmentChunks < count; i++ {
		s, err := from.Segment(ctx, o.Key, i, count)
		if errors.Is(err, chunk.ErrCorrupt) {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		if s == nil || !s.IsComplete() {
			return nil, nil
		}
		m = append(m, s)
	}
	return m, nil // not nil, even for an empty object
}

// digest returns the digest of a chunk. It is the zero value for a chunk of zeros.
func (m manifest) digest(index int) chunk.Digest {
	d, _, _ := m[index/chunk.SegmentChunks].Digest(index % chunk.SegmentChunks)
	return d
}

// chunkVerifier compares a stream with the manifest. The stream begins with a chunk.
type chunkVerifier struct {
	e      *examination
	index  int   // of the current chunk
	rest   int64 // bytes of the current chunk that have come
	digest hashing.ChunkDigest
	wrong  []int
}

func (v *chunkVerifier) Write(b []byte) (int, error) {
	v.e.config.HashLimit.StartJob()
	defer v.e.config.HashLimit.EndJob()
	v.e.config.HashLimit.Run(func() { v.add(b) })
	return len(b), nil
}

func (v *chunkVerifier) add(b []byte) {
	for len(b) > 0 {
		size := v.e.config.Geometry.ChunkLen(v.index, v.e.t.Object.Size)
		n := min(size-v.rest, int64(len(b)))
		v.digest.Add(b[:n])
		b = b[n:]
		if v.rest += n; v.rest < size {
			return
		}
		if d, _ := v.digest.Finish(); d != v.e.manifest.digest(v.index) {
			v.wrong = append(v.wrong, v.index)
		}
		v.index, v.rest = v.index+1, 0
	}
}

// readChunk returns a chunk from a location, or nil if it is wrong.
func (e *examination) readChunk(ctx context.Context, from origin.Resolved, index int) ([]byte, error) {
	var b bytes.Buffer
	size := e.config.Geometry.ChunkLen(index, e.t.Object.Size)
	b.Grow(int(size))
	if _, err := e.config.Reader.ReadRange(ctx, from, e.config.Geometry.ChunkOffset(index), size, pause.NewWriter(ctx, &b)); err != nil {
		return nil, err
	}
	return e.verified(index, b.Bytes()), nil
}

// verified returns data if it is the correct chunk, or else nil.
func (e *examination) verified(index int, data []byte) []byte {
	var d hashing.ChunkDigest
	d.Add(data)
	got, _ := d.Finish()
	//mutate:false TestWrongCopiesAreNotUsed
	if got != e.manifest.digest(index) || int64(len(data)) != e.config.Geometry.ChunkLen(index, e.t.Object.Size) {
		return nil
	}
	return data
}
