package api

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/formats/rawdisk"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/sending/clientconn"
	"glimpse/registry/image"

	"github.com/valyala/fasthttp"
)

const (
	blocksMediaType = "application/vnd.glimpse.blocks"
	holesMediaType  = "application/vnd.glimpse.holes"
	// maxBlocks and maxBlockList limit a request for blocks.
	maxBlocks    = 1024
	maxBlockList = 8 << 10
)

// downloadDisk returns the disk that a guest sees, or a range of it. It needs the same permission as a download.
func downloadDisk(r *request) error {
	//mutate:replace TestDiskNeedsPermissionToDownload r.loadForDownload() => r.loadImage("get_image")
	m, err := r.loadForDownload()
	if err != nil {
		return err
	}
	return sendDisk(r, m)
}

// hashPatience is the time for which requests for a part of a disk wait for the first hash of its image. It is shorter
// than the timeouts of load balancers.
const hashPatience = 25 * time.Second

func sendDisk(r *request, m image.Image) error {
	d, file, err := r.openDisk(m, true)
	if err != nil {
		return err
	}
	// A range without the end has nothing to hold back, and its client has no hash of the disk.
	part, _, rangeErr := r.requestedRange(d.Size, file.etag)
	//mutate:false TestPartsOfUncheckedDiskWaitForHash
	if d.IsDecoded() && rangeErr == nil && part.Off+part.N < d.Size && !r.http.IsHead() {
		if d, file, err = r.awaitHash(m, d, file, hashPatience); err != nil {
			return err
		}
	}
	if d.IsDecoded() {
		m.Checksum = nil // of the file
	}
	raw := download{request: r, image: m, size: d.Size, etag: file.etag, open: file.download(d)}
	return raw.send()
}

// awaitHash takes the results of openDisk, and returns them for data whose hash agrees with the record.
func (r *request) awaitHash(
	m image.Image, d *rawdisk.Disk, file imageFile, patience time.Duration,
) (*rawdisk.Disk, imageFile, error) {
	if file.awaitHash == nil {
		return d, file, nil
	}
	if err := file.awaitHash(r.ctx, patience); err != nil {
		return nil, file, err
	}
	return r.openDisk(m, false) // the data has a manifest now
}

// openDisk returns the disk in an image, and its file with the entity tag of the disk; see imageSource.openFile.
func (r *request) openDisk(m image.Image, isForDownload bool) (d *rawdisk.Disk, file imageFile, err error) {
	file, err = r.server.images.openFile(r.ctx, m, isForDownload)
	if errors.Is(err, origin.ErrNoData) {
		return nil, file, errNoData
	}
	if err != nil {
		return nil, file, err
	}
	if m.DiskFormat == nil || m.ContainerFormat == nil || *m.ContainerFormat != "bare" {
		return nil, file, image.Errorf(image.Unsupported, "Only images with the container_format bare can be read as a raw disk. Download the image instead.")
	}
	if !file.rejected.IsZero() { // the cache of disks may have tables and blocks from the wrong data
		file.Key += chunk.Key(":" + strconv.FormatInt(file.rejected.UnixNano(), 10))
	}
	d, err = r.server.disks.Open(r.ctx, *m.DiskFormat, file.File)
	if err == nil && file.etag != "" && d.IsDecoded() {
		file.etag = strings.TrimSuffix(file.etag, `"`) + `-raw"`
	}
	return d, file, err
}

// openDiskForHost returns the disk in the image of the path. It returns nil after it has answered that the image has
// other data than that in the header If-Match.
func (r *request) openDiskForHost() (*rawdisk.Disk, error) {
	//mutate:replace TestDiskNeedsPermissionToDownload r.loadForHost() => r.loadImage("get_image")
	m, err := r.loadForHost()
	if err != nil {
		return nil, err
	}
	d, file, err := r.openDisk(r.server.images.forGuests(r.ctx, m), false)
	if err != nil {
		return nil, err
	}
	//mutate:false TestHostGetsNoBlocksOfOtherData
	if isReplaced(m, r.header("If-Match")) {
		writeError(r.http, fasthttp.StatusPreconditionFailed, "The image has other data now. To use it, delete the copy on this host.")
		return nil, nil
	}
	switch {
	case file.check != nil:
		err = file.check(r.ctx)
	case file.awaitHash == nil:
	//mutate:replace TestPartsOfUncheckedDiskWaitForHash r.hasOpenedDisk(m) => true
	case r.hasOpenedDisk(m):
		_ = file.awaitHash(r.ctx, 0) // only starts the hash: the guest of this disk runs already
	default:
		d, _, err = r.awaitHash(m, d, file, hashPatience)
	}
	if err != nil {
		return nil, err
	}
	return d, nil
}

// hasOpenedDisk reports whether a node has offered the disk to the caller before. Only that answer gives a host the
// entity tag of the disk, and only then the host places a hold.
func (r *request) hasOpenedDisk(m image.Image) bool {
	if r.header("If-Match") != "" {
		return true
	}
	holds, err := r.server.cfg.Disks.IsHolder(r.ctx, m.ID, r.caller.UserID)
	return err == nil && holds
}

// getHoles describes the blocks of the disk that have only zeros.
func getHoles(r *request) error {
	d, err := r.openDiskForHost()
	if d == nil {
		return err
	}
	from := int64(0)
	if text := string(r.http.QueryArgs().Peek("from")); text != "" {
		n, err := strconv.ParseUint(text, 10, 32)
		if err != nil {
			return image.Errorf(image.Invalid, "The parameter from must be the number of a block.")
		}
		from = int64(n)
	}
	if from > 0 && from >= d.BlockCount() {
		return image.Errorf(image.BadRange, "The disk has only %d blocks.", d.BlockCount())
	}
	b, err := d.ListHoles(r.ctx, from)
	if err != nil {
		return err
	}
	if b == nil {
		return r.respondNoContent(nil)
	}
	r.http.Response.Header.SetContentType(holesMediaType)
	r.http.Response.SetBodyRaw(b)
	return nil
}

// getBlocks returns blocks of the disk that a guest sees, each with its hash.
func getBlocks(r *request) error {
	d, err := r.openDiskForHost()
	if d == nil {
		return err
	}
	q := r.http.QueryArgs()
	list, err := parseBlockList(string(q.Peek("list")), d.BlockCount())
	if err != nil {
		return err
	}
	// fasthttp sends the body after the handler has returned, so the body has a context of its own.
	ctx, cancel := context.WithCancel(r.traceCtx)
	if string(q.Peek("boot")) == "true" {
		id, _ := r.pathParam("id") // openDiskForHost has checked it
		disks := r.server.cfg.Disks
		ctx = chunk.WithGuest(ctx, func(ctx context.Context) []int64 {
			order, _ := disks.ReadOrder(ctx, id) // without it, the cache reads from the beginning
			return d.FileOffsets(ctx, order)
		})
	}
	encoding := rawdisk.Plain
	switch {
	case string(q.Peek("prefer")) == "s2": // clients of the last release ask in this way
		encoding = rawdisk.S2
	case string(q.Peek("encoding")) == "zstd":
		encoding = rawdisk.Zstd
	}
	blocks := d.OpenBlocks(ctx, list, encoding)
	first, err := blocks.Next()
	r.http.Response.Header.SetContentType(blocksMediaType)
	pacer := clientconn.NewPacer(ctx, r.server.cfg.SendRate)
	if err == nil && (len(first) < len(list) || pacer.HasLimit() && len(list) > maxBlocksInTurn) {
		r.respondStream(&blockBody{blocks, first}, -1, pacer, cancel)
		return nil
	}
	// A guest waits for a few blocks. They arrive sooner without the cost of a stream.
	body := bytes.Join(first, nil)
	blocks.Close()
	cancel()
	if err != nil {
		return err
	}
	r.http.Response.SetBodyRaw(body)
	return r.server.cfg.SendRate.Wait(r.ctx, int64(len(body)))
}

// maxBlocksInTurn need only one turn of Config.SendRate, so that many downloads hardly delay a guest.
const maxBlocksInTurn = 4

// isReplaced reports whether an image had other data when its disk had this entity tag. The tag alone doesn't tell: it
// also changes when an image with a checksum gets a hash.
func isReplaced(m image.Image, etag string) bool {
	hash := strings.TrimSuffix(strings.Trim(etag, `"`), "-raw")
	isSame := func(known *string) bool { return known != nil && *known == hash }
	file := m.UploadedFile() // the qcow2 file that contained this disk
	_, uploaded := file.SplitHash()
	//mutate:replace TestDiskStaysTheSameAfterConversion isSame(&uploaded) => isSame(new(uploaded + "x"))
	return hash != "" && !isSame(m.HashValue) && !isSame(m.Checksum) && !isSame(&uploaded) && !isSame(&file.Checksum)
}

// parseBlockList parses a list such as 0-3,17 for a disk with count blocks.
func parseBlockList(s string, count int64) (list []uint32, err error) {
	if len(s) > maxBlockList {
		return nil, image.Errorf(image.Invalid, "The list of blocks is longer than %d bytes.", maxBlockList)
	}
	for part := range strings.SplitSeq(s, ",") {
		from, to, isRange := strings.Cut(part, "-")
		first, err := strconv.ParseUint(from, 10, 32)
		last := first
		if err == nil && isRange {
			last, err = strconv.ParseUint(to, 10, 32)
		}
		if err != nil || last < first {
			return nil, image.Errorf(image.Invalid, "The list of blocks must have a form like 0-3,17.")
		}
		if int64(last) >= count {
			return nil, image.Errorf(image.BadRange, "The disk has only %d blocks.", count)
		}
		if last-first >= uint64(maxBlocks-len(list)) {
			return nil, image.Errorf(image.Invalid, "A request may list at most %d blocks.", maxBlocks)
		}
		for n := first; n <= last; n++ {
			list = append(list, uint32(n))
		}
	}
	return list, nil
}

// blockBody is the response with blocks. It is chunked, because its length is unknown before their compression.
type blockBody struct {
	blocks *rawdisk.Blocks
	next   [][]byte
}

// WriteTo writes all HTTP chunks except the last one, which fasthttp adds if there is no error.
func (b *blockBody) WriteTo(to io.Writer) (sent int64, err error) {
	write := newBufferWriter(to)
	for {
		n := 0
		for _, block := range b.next {
			n += len(block)
		}
		chunked := slices.Concat([][]byte{fmt.Appendf(nil, "%x\r\n", n)}, b.next, [][]byte{[]byte("\r\n")})
		if err := write(chunked); err != nil {
			return sent, err
		}
		sent += int64(n)
		if b.next, err = b.blocks.Next(); errors.Is(err, io.EOF) {
			return sent, nil
		} else if err != nil {
			return sent, err
		}
	}
}

// newBufferWriter returns a function that sends buffers, if possible in one system call. Clients take a pause within a
// block for a slow link.
func newBufferWriter(to io.Writer) func(net.Buffers) error {
	if out, ok := to.(*clientconn.Writer); ok && out.CanWriteBuffers() {
		return func(all net.Buffers) error { _, err := out.WriteBuffers(all); return err }
	}
	w := bufio.NewWriterSize(to, 32<<10)
	return func(all net.Buffers) error {
		_, _ = all.WriteTo(w) // Flush returns the error
		return w.Flush()
	}
}

// Read is not used: fasthttp calls WriteTo.
func (b *blockBody) Read([]byte) (int, error) { return 0, errors.ErrUnsupported }

func (b *blockBody) Close() error { return b.blocks.Close() }

var _ chunk.Body = (*blockBody)(nil)
