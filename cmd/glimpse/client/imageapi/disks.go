package imageapi

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"

	"glimpse/backends/httpread"
	"glimpse/cachestore/blake3"
	"glimpse/proxy/formats/holes"
	"glimpse/registry"
	"glimpse/registry/image"
)

// FindDisk returns the disk with this name in Nova's image cache, a SHA-1, or NotFound if Nova must download the image.
func (s *Session) FindDisk(ctx context.Context, base, sha1 string) (d Disk, err error) {
	var found struct {
		ID         string
		Size       int64
		ETag       string
		Checked    bool
		WasDamaged bool `json:"was_damaged"`
	}
	err = s.callJSON(ctx, request{method: "GET", base: base, path: disksPath + url.PathEscape(sha1)}, http.StatusOK, &found)
	if err == nil && (!image.IsID(found.ID) || found.Size <= 0) {
		err = Errorf(Unreachable, "%s sends no disk", base)
	}
	return Disk{
		ImageID: found.ID, Size: found.Size, ETag: found.ETag, Checked: found.Checked, WasDamaged: found.WasDamaged,
	}, err
}

const disksPath = "/glimpse/v1/disks/"

// ServesDisks reports whether the service at base finds disks. Only Glimpse with a database does.
func (s *Session) ServesDisks(ctx context.Context, base string) (bool, error) {
	// All nodes that list the nodes find disks, too. A question for a disk that does not exist would be an error in their log.
	err := s.callJSON(ctx, request{method: "GET", base: base, path: "/glimpse/v1/nodes"}, http.StatusOK, nil)
	//mutate:replace TestPolicyThatHidesNodesLeavesEndpoint || isListForbidden(err) =>
	if err == nil || isListForbidden(err) {
		return true, nil
	}
	if c := CodeOf(err); c == NotFound || c == Usage {
		err = nil
	}
	return false, err
}

// ListNodeStates returns a text with the id and the state for each node that the node at base knows. The list is
// empty if the node answers, but hides the list.
func (s *Session) ListNodeStates(ctx context.Context, base string) (members []string, err error) {
	type member struct{ ID, State string }
	var list struct {
		Self  member
		Nodes []member
	}
	err = s.callJSON(ctx, request{method: "GET", base: base, path: "/glimpse/v1/nodes"}, http.StatusOK, &list)
	if isListForbidden(err) || CodeOf(err) == NotFound {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	for _, m := range append(list.Nodes, list.Self) {
		members = append(members, m.ID+" "+m.State)
	}
	return members, nil
}

// holdHeader has the seconds after which a hold expires. withdrawnHeader is "true" if only holds keep the data.
const (
	holdHeader      = "X-Glimpse-Hold-Seconds"
	withdrawnHeader = "X-Glimpse-Image-Withdrawn"
)

func holdPath(id, host string) string { return diskPath(id) + "/holds/" + url.PathEscape(host) }

// HoldImage creates or renews the hold of a host on an image, which keeps its data readable for hosts after its deletion.
// The hold expires after life. withdrawn reports that the image is deleted or deactivated already.
func (s *Session) HoldImage(ctx context.Context, base, id, host string) (life time.Duration, withdrawn bool, err error) {
	a, err := s.fetch(ctx, holdRequest(ctx, "PUT", base, id, host), http.StatusNoContent)
	if err != nil {
		return 0, false, err
	}
	seconds, err := strconv.ParseInt(a.header.Get(holdHeader), 10, 32)
	if err != nil || seconds <= 0 {
		return 0, false, Errorf(Unreachable, "%s does not say how long it holds the image", a.host)
	}
	return time.Duration(seconds) * time.Second, a.header.Get(withdrawnHeader) == "true", nil
}

// ReleaseImage ends the hold of a host on an image. It succeeds if there is none.
func (s *Session) ReleaseImage(ctx context.Context, base, id, host string) error {
	return s.callJSON(ctx, holdRequest(ctx, "DELETE", base, id, host), http.StatusNoContent, nil)
}

// ReadOrder returns the 64 KiB blocks of a disk in the order in which booting guests read them, or nil if unknown.
func (s *Session) ReadOrder(ctx context.Context, base, id string) ([]uint32, error) {
	a, err := s.fetch(ctx, request{method: "GET", base: base, path: diskPath(id) + "/read-order?optional=true"}, http.StatusOK)
	if CodeOf(err) == NotFound {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if len(a.body)%4 != 0 || len(a.body) > 4*registry.MaxReadOrder {
		return nil, Errorf(Unreachable, "%s sends an invalid read order", a.host)
	}
	return registry.DecodeReadOrder(a.body), nil
}

// SaveReadOrder reports the blocks that a booting guest has read. The first registry.MaxReadOrder blocks count.
func (s *Session) SaveReadOrder(ctx context.Context, base, id string, blocks []uint32) error {
	b := registry.EncodeReadOrder(blocks[:min(len(blocks), registry.MaxReadOrder)])
	return s.callJSON(ctx, request{
		method: "PUT", base: base, path: diskPath(id) + "/read-order", size: int64(len(b)),
		newUpload: func() (io.Reader, error) { return bytes.NewReader(b), nil },
	}, http.StatusNoContent, nil)
}

const (
	// BlockSize is the size of a block of a disk. The last block may be shorter.
	BlockSize = 64 << 10
	// MaxBlocks is the most blocks of a request.
	MaxBlocks = 1024
	// maxBlockList is the longest list of blocks in a request, in bytes.
	maxBlockList = 8 << 10
)

// ShowDisk returns the size of the disk that a guest sees in an image, and its entity tag, or "" without a hash.
func (s *Session) ShowDisk(ctx context.Context, base, id string) (size int64, etag string, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	// A GET for the first byte has a body that explains errors. HEAD has none.
	resp, err := s.send(ctx, request{method: "GET", base: base, path: diskPath(id) + "/raw", header: http.Header{"Range": {"bytes=0-0"}}})
	if err != nil {
		return 0, "", err
	}
	got, parseErr := httpread.ParseContentRange(resp.Header.Get("Content-Range"))
	size = got.Size
	switch {
	case resp.StatusCode == http.StatusRequestedRangeNotSatisfiable && parseErr == nil && size == 0: // an empty disk has no first byte
	case resp.StatusCode == http.StatusMultipleChoices || resp.StatusCode == http.StatusOK: // Glance lists its versions
		resp.Body.Close()
		text := resp.Request.URL.Host + " can't read the disks in images; " + describeExtension(resp.Request.URL)
		return 0, "", &Error{Code: NotFound, Msg: text, Status: resp.StatusCode}
	case resp.StatusCode != http.StatusPartialContent:
		return 0, "", responseError(resp)
	case parseErr != nil || size <= 0:
		resp.Body.Close()
		return 0, "", Errorf(Unreachable, "%s sends no size of the disk", resp.Request.URL.Host)
	}
	resp.Body.Close()
	return size, resp.Header.Get("ETag"), nil
}

func diskPath(id string) string { return "/glimpse/v1/images/" + url.PathEscape(id) }

// Disk names the disk in an image.
type Disk struct {
	ImageID string
	Size    int64 // see ShowDisk
	// ETag prevents that blocks come from other data, if an operator has replaced that of the image. "" if unknown.
	ETag string
	// FindDisk sets Checked if the node offers only images that agree with their hash, and WasDamaged if the nodes have
	// found wrong data of this image before.
	Checked, WasDamaged bool
	// Holes are blocks that ReadBlocks need not request; see ListHoles. nil if unknown.
	Holes *holes.Map
	// Link is set if a guest waits for the blocks. ReadBlocks then measures the link. On a fast link it asks for S2,
	// because the node needs longer for zstd than the link needs for the additional bytes.
	Link *LinkSpeed
	// WholeLink is set for a download of the whole disk. ReadBlocks then asks for compression only on a slow link.
	WholeLink *DiskLink
}

// maxHolesAnswers limits the answers that describe a disk. The rest of the disk then counts as data.
const maxHolesAnswers = 4096

// ListHoles returns the holes of a disk, nil if the node at base does not know them yet.
func (s *Session) ListHoles(ctx context.Context, base string, d Disk) (*holes.Map, error) {
	header := http.Header{}
	if d.ETag != "" {
		header.Set("If-Match", d.ETag)
	}
	m, count := new(holes.Map), uint32((d.Size+BlockSize-1)/BlockSize)
	for i := 0; m.Known() < count && i < maxHolesAnswers; i++ {
		a, err := s.fetch(ctx, request{method: "GET", base: base, path: diskPath(d.ImageID) + "/holes?from=" + strconv.FormatUint(uint64(m.Known()), 10), header: header}, http.StatusOK, http.StatusNoContent)
		if err != nil || a.status == http.StatusNoContent {
			return nil, err
		}
		if err := m.Append(a.body, count); err != nil {
			return nil, &Error{Code: WrongData, Msg: base + " has sent wrong data", Err: err}
		}
	}
	return m, nil
}

// ReadBlocks requests blocks of a disk from the node at base. It compares each block with its BLAKE3-256 hash, and passes it to
// the callback, in the order of the list. The callback must not change or keep the data, and its error ends the call. After
// IsDamaged, the image has no content for the next block. After WrongData and Unreachable, another node may have the rest. Reads
// fail if less than 16 KiB arrive within the stall timeout.
func (s *Session) ReadBlocks(ctx context.Context, base string, d Disk, blocks []uint32, stall time.Duration, each func(block uint32, data []byte, sum [32]byte) error) error {
	if d.Holes == nil {
		return s.requestBlocks(ctx, base, d, blocks, stall, each)
	}
	// eachHole calls each with the holes at the beginning of the list.
	eachHole := func() error {
		for len(blocks) > 0 {
			n := blocks[0]
			data := zeroBlock[:max(0, min(BlockSize, d.Size-int64(n)*BlockSize))]
			if _, isHole := d.Holes.Find(n); !isHole {
				return nil
			}
			sum := zeroSum()
			if len(data) < BlockSize {
				sum = blake3.Sum256(data)
			}
			if err := each(n, data, sum); err != nil {
				return err
			}
			blocks = blocks[1:]
		}
		return nil
	}
	if err := eachHole(); err != nil {
		return err
	}
	list := slices.DeleteFunc(slices.Clone(blocks), func(n uint32) bool { _, isHole := d.Holes.Find(n); return isHole })
	return s.requestBlocks(ctx, base, d, list, stall, func(block uint32, data []byte, sum [32]byte) error {
		if err := each(block, data, sum); err != nil {
			return err
		}
		blocks = blocks[1:]
		return eachHole()
	})
}

type bootKey struct{}

// WithBoot tells the nodes that a booting guest needs the blocks. They then cache the rest of the image.
func WithBoot(ctx context.Context) context.Context { return context.WithValue(ctx, bootKey{}, true) }

// IsBoot reports whether a context comes from WithBoot.
func IsBoot(ctx context.Context) bool { return ctx.Value(bootKey{}) != nil }

func (s *Session) requestBlocks(ctx context.Context, base string, d Disk, blocks []uint32, stall time.Duration, each func(block uint32, data []byte, sum [32]byte) error) error {
	header := http.Header{}
	if d.ETag != "" {
		header.Set("If-Match", d.ETag)
	}
	for limit := MaxBlocks; len(blocks) > 0; {
		list, n := formatBlockList(blocks[:min(len(blocks), limit)])
		limit = MaxBlocks
		query, isFast, encoding := "list="+list, d.Link.IsFast(), d.WholeLink.choose()
		if encoding != encodingPlain {
			query = "encoding=zstd&" + query
		}
		if isFast || encoding == encodingS2 {
			query += "&prefer=s2"
		}
		if IsBoot(ctx) {
			query += "&boot=true"
		}
		resp, err := s.openData(ctx, base, diskPath(d.ImageID)+"/blocks?"+query, header, stall)
		if IsDamaged(err) && n > 1 { // the node reads several blocks together, and any of them can be damaged
			limit = 1
			continue
		}
		if err != nil {
			return err
		}
		body, began := &countedBody{ReadCloser: resp.Body}, time.Now()
		resp.Body = body
		received, err := receiveBlocks(resp, d, blocks[:n], encoding, each)
		resp.Body.Close()
		if isFast {
			d.Link.confirm(body.bytes, time.Since(began))
		}
		// If the node can't read a block, it cuts the response. Its next answer has the reason.
		if err != nil && (received == 0 || !errors.Is(err, io.ErrUnexpectedEOF)) {
			return err
		}
		blocks = blocks[received:]
	}
	return nil
}

// IsDamaged reports whether a node can't read a disk because of the content of the image. Other nodes can't either.
func IsDamaged(err error) bool { return StatusOf(err) == http.StatusUnsupportedMediaType }

// IsReplaced reports whether the image no longer has the data that a download has begun with.
func IsReplaced(err error) bool {
	return StatusOf(err) == http.StatusGone || StatusOf(err) == http.StatusPreconditionFailed
}

// formatBlockList returns a list such as 0-3,17, and the number of blocks that it includes.
func formatBlockList(blocks []uint32) (list string, n int) {
	const longest = len(",4294967295-4294967295")
	b := make([]byte, 0, 64)
	for n < min(len(blocks), MaxBlocks) && len(b) <= maxBlockList-longest {
		first := n
		for n++; n < min(len(blocks), MaxBlocks) && blocks[n] == blocks[n-1]+1; n++ {
		}
		if first > 0 {
			b = append(b, ',')
		}
		b = strconv.AppendUint(b, uint64(blocks[first]), 10)
		if n-first > 1 {
			b = strconv.AppendUint(append(b, '-'), uint64(blocks[n-1]), 10)
		}
	}
	return string(b), n
}

// Encodings of blocks in a response.
const (
	encodingZeros = iota
	encodingPlain
	encodingZstd
	encodingS2
)

type blockMemory struct{ payload, decoded [BlockSize]byte }

var (
	blockMemories = sync.Pool{New: func() any { return new(blockMemory) }}
	zeroBlock     [BlockSize]byte
	zeroSum       = sync.OnceValue(func() [32]byte { return blake3.Sum256(zeroBlock[:]) })
	zstdDecoder   = sync.OnceValue(func() *zstd.Decoder {
		d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(0), zstd.WithDecoderMaxMemory(BlockSize), zstd.WithDecodeAllCapLimit(true))
		if err != nil {
			panic(err) // an option is wrong
		}
		return d
	})
)

// receiveBlocks returns the number of blocks that the callback has accepted. It ends early, without an error, if
// d.WholeLink no longer wants the requested encoding.
func receiveBlocks(
	from *http.Response, d Disk, blocks []uint32, encoding int, each func(uint32, []byte, [32]byte) error,
) (received int, err error) {
	m := blockMemories.Get().(*blockMemory)
	defer blockMemories.Put(m)
	r := bufio.NewReader(from.Body)
	for i, n := range blocks {
		if i > 0 && d.WholeLink.choose() != encoding {
			return i, nil
		}
		data, sum, err := m.receive(r, min(BlockSize, d.Size-int64(n)*BlockSize), func(bytes int, took time.Duration) {
			d.WholeLink.measure(bytes, took)
			if i == 0 { // later blocks can arrive while each runs, and would seem to need no time
				d.Link.Measure(bytes, took)
			}
		})
		switch {
		case errors.Is(err, errBadBlock):
			return i, &Error{Code: WrongData, Msg: from.Request.URL.Host + " has sent wrong data", Err: err}
		case err != nil:
			return i, Wrap(Unreachable, err, "the transfer from "+from.Request.URL.Host+" failed")
		}
		if err := each(n, data, sum); err != nil {
			return i, err
		}
	}
	return len(blocks), nil
}

var errBadBlock = errors.New("a block does not match its hash")

// receive reads a block of size bytes. Its header: encoding (1 byte), length of the payload (4), hash of the block (32).
func (m *blockMemory) receive(
	r io.Reader, size int64, measure func(bytes int, took time.Duration),
) (data []byte, sum [32]byte, err error) {
	var head [37]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, sum, cutError(err)
	}
	n := int64(binary.BigEndian.Uint32(head[1:]))
	sum = [32]byte(head[5:])
	if size <= 0 || n > size {
		return nil, sum, errBadBlock
	}
	payload, began := m.payload[:n], time.Now()
	if _, err := io.ReadFull(r, payload); err != nil {
		return nil, sum, cutError(err)
	}
	measure(len(payload), time.Since(began))
	switch head[0] {
	case encodingZeros:
		data = zeroBlock[:size]
		if size == BlockSize && sum == zeroSum() {
			return data, sum, nil
		}
	case encodingPlain:
		data = payload
	case encodingZstd:
		if data, err = zstdDecoder().DecodeAll(payload, m.decoded[:0:size]); err != nil {
			return nil, sum, errBadBlock
		}
	case encodingS2:
		if claimed, err := s2.DecodedLen(payload); err != nil || int64(claimed) != size { // Decode allocates the claimed length
			return nil, sum, errBadBlock
		}
		if data, err = s2.Decode(m.decoded[:], payload); err != nil {
			return nil, sum, errBadBlock
		}
	}
	//mutate:replace TestWrongBlockIsRefused blake3.Sum256(data) != sum => false
	if int64(len(data)) != size || blake3.Sum256(data) != sum {
		return nil, sum, errBadBlock
	}
	return data, sum, nil
}

// cutError replaces io.EOF, because a response must have all blocks.
func cutError(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
