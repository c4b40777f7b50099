package upstream

import (
	"context"

	"glimpse/cachestore/chunk"
)

// resume begins a copy with the start of the file from this node's cache, if the upstream service can send the rest as
// a range. The hash of the whole file then checks both parts. After an error, the copy continues as after a broken
// connection.
func (s *Service) resume(ctx context.Context, c *fileCopy, whole fileHash, chunks *chunkHash) {
	g, data := s.cfg.Geometry, c.record.object(dataPart, s.cfg.Geometry)
	isPossible, count := false, 0
	s.images.ifKnown(c.record.ID, func(m *imageState) { isPossible = !m.noRanges && m.content.direct == nil })
	if !isPossible || whole.Hash == nil || s.cfg.OpenCached == nil {
		return
	}
	for count < g.ChunkCount(data.Size)-1 && s.cache.IsResident(data, count) {
		count++
	}
	if count == 0 {
		return
	}
	cached := g.ChunkOffset(count)
	rest, err := s.openRange(ctx, c.record, cached, data.Size-cached, readTimeout)
	if err != nil {
		return
	}
	defer rest.Close()
	start, err := s.cfg.OpenCached(ctx, data, 0, cached)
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
			if s.appendToCopy(ctx, c, p.Data, whole, chunks) != nil {
				return
			}
		}
	}
	if appendAll(start); c.written == cached {
		appendAll(rest)
	}
}
