package hostdisk

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/proxy/formats/holes"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"
)

const (
	// pageSize is the number of bytes with a common checksum. Guests read whole pages, so a small
	// read needs only one checksum.
	pageSize      = 4 << 10
	pagesPerBlock = imageapi.BlockSize / pageSize
	sumSize       = 8
	recordSize    = pagesPerBlock * sumSize
	// pagesPerRead limits the data that is read before it is checked, so that it is still in the
	// cache of the processor.
	pagesPerRead = 64
)

// checksum returns the checksum of a page. It is never 0, because 0 marks a missing page.
func checksum(page []byte) uint64 { return max(1, xxh3.Hash(page)) }

var zeroBlock [imageapi.BlockSize]byte

// blockFile stores the blocks of a disk with their checksums.
type blockFile struct {
	data, sums *os.File
	size       int64
	holes      atomic.Pointer[holes.Map] // these blocks count as stored, and have no checksums; nil if unknown
}

// openBlockFile opens the files of a disk in a folder, and creates them if necessary.
func openBlockFile(folder string, size int64) (_ *blockFile, err error) {
	f := &blockFile{size: size}
	defer func() {
		if err != nil {
			f.close()
		}
	}()
	if f.data, err = openSized(filepath.Join(folder, "data"), size); err != nil {
		return nil, err
	}
	f.holes.Store(loadHoles(folder, f.blocks()))
	f.sums, err = openSized(filepath.Join(folder, "checksums"), int64(f.blocks())*recordSize)
	return f, err
}

func openSized(name string, size int64) (*os.File, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if err := f.Truncate(size); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func (f *blockFile) close() {
	for _, file := range []*os.File{f.data, f.sums} {
		if file != nil {
			_ = file.Close() // the data is not lost: nodes have it
		}
	}
}

func (f *blockFile) blocks() uint32 {
	return uint32((f.size + imageapi.BlockSize - 1) / imageapi.BlockSize)
}

func (f *blockFile) blockLength(block uint32) int {
	return int(min(imageapi.BlockSize, f.size-int64(block)*imageapi.BlockSize))
}

// readBuffer is the memory of a read.
type readBuffer struct {
	page [pageSize]byte
	sums [pagesPerRead * sumSize]byte
}

var readBuffers = sync.Pool{New: func() any { return new(readBuffer) }}

// readAt fills p with correct bytes. It returns a smaller number at the first page that is missing
// or damaged. The range must be inside the disk.
func (f *blockFile) readAt(p []byte, off int64) (n int) {
	b := readBuffers.Get().(*readBuffer)
	defer readBuffers.Put(b)
	for m := f.holes.Load(); n < len(p); {
		at := off + int64(n)
		end, isHole := m.Find(uint32(at / imageapi.BlockSize))
		part := p[n:][:min(int64(len(p)-n), int64(end)*imageapi.BlockSize-at)]
		if isHole {
			clear(part)
			n += len(part)
			continue
		}
		k := f.readPages(b, part, at)
		if k == 0 {
			break
		}
		n += k
	}
	return n
}

// readPages reads whole pages directly into p, or else a part of one page.
func (f *blockFile) readPages(b *readBuffer, p []byte, off int64) int {
	begin := int(off % pageSize)
	page := off - int64(begin)
	if length := int(min(pageSize, f.size-page)); begin > 0 || len(p) < length {
		if f.readWholePages(b, b.page[:length], page) == 0 {
			return 0
		}
		return copy(p, b.page[begin:length])
	}
	p = p[:min(len(p), pagesPerRead*pageSize)]
	if off+int64(len(p)) < f.size {
		p = p[:len(p)/pageSize*pageSize]
	}
	return f.readWholePages(b, p, off)
}

func (f *blockFile) readWholePages(b *readBuffer, p []byte, off int64) int {
	sums := b.sums[:(len(p)+pageSize-1)/pageSize*sumSize]
	if _, err := f.sums.ReadAt(sums, off/pageSize*sumSize); err != nil {
		return 0
	}
	for i := 0; i < len(sums); i += sumSize {
		if binary.LittleEndian.Uint64(sums[i:]) == 0 {
			sums, p = sums[:i], p[:i/sumSize*pageSize]
		}
	}
	if len(p) == 0 {
		return 0
	}
	if _, err := f.data.ReadAt(p, off); err != nil {
		return 0
	}
	for n := 0; n < len(p); n += pageSize {
		//mutate:false TestDamagedBlockIsFetchedAgain
		if checksum(p[n:min(n+pageSize, len(p))]) != binary.LittleEndian.Uint64(sums[n/pageSize*sumSize:]) {
			return n
		}
	}
	return len(p)
}

// listMissing returns the blocks of a range that are not stored. The range has at most 1,024
// blocks.
func (f *blockFile) listMissing(first, end uint32) (missing []uint32) {
	sums := make([]byte, int(end-first)*recordSize)
	_, err := f.sums.ReadAt(sums, int64(first)*recordSize)
	for b := first; b < end; b++ {
		if f.isHole(b) {
			continue
		}
		record := sums[int(b-first)*recordSize:][:recordSize]
		for i := 0; i < recordSize; i += sumSize {
			if err != nil || binary.LittleEndian.Uint64(record[i:]) == 0 {
				missing = append(missing, b)
				break
			}
		}
	}
	return missing
}

// isZero reports whether a block that is not empty has only zeros.
func isZero(data []byte) bool {
	return &data[0] == &zeroBlock[0] || bytes.Equal(data, zeroBlock[:len(data)])
}

// dropDamaged drops the damaged blocks of a range.
func (f *blockFile) dropDamaged(first, end uint32) error {
	missing, buf := f.listMissing(first, end), make([]byte, imageapi.BlockSize)
	for n := first; n < end; n++ {
		if f.isHole(n) || slices.Contains(missing, n) {
			continue
		}
		if b := buf[:f.blockLength(n)]; f.readAt(b, int64(n)*imageapi.BlockSize) < len(b) {
			if err := f.drop(n, n+1); err != nil {
				return err
			}
		}
	}
	return nil
}

// write stores a block. After an error, the block may count as missing.
func (f *blockFile) write(block uint32, data []byte) error {
	if f.isHole(block) { // it was requested before the holes were known
		return nil
	}
	off := int64(block) * imageapi.BlockSize
	if isZero(data) {
		// The file can have other data here, from a damaged or dropped block.
		err := clearRange(f.data, off, int64(len(data)))
		if errors.Is(err, unix.EOPNOTSUPP) {
			_, err = f.data.WriteAt(data, off)
		}
		if err != nil {
			return err
		}
	} else if _, err := f.data.WriteAt(data, off); err != nil {
		return err
	}
	record := zeroRecord()
	if &data[0] != &zeroBlock[0] || len(data) < imageapi.BlockSize {
		record = newRecord(data)
	}
	_, err := f.sums.WriteAt(record[:], int64(block)*recordSize)
	return err
}

// newRecord returns the checksums of a block.
func newRecord(data []byte) (record [recordSize]byte) {
	for i := range pagesPerBlock {
		page := data[min(i*pageSize, len(data)):min((i+1)*pageSize, len(data))]
		binary.LittleEndian.PutUint64(record[i*sumSize:], checksum(page))
	}
	return record
}

var zeroRecord = sync.OnceValue(func() [recordSize]byte { return newRecord(zeroBlock[:]) })

// drop deletes the blocks of a range.
func (f *blockFile) drop(first, end uint32) error {
	err := clearRange(f.sums, int64(first)*recordSize, int64(end-first)*recordSize)
	if err != nil {
		return err
	}
	return clearRange(f.data, int64(first)*imageapi.BlockSize, int64(end-first)*imageapi.BlockSize)
}

// sync makes the stored blocks durable.
func (f *blockFile) sync() error { return errors.Join(f.data.Sync(), f.sums.Sync()) }

// allocated returns the space that the files need, in bytes.
func (f *blockFile) allocated() (n int64) {
	for _, file := range []*os.File{f.data, f.sums} {
		if info, err := file.Stat(); err == nil {
			n += info.Sys().(*syscall.Stat_t).Blocks * 512
		}
	}
	return n
}

// clearRange replaces a range of a file with a hole.
func clearRange(f *os.File, off, n int64) error {
	c, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = c.Control(func(fd uintptr) {
		failed = unix.Fallocate(int(fd), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, n)
	})
	return errors.Join(err, failed)
}
