package cachestore

import (
	"context"
	"io"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/registry/base/meter"
)

// slowFolderTime is the time for one chunk after which a folder counts as slow, if one download reads it. This is
// 200 MiB/s. Below that rate, parallel fetches are worth their CPU time.
const slowFolderTime = 20 * time.Millisecond

// folderPass sends chunks from a folder of this node past the memory tier, which would only evict them again. Each
// block goes through the reader's private buffer, where blockSums prove it before it is sent.
//
// The pass judges nothing. After an error, a wrong block or a slow read, fetches take over for some chunks. They
// read ahead, try other locations, and report damage.
type folderPass struct {
	isAllowed bool
	pausedTo  int // the chunks below are fetched
	pause     int // in chunks; it doubles with each failure in a row

	stream   chunk.Stream // nil: none is open
	pos, end int64        // of the stream
	meter    *meter.Meter // may be nil
	finish   func()
}

// sumsForPass returns the checksums of a chunk that should pass the memory, and else nil.
func (r *reader) sumsForPass(index int) []uint64 {
	s, o := r.store, r.object
	if !r.pass.isAllowed || index < r.pass.pausedTo || !r.wantsWhole(index) {
		return nil
	}
	hasRoom := s.pool.usedCount() < s.pool.size()
	if hasRoom || s.isRecent(sharedMark(s.currentID(o, index).key)) || r.level.fetchingLevel(o, index).class != classHome {
		return nil
	}
	_, sums := s.knownSums(o, index)
	return sums
}

// passChunk sends the current chunk from the folder, and reports whether it has tried. The error is that of w.
func (r *reader) passChunk(w io.Writer) (hasTried bool, err error) {
	s, index := r.store, r.current.index
	sums := r.sumsForPass(index)
	if sums == nil || r.current.fetch != nil || s.IsResident(r.object, index) {
		r.closePass()
		return false, nil
	}
	r.current.fetched = true
	length := s.geometry.ChunkLen(index, r.object.Size)
	var waited time.Duration
	for i, sum := range sums {
		block := r.privateBuffer()[:min(maxPieceBytes, length-int64(i)*maxPieceBytes)]
		began := time.Now()
		err := r.readFolder(block)
		waited += time.Since(began)
		//mutate:replace TestChangedFileGivesNoCleanDownload s.sums.ofBlock(block) != sum => sum == 0
		if err != nil || s.sums.ofBlock(block) != sum {
			r.pausePass()
			return true, nil
		}
		err = r.writeCounted(w, block, view{})
		if err != nil {
			return true, err
		}
	}
	//mutate:false TestSlowFolderIsReadAhead
	if waited > slowFolderTime*time.Duration(s.folderReaders.Load()) {
		r.pausePass()
	} else {
		r.pass.pause = 0
	}
	return true, nil
}

func (r *reader) pausePass() {
	r.pass.pause = max(2*r.pass.pause, r.store.geometry.ChunksPerExtent)
	r.pass.pausedTo = r.current.index + 1 + r.pass.pause
	r.closePass()
}

// readFolder fills block with the bytes at the reader's position.
func (r *reader) readFolder(block []byte) error {
	p := &r.pass
	defer r.meter.Begin(meter.Store).End()
	if p.stream == nil || p.pos != r.pos || p.pos == p.end {
		err := r.openPass()
		if err != nil {
			return err
		}
	}
	defer p.meter.Begin(meter.Store).End()
	for len(block) > 0 {
		piece, err := chunk.NextInto(p.stream, block)
		if err != nil {
			return err
		}
		if len(piece.Data) == 0 || len(piece.Data) > len(block) {
			return io.ErrUnexpectedEOF
		}
		if &piece.Data[0] != &block[0] {
			copy(block, piece.Data)
		}
		block, p.pos = block[len(piece.Data):], p.pos+piece.Len
		p.meter.AddBytes(meter.FromStore, piece.Len)
	}
	return nil
}

// openPass opens the rest of the extent, so that the kernel reads ahead.
func (r *reader) openPass() error {
	r.closePass()
	s, p := r.store, &r.pass
	ctx, cancel := s.newFetchContext(r.ctx)
	stop := context.AfterFunc(r.ctx, cancel)
	p.pos, p.end = r.pos, min(r.object.Size, s.geometry.ChunkOffset(s.extentEnd(r.object, r.current.index)))
	end := func(error) {}
	if s.trackFetch != nil {
		p.meter, end = s.trackFetch(r.object)
	}
	p.finish = func() {
		stop()
		cancel()
		end(nil) // the fetch that takes over reports a failure
	}
	stream, err := s.ownFolder.OpenRange(chunk.WithoutDigests(ctx), r.object, p.pos, p.end-p.pos)
	if err == nil {
		p.stream = stream
	}
	return err
}

// closePass ends the stream, if there is one.
func (r *reader) closePass() {
	p := &r.pass
	if p.stream != nil {
		_ = p.stream.Close() // its remaining bytes are not needed
	}
	if p.finish != nil {
		p.finish()
	}
	p.stream, p.finish = nil, nil
}
