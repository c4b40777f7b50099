package rawdisk

import (
	"bytes"
	"compress/flate"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/registry/image"

	"github.com/klauspost/compress/zstd"
)

// Layout of the crafted files. The clusters have 512 bytes, so that a second-level table has 64 entries.
const (
	craftedL1   = 1 * 512
	craftedL2   = 2 * 512
	craftedData = 3 * 512
)

// craftFile returns a small qcow2 file with the text "data" in its first cluster, after a change.
func craftFile(change func(b []byte)) []byte {
	b := make([]byte, 4*512)
	copy(b, "QFI\xfb")
	u32, u64 := binary.BigEndian.PutUint32, binary.BigEndian.PutUint64
	u32(b[4:], 3)
	u32(b[20:], 9)
	u64(b[24:], 64*512)
	u32(b[36:], 1)
	u64(b[40:], craftedL1)
	u32(b[100:], 112)
	u64(b[craftedL1:], craftedL2|1<<63)
	u64(b[craftedL2:], craftedData|1<<63)
	copy(b[craftedData:], "data")
	if change != nil {
		change(b)
	}
	return b
}

// craftBomb returns a file with clusters of 2 MiB. All clusters of its disk of 512 GiB are the same compressed data.
func craftBomb(packed []byte, isZstd bool) []byte {
	const size = 2 << 20
	b := craftFile(func(b []byte) {
		binary.BigEndian.PutUint32(b[20:], 21)
		binary.BigEndian.PutUint64(b[24:], size/8*size)
		binary.BigEndian.PutUint64(b[40:], size)
		if isZstd {
			b[79], b[104] = featureZstd, 1
		}
	})
	b = slices.Concat(b[:512], make([]byte, 3*size-512), packed)
	binary.BigEndian.PutUint64(b[size:], 2*size)
	sectors := uint64(len(packed)+511) / 512
	for at := 2 * size; at < 3*size; at += 8 {
		binary.BigEndian.PutUint64(b[at:], 1<<62|sectors<<49|3*size)
	}
	return b
}

// hugeDisk returns a file of some bytes with a disk of 1 EiB.
func hugeDisk() []byte {
	return craftFile(func(b []byte) {
		binary.BigEndian.PutUint32(b[20:], 21)
		binary.BigEndian.PutUint64(b[24:], 1<<60)
		binary.BigEndian.PutUint32(b[36:], 1<<21)
		binary.BigEndian.PutUint64(b[40:], 2<<20)
	})
}

func deflate(b []byte) []byte {
	var out bytes.Buffer
	w, _ := flate.NewWriter(&out, 9) // the level is valid
	_, _ = w.Write(b)
	_ = w.Close()
	return out.Bytes()
}

func packZstd(b []byte, options ...zstd.EOption) []byte {
	w, err := zstd.NewWriter(nil, options...)
	if err != nil {
		panic(err)
	}
	return w.EncodeAll(b, nil)
}

// hostileFiles returns files with the begin of their error. "" means that the disk can be read.
func hostileFiles() map[string]struct {
	file []byte
	text string
} {
	const damagedText, refusedText = "The qcow2 image is damaged", "The qcow2 image can't be read"
	u32 := func(off int, v uint32) func([]byte) { return func(b []byte) { binary.BigEndian.PutUint32(b[off:], v) } }
	u64 := func(off int, v uint64) func([]byte) { return func(b []byte) { binary.BigEndian.PutUint64(b[off:], v) } }
	type file = struct {
		file []byte
		text string
	}
	return map[string]file{
		"correct":                             {craftFile(nil), ""},
		"cut in its header":                   {craftFile(nil)[:60], damagedText},
		"cut in its features":                 {craftFile(nil)[:90], damagedText},
		"unknown version":                     {craftFile(u32(4, 4)), refusedText},
		"backing file":                        {craftFile(u64(8, 300)), refusedText + " as a raw disk: it has a backing file"},
		"encrypted":                           {craftFile(u32(32, 2)), refusedText + " as a raw disk: it is encrypted"},
		"external data file":                  {craftFile(u64(72, featureDataFile)), refusedText + " as a raw disk: it has an external data file"},
		"unknown feature":                     {craftFile(u64(72, 1<<63)), refusedText},
		"unknown compression":                 {craftFile(func(b []byte) { b[79], b[104] = featureZstd, 2 }), refusedText},
		"clusters of 256 bytes":               {craftFile(u32(20, 8)), damagedText},
		"clusters of 4 MiB":                   {craftFile(u32(20, 22)), damagedText},
		"clusters of 2^64 bytes":              {craftFile(u32(20, 64)), damagedText},
		"small subclusters":                   {craftFile(u64(72, featureExtendedL2)), damagedText},
		"negative size":                       {craftFile(u64(24, 1<<63)), damagedText},
		"disk larger than 16 TiB":             {hugeDisk(), "The disk in the image is larger"},
		"disk larger than its table":          {craftFile(u64(24, 65*512)), damagedText},
		"huge first table":                    {craftFile(func(b []byte) { u32(36, 1<<32-1)(b); u64(24, 1<<62)(b) }), damagedText},
		"first table is not aligned":          {craftFile(u64(40, craftedL1+8)), damagedText},
		"first table outside the file":        {craftFile(u64(40, 1<<40)), damagedText},
		"first table at the end of all files": {craftFile(func(b []byte) { u64(24, 65*64*512)(b); u32(36, 65)(b); u64(40, 1<<63-512)(b) }), damagedText},
		"second table outside the file":       {craftFile(u64(craftedL1, 1<<40)), damagedText},
		"second table is the first one":       {craftFile(u64(craftedL1, craftedL1)), ""},
		"second table is the header":          {craftFile(func(b []byte) { u64(craftedL1, 512)(b); copy(b[512+8:], b[:64]) }), damagedText},
		"cluster outside the file":            {craftFile(u64(craftedL2, 4*512)), damagedText},
		"cluster is its own table":            {craftFile(u64(craftedL2, craftedL2)), ""},
		"zero cluster in version 2":           {craftFile(func(b []byte) { u32(4, 2)(b); b[craftedL2+7] = 1 }), damagedText},
		"compressed cluster outside the file": {craftFile(u64(craftedL2, 1<<62|4*512)), damagedText},
		"compressed cluster is the header":    {craftFile(u64(craftedL2, 1<<62|1)), damagedText},
		"compressed cluster is too short": {craftFile(func(b []byte) {
			u64(craftedL2, 1<<62|craftedData)(b)
			copy(b[craftedData:], deflate(make([]byte, 511)))
		}), damagedText},
		"deflate bomb":            {craftBomb(deflate(make([]byte, 16<<20)), false), ""},
		"zstd bomb":               {craftBomb(packZstd(make([]byte, 16<<20)), true), ""},
		"zstd with a huge window": {craftBomb([]byte("\x28\xb5\x2f\xfd\x00\xf8\x03\x00\x00\x00\x00\x00"), true), damagedText},
	}
}

// readSome reads the end and the begin of a disk.
func readSome(t testing.TB, f File) error {
	t.Helper()
	d, err := newTestCache(t).Open(t.Context(), "qcow2", f)
	if err != nil || d.Size == 0 {
		return err
	}
	last := uint32(min(d.BlockCount(), 1<<32) - 1)
	for _, list := range [][]uint32{{last}, {0, min(1, last), min(2, last)}} {
		if _, err := d.encodeBlocks(t.Context(), list, Zstd); err != nil {
			return err
		}
	}
	p := make([]byte, min(d.Size, 100_000))
	if err := d.ReadAt(t.Context(), p, 0); err != nil {
		return err
	}
	return d.ReadAt(t.Context(), p, d.Size-int64(len(p)))
}

// A hostile file costs little memory, also if it claims huge sizes.
func TestHostileFilesGetErrors(t *testing.T) {
	for name, c := range hostileFiles() {
		f := memoryFile(name, c.file)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		err := readSome(t, f)
		runtime.ReadMemStats(&after)
		if c.text == "" && err != nil || c.text != "" && (image.KindOf(err) != image.Unsupported || !strings.HasPrefix(err.Error(), c.text)) {
			t.Errorf("%s: %v", name, err)
		}
		if n := after.TotalAlloc - before.TotalAlloc; n > 32<<20 {
			t.Errorf("%s: %d MiB of memory", name, n>>20)
		}
	}
}

// FuzzDisk changes 16 bytes at two places of a file. Each read must end with data or with an error for the user.
func FuzzDisk(f *testing.F) {
	for name, c := range hostileFiles() {
		if !strings.Contains(name, "bomb") && !strings.Contains(name, "window") {
			f.Add(c.file, uint16(0), []byte{}, uint16(0), []byte{})
		}
	}
	f.Add(craftFile(nil), uint16(72), []byte("\x00\x00\x00\x00\x00\x00\x00\x10"), uint16(20), []byte("\x00\x00\x00\x0e"))
	f.Fuzz(func(t *testing.T, b []byte, at1 uint16, change1 []byte, at2 uint16, change2 []byte) {
		if len(b) > 1<<16 {
			return
		}
		b = bytes.Clone(b)
		copy(b[min(int(at1), len(b)):], change1)
		copy(b[min(int(at2), len(b)):], change2)
		err := readSome(t, memoryFile("x", b))
		if k := image.KindOf(err); err != nil && k != image.Unsupported {
			t.Errorf("%v", err)
		}
	})
}

// A bit that flips in the memory of the cache does not reach a host.
func TestDamagedEntriesAreLoadedAgain(t *testing.T) {
	disk := makeDisk(5 * BlockSize)
	file := craftBomb(deflate(append(disk, make([]byte, 2<<20-len(disk))...)), false)
	c := newTestCache(t)
	d, err := c.Open(t.Context(), "qcow2", memoryFile("x", file))
	testkit.Must(t, err)
	list := []uint32{0, 1, 2, 3}
	read := func() [][]byte {
		t.Helper()
		blocks, err := d.encodeBlocks(t.Context(), list, Plain)
		testkit.Must(t, err)
		for i, b := range blocks {
			if !bytes.Equal(b, encodeBlock(disk[i*BlockSize:(i+1)*BlockSize], Plain)) {
				t.Fatalf("block %d is wrong", i)
			}
		}
		return blocks
	}
	read()
	for _, kind := range []entryKind{tablePage, decodedCluster, plainBlock} {
		flipped := 0
		for k, e := range c.entries.All() {
			if k.kind == kind {
				e.data[len(e.data)/2] ^= 1
				flipped++
			} else if k.kind > kind {
				c.entries.Delete(k) // so that the next read needs the entries of this kind
			}
		}
		if flipped == 0 {
			t.Errorf("no entry of kind %d", kind)
		}
		read()
	}
}

// If the first of several readers gives up, another one loads the entry.
func TestReadersShareOneLoad(t *testing.T) {
	c, k := newTestCache(t), entryKey{chunk.Key("x"), tablePage, 1}
	started, end := make(chan struct{}), make(chan struct{})
	failed := make(chan error)
	go func() {
		_, err := c.load(t.Context(), k, func() ([]byte, error) { close(started); <-end; return nil, errors.New("gone") })
		failed <- err
	}()
	<-started
	loads, results := make(chan struct{}, 10), make(chan string)
	for range 10 {
		go func() {
			b, _ := c.load(t.Context(), k, func() ([]byte, error) { loads <- struct{}{}; return bytes.Repeat([]byte("x"), 100), nil })
			results <- string(b)
		}()
	}
	close(end)
	if err := <-failed; err == nil {
		t.Error("no error")
	}
	for range 10 {
		if got := <-results; len(got) != 100 {
			t.Errorf("%q", got)
		}
	}
	if len(loads) != 1 {
		t.Errorf("%d loads", len(loads))
	}
}

// A store that does not answer delays only its own images.
func TestWaitingReadsLeaveMemoryForOthers(t *testing.T) {
	c := newTestCache(t)
	file := craftBomb(deflate(makeDisk(2<<20)), false)
	ctx, cancel := context.WithCancel(t.Context())
	var waiting sync.WaitGroup
	defer waiting.Wait()
	defer cancel()
	began := make(chan struct{}, 100)
	for i := range 100 {
		f := memoryFile(fmt.Sprint(i), file)
		d, err := c.Open(t.Context(), "qcow2", f)
		testkit.Must(t, err)
		_, err = d.findExtents(t.Context(), 0, 1) // the tables are known
		testkit.Must(t, err)
		d.file.Open = func(ctx context.Context, _, _ int64) (chunk.Body, error) {
			began <- struct{}{}
			<-ctx.Done()
			return nil, ctx.Err()
		}
		waiting.Go(func() { _, _ = d.encodeBlocks(ctx, []uint32{0}, Plain) })
	}
	for range 100 {
		<-began
	}
	d, err := c.Open(t.Context(), "qcow2", memoryFile("other", file))
	testkit.Must(t, err)
	_, err = d.encodeBlocks(t.Context(), []uint32{0}, Plain)
	testkit.Must(t, err)
}

// Many searches for disks at the same time need no more memory than other reads.
func TestFormatCheckWaitsForMemory(t *testing.T) {
	c := newTestCache(t)
	d, err := c.Open(t.Context(), "qcow2", memoryFile("x", craftBomb(deflate(make([]byte, 2<<20)), false)))
	testkit.Must(t, err)
	testkit.Must(t, c.work.Acquire(t.Context(), workSize))
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if _, err := d.LooksRaw(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("without memory: %v", err)
	}
	c.work.Release(workSize)
	if isRaw, err := d.LooksRaw(t.Context()); !isRaw || err != nil {
		t.Errorf("%v, %v", isRaw, err)
	}
}
