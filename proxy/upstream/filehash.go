package upstream

import (
	"errors"
	"fmt"
	"hash"
	"io"
	"net/http"
	"strings"

	"glimpse/backends/httpread"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/hashing"
	"glimpse/registry/image"
)

// fileHash compares a whole file with the hash in its record.
type fileHash struct {
	hash.Hash // nil: the record has no hash that can be compared
	want      string
}

func newFileHash(r record) fileHash {
	if h := hashing.NewHash(r.HashAlgo); h != nil && r.Hash != "" {
		return fileHash{h, r.Hash}
	}
	if r.Checksum != "" {
		return fileHash{hashing.NewHash("md5"), r.Checksum}
	}
	return fileHash{}
}

func (h fileHash) add(b []byte) {
	if h.Hash != nil {
		h.Write(b) // never fails
	}
}

func (h fileHash) isCorrect() bool {
	return h.Hash == nil || strings.EqualFold(hashing.HexSum(h), h.want)
}

// chunkHash computes the digests of consecutive chunks.
type chunkHash struct {
	current   hashing.ChunkDigest
	left      int64 // bytes until the end of the current chunk
	rest      int64 // bytes until the end of the file
	chunkSize int64
	digests   []byte
}

// newChunkHash returns the hash of the chunks in the last n bytes of a file.
func newChunkHash(n, chunkSize int64) *chunkHash {
	return &chunkHash{left: min(chunkSize, n), rest: n, chunkSize: chunkSize}
}

func (h *chunkHash) add(b []byte) {
	for len(b) > 0 {
		k := min(int64(len(b)), h.left)
		h.current.Add(b[:k])
		b, h.left, h.rest = b[k:], h.left-k, h.rest-k
		if h.left > 0 {
			continue
		}
		d, _ := h.current.Finish()
		h.digests = append(h.digests, d[:]...)
		h.left = min(h.chunkSize, h.rest)
	}
}

// hashedBody is the response to a download without the cache. Its last byte follows only if the hash is correct.
type hashedBody struct {
	io.ReadCloser
	file File
	hash fileHash
	left int64
}

// errUncheckedEnd is the answer if the upstream service sends the last part of an image, although this node has found
// no such range in the request.
var errUncheckedEnd = image.Errorf(image.Unavailable, "This node has no space to check the whole image, so it can't send only the end of it. Download the image from its start.")

// hashBody makes the body of a response check the hash if it has the whole file. The response then begins at the byte
// from. It returns an error for a part with the end of the file. With the parts before, the client would have a whole
// file that no node has checked.
func (f File) hashBody(resp *http.Response, from int64) error {
	h, size := newFileHash(f.record), f.record.Size
	isPart := resp.StatusCode == http.StatusPartialContent && resp.ContentLength != size
	part, err := httpread.ParseContentRange(resp.Header.Get("Content-Range"))
	switch {
	case h.Hash == nil, resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusPartialContent:
	case !isPart:
		resp.Body = &hashedBody{resp.Body, f, h, size}
		if from > 0 {
			return skipStart(resp, from, size)
		}
	//mutate:replace proxy/api.TestEndOfFileWithoutCacheIsChecked err == nil && => err == nil && false &&
	case err == nil && part.Last == size-1:
		resp.Body.Close()
		return errUncheckedEnd
	}
	return nil
}

// skipStart turns a response with the whole file into the response to a request for its last part.
func skipStart(resp *http.Response, from, size int64) error {
	if _, err := io.CopyN(io.Discard, resp.Body, from); err != nil {
		resp.Body.Close()
		return unavailable(err)
	}
	resp.StatusCode, resp.ContentLength = http.StatusPartialContent, size-from
	resp.Header.Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", from, size-1, size))
	return nil
}

func (b *hashedBody) Read(p []byte) (int, error) {
	if b.left == 0 || len(p) == 0 {
		n, err := b.ReadCloser.Read(p)
		//mutate:false proxy/api.TestWrongFileWithoutCacheIsCut
		if n > 0 {
			return 0, errWrongHash // the file is longer than its record says
		}
		return n, err
	}
	n, err := b.ReadCloser.Read(p[:min(int64(len(p)), max(1, b.left-1))])
	b.hash.add(p[:n])
	b.left -= int64(n)
	//mutate:false proxy/api.TestWrongFileWithoutCacheIsCut
	if b.left == 0 && !b.hash.isCorrect() {
		b.file.downloads.cached.reject(b.file.record.ID)
		return 0, errWrongHash
	}
	if b.left > 0 && errors.Is(err, io.EOF) {
		err = fmt.Errorf("%d bytes are missing: %w", b.left, io.ErrUnexpectedEOF)
	}
	return n, err
}

var errWrongHash = fmt.Errorf("the file has another hash than its record: %w", chunk.ErrCorrupt)
