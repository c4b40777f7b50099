package upstream

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"glimpse/backends/httpread"
	"glimpse/cachestore/chunk"
	"glimpse/registry/image"
)

// A client may need only a small part of an image, such as the header of a disk. The reader then requests only this
// part from the upstream service, if its store serves ranges. A client that needs more probably needs the whole
// image. So the reader does this only for the first extent that clients request, and otherwise reads the whole file.

// minExtents is the number of extents of an image from which on one extent is read directly. So a client that downloads
// an image in parts causes at most a tenth more traffic than the image has.
const minExtents = 10

// errNoRanges means that the range must come from a copy of the whole file.
var errNoRanges = errors.New("the upstream service serves no ranges of the file")

// fetcher requests files and ranges from the upstream service, with the credentials of a permitted client.
type fetcher struct {
	cfg    *settings
	client *Client
	images *imageTable
	cached *CachedData
	nodes  *nodes
}

// extentSize is the size in bytes of an extent, and of the largest range that is read without the rest of the file.
func extentSize(g chunk.Geometry) int64 { return g.ChunkSize * int64(g.ChunksPerExtent) }

// openWithoutCopy returns a part of an object without a copy of the whole file, if that is possible:
//   - digests that this node remembers,
//   - data that has left the caches after the hash of the file was found correct,
//   - short ranges in one extent of a file that no node has read yet.
//
// Otherwise it returns no stream and no error.
func (cs *Copies) openWithoutCopy(ctx context.Context, part string, o chunk.Object, off, n int64) (chunk.Stream, error) {
	g := cs.cfg.Geometry
	var r record
	var digests []byte
	direct := false
	cs.images.ifKnown(o.ImageID(), func(m *imageState) {
		if m.record.ID != "" && m.record.has(part, o, g, off, n) {
			r, digests, direct = m.record, m.content.digests, m.mayReadDirectly(g, part, off)
		}
	})
	if part == digestsPart && digests != nil {
		return &pieceStream{geometry: g, data: io.NopCloser(bytes.NewReader(digests[off : off+n])), pos: off, end: off + n}, nil
	}
	if !direct || cs.newest(r.slot()).has(off+n) && !cs.folder.isSick() {
		return nil, nil
	}
	st, err := cs.fetcher.openRange(ctx, r, off, n, firstByteTimeout) // nothing repeats this request
	if errors.Is(err, errNoRanges) {
		return nil, nil
	}
	return st, err
}

// mayReadDirectly reports whether a range at off may come from the upstream service without the rest of the file. The first
// such range of an unchecked file chooses the extent. The caller holds the lock of the image table.
func (m *imageState) mayReadDirectly(g chunk.Geometry, part string, off int64) bool {
	c := &m.content
	direct := c.digests != nil
	if part == rangePart && !direct && m.rejected.IsZero() && m.record.Size >= minExtents*extentSize(g) {
		extent := g.ExtentOf(g.ChunkIndex(off))
		if c.direct == nil {
			c.direct, c.directExtent = map[int]chunk.Digest{}, extent
		}
		direct = c.directExtent == extent
	}
	return direct && part != digestsPart && !m.noRanges && m.credentials.header != nil
}

// has reports whether a copy has the first n bytes of the file. c can be nil.
func (c *fileCopy) has(n int64) bool {
	if c == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err == nil && c.available >= n
}

// openRange requests a range of the file, from the begin of a chunk on, so that the chunk can be checked.
func (f *fetcher) openRange(ctx context.Context, r record, off, n int64, maxPause time.Duration) (chunk.Stream, error) {
	credentials := f.images.credentialsFor(r.ID)
	if credentials == nil || n == 0 {
		return nil, errNoRanges
	}
	g := f.cfg.Geometry
	first := g.ChunkOffset(g.ChunkIndex(off))
	resp, err := f.getFile(ctx, r, credentials, fmt.Sprintf("bytes=%d-%d", first, off+n-1), maxPause)
	if err != nil {
		return nil, err
	}
	got, err := httpread.ParseContentRange(resp.Header.Get("Content-Range"))
	if err == nil && resp.StatusCode == http.StatusPartialContent && got.First == first && got.Last == off+n-1 {
		st := &pieceStream{
			geometry: g, data: rangeReader{resp.Body}, pos: first, end: off + n,
			chunks: newChunkHash(r.Size-first, g.ChunkSize), check: func(index int, d chunk.Digest) error { return f.checkChunk(r, index, d) },
		}
		for st.pos < off {
			if _, err := st.NextInto(make([]byte, min(pieceSize, off-st.pos))); err != nil {
				st.Close()
				return nil, err
			}
		}
		return st, nil
	}
	resp.Body.Close()
	switch code := resp.StatusCode; {
	case code == http.StatusUnauthorized, code == http.StatusForbidden, code == http.StatusNotFound:
		f.images.dropCredentials(r.ID, credentials)
		return nil, fmt.Errorf("the upstream service answered %d: %w", code, chunk.ErrUnresolved)
	case code >= http.StatusInternalServerError:
		return nil, fmt.Errorf("%w: the upstream service answered %d", chunk.ErrUnavailable, code)
	}
	f.images.ifKnown(r.ID, func(m *imageState) { m.noRanges = true })
	return nil, errNoRanges
}

// getFile requests the file of an image. The request ends if the first byte needs firstByteTimeout, or if the data then
// pauses for maxPause.
func (f *fetcher) getFile(
	ctx context.Context, r record, credentials http.Header, byteRange string, maxPause time.Duration,
) (*http.Response, error) {
	if f.client.isLongAway() {
		return nil, unreadable(errAway)
	}
	header := credentials.Clone()
	//mutate:replace TestFormerFileIsReadAgain r.Size, => 0,
	header.Set(image.FileSizeHeader, strconv.FormatInt(r.Size, 10))
	resp, err := httpread.Watchdog{Limit: firstByteTimeout}.Do(ctx, func(ctx context.Context) (*http.Response, error) {
		return f.getEarliest(ctx, r.ID, byteRange != "", func(ctx context.Context) (*http.Response, error) {
			return f.client.get(ctx, filePath(r.ID), header, byteRange)
		})
	})
	if err != nil {
		return nil, unreadable(err)
	}
	watched := resp.Body.(*httpread.WatchedBody)
	resp.Body = observedBody{watched, func(n int) { watched.SetLimit(maxPause); f.client.noteData(n) }}
	return resp, nil
}

// rangeReader reads the response to a request for a range. Each read fills its buffer.
type rangeReader struct{ io.ReadCloser }

func (r rangeReader) Read(p []byte) (int, error) {
	n, err := io.ReadFull(r.ReadCloser, p)
	if err != nil {
		err = unreadable(err)
	}
	return n, err
}

// checkChunk compares a chunk with the digests of the correct file. If no node has read the file yet, the digest of
// the chunk is remembered for checkDirect. A chunk of an earlier file of the image is not checked.
func (f *fetcher) checkChunk(r record, index int, d chunk.Digest) error {
	var digests []byte
	f.images.ifKnown(r.ID, func(m *imageState) {
		//mutate:false TestChunkOfEarlierFileIsIgnored
		if !m.record.hasFileOf(r) {
			return
		}
		if digests = m.content.digests; digests == nil && m.content.direct != nil {
			m.content.direct[index] = d
		}
	})
	//mutate:false TestEvictedDataIsReadAsRanges
	if digests != nil && !bytes.Equal(d[:], digests[index*len(d):][:len(d)]) {
		f.cached.reject(r.ID)
		return fmt.Errorf("chunk %d differs from an earlier transfer: %w", index, chunk.ErrCorrupt)
	}
	return nil
}

// checkDirect compares the chunks that were read directly with the digests of the correct file. Clients already have
// these chunks. If one is wrong, they must not get the rest of the image.
func (f *fetcher) checkDirect(r record, digests []byte) {
	wrong := false
	f.images.ifKnown(r.ID, func(m *imageState) {
		if !m.record.hasFileOf(r) {
			return
		}
		for index, d := range m.content.direct {
			wrong = wrong || !bytes.Equal(d[:], digests[index*len(d):][:len(d)])
		}
	})
	//mutate:false TestWrongRangeIsNeverCompleted
	if wrong {
		f.cached.reject(r.ID)
	}
}

// openFile opens the file at off. If the upstream store refuses ranges, the bytes
// before it are read again.
func (f *fetcher) openFile(ctx context.Context, r record, off int64) (io.ReadCloser, error) {
	credentials := f.images.credentialsFor(r.ID)
	if credentials == nil {
		return nil, chunk.ErrUnresolved
	}
	byteRange, maxPause := "", readTimeout
	if off > 0 { // the store may pause at the same place again
		byteRange, maxPause = "bytes="+strconv.FormatInt(off, 10)+"-", firstByteTimeout
	}
	// A Glimpse may compress the file. It crosses the link only once, so the node does not measure the link first.
	offer := credentials.Clone()
	httpread.OfferZstd(offer)
	resp, err := f.getFile(ctx, r, offer, byteRange, maxPause)
	if err == nil && byteRange != "" && resp.StatusCode == http.StatusBadRequest {
		resp.Body.Close()
		resp, err = f.getFile(ctx, r, credentials, "", maxPause)
	}
	if err != nil {
		return nil, err
	}
	//mutate:false TestRefusedRestDropsStartOfFile
	if byteRange != "" && resp.StatusCode == http.StatusConflict { // see holdback.ErrRestart
		resp.Body.Close()
		return nil, fmt.Errorf("the upstream service has sent wrong data: %w", chunk.ErrCorrupt)
	}
	skip, length := off, r.Size
	switch resp.StatusCode {
	case http.StatusOK:
	case http.StatusPartialContent:
		skip, length = 0, r.Size-off
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound:
		resp.Body.Close()
		f.images.dropCredentials(r.ID, credentials)
		return nil, fmt.Errorf("the upstream service answered %d: %w", resp.StatusCode, chunk.ErrUnresolved)
	case http.StatusGone:
		resp.Body.Close()
		return nil, fmt.Errorf("the upstream service has converted the image, and has deleted this file: %w", chunk.ErrChanged)
	default:
		resp.Body.Close()
		return nil, fmt.Errorf("%w: the upstream service answered %d", chunk.ErrUnavailable, resp.StatusCode)
	}
	httpread.Decompress(resp, length)
	if resp.ContentLength >= 0 && resp.ContentLength != length {
		resp.Body.Close()
		return nil, fmt.Errorf("the file has %d bytes, and the record says %d: %w", resp.ContentLength, length, chunk.ErrChanged)
	}
	if _, err := io.CopyN(io.Discard, resp.Body, skip); err != nil {
		resp.Body.Close()
		return nil, unreadable(err)
	}
	return resp.Body, nil
}

// observedBody reports the size of each read.
type observedBody struct {
	io.ReadCloser
	onRead func(n int)
}

func (b observedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.onRead(n)
	return n, err
}

// unreadable returns a chunk.ErrUnavailable with the text of err. It does not wrap an io.EOF, which means success.
func unreadable(err error) error { return fmt.Errorf("%w: %s", chunk.ErrUnavailable, err.Error()) }
