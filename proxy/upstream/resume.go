package upstream

import (
	"context"

	"glimpse/cachestore/chunk"
)

// resume begins a copy with the start of the file from this node's cache, if the upstream service can send the rest as
// a range. The hash of the whole file then checks both parts. After an error, the copy continues as after a broken
// connection.
func (cs *Copies) resume(ctx context.Context, c *fileCopy, whole fileHash, chunks *chunkHash) {
	g, data := cs.cfg.Geometry, c.record.object(dataPart, cs.cfg.Geometry)
	isPossible, count := false, 0
	cs.images.ifKnown(c.record.ID, func(m *imageState) { isPossible = !m.noRanges && m.content.direct == nil })
	if !isPossible || whole.Hash == nil || cs.cfg.OpenCached == nil {
		return
	}
	for count < g.ChunkCount(data.Size)-1 && cs.cached.cache.IsResident(data, count) {
		count++
	}
	if count == 0 {
		return
	}
	cached := g.ChunkOffset(count)
	rest, err := cs.fetcher.openRange(ctx, c.record, cached, data.Size-cached, readTimeout)
	if err != nil {
		return
	}
	defer rest.Close()
	start, err := cs.cfg.OpenCached(ctx, data, 0, cached)
	if err != nil {
		return
	}
	defer start.Close()
	c.update(func() { c.isResumed = true })
	appendAll := func(from chunk.Stream) {
		for p, err := from.Next(); err == nil; p, err = from.Next() {
			if p.Data == nil { // zeros
				p.Data = make([]byte, p.Len)
			}
			if cs.appendToCopy(ctx, c, p.Data, whole, chunks) != nil {
				return
			}
		}
	}
	if appendAll(start); c.written == cached {
		appendAll(rest)
	}
}
