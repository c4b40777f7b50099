package inspect

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
)

// finishCheck also returns the number of reads.
func finishCheck(w *Tables, file []byte) (reads int, err error) {
	err = w.Check(int64(len(file)), func(p []byte, off int64) error {
		copy(p, file[off:off+int64(len(p))])
		reads++
		return nil
	})
	return reads, err
}

// writeTables returns Tables that have seen a file as a stream.
func writeTables(file []byte) *Tables {
	w := NewTables(context.Background())
	for part := range slices.Chunk(file, 500) {
		_, _ = w.Write(part)
	}
	return w
}

// checkBothWays returns the verdict, which must be the same for a file and for a stream.
func checkBothWays(t *testing.T, name string, file []byte) error {
	t.Helper()
	_, asFile := finishCheck(NewTables(t.Context()), file)
	if _, asStream := finishCheck(writeTables(file), file); (asFile == nil) != (asStream == nil) {
		t.Errorf("%s: %v as a file, %v as a stream", name, asFile, asStream)
	}
	return asFile
}

// expectWhole checks a file. refusal is a part of the error, or "".
func expectWhole(t *testing.T, name string, file []byte, refusal string) {
	t.Helper()
	err := checkBothWays(t, name, file)
	partial, _ := errors.AsType[PartialError](err)
	if (err == nil) != (refusal == "") || !strings.Contains(string(partial), refusal) {
		t.Errorf("%s: %v, want %q", name, err, refusal)
	}
}

func TestDifferencesToParentArePartial(t *testing.T) {
	vhdx := func(flags string) []byte {
		const region, at = 2 << 20, 64<<10 + 8
		b := put(madeVHDX(1<<30, 64<<10), region+32, vhdxParametersID)
		le.PutUint32(b[region+32+16:], at)
		return put(b, region+at+4, flags)
	}
	vdi := func(kind string) []byte { return put(put(madeVDI(1<<30), 0x46, "\x01"), 0x4c, kind) }
	expectWhole(t, "dynamic vhd", vhdFooter(3, 1<<30), "")
	expectWhole(t, "child vhd", vhdFooter(4, 1<<30), "Convert-VHD")
	expectWhole(t, "fixed vhdx", vhdx("\x01"), "")
	expectWhole(t, "child vhdx", vhdx("\x02"), "Convert-VHD")
	// Unlike qemu, Hyper-V writes the table of blocks behind the metadata.
	ofHyperV := put(put(vhdx("\x02"), vhdxRegions+16, vhdxBlocksID), 4<<20-1, "\x00")
	le.PutUint64(ofHyperV[vhdxRegions+16+16:], 3<<20)
	le.PutUint32(ofHyperV[vhdxRegions+16+24:], 1<<20)
	expectWhole(t, "child vhdx of Hyper-V", ofHyperV, "Convert-VHD")
	expectWhole(t, "fixed vdi", vdi("\x02"), "")
	expectWhole(t, "child vdi", vdi("\x04"), "VBoxManage clonemedium")
}

// madeTables returns a qcow2 with clusters of one sector: the header, two levels of tables, and two clusters.
func madeTables(diskSize uint64) []byte {
	b := put(madeQcow2(3, diskSize), 5*sector-1, "x")
	be.PutUint32(b[20:], 9)
	be.PutUint32(b[36:], 64)
	be.PutUint64(b[40:], sector)
	be.PutUint64(b[sector:], 2*sector)
	be.PutUint64(b[2*sector:], 3*sector)
	be.PutUint64(b[2*sector+8:], 4*sector)
	return b
}

func TestFileThatEndsBeforeItsDataIsPartial(t *testing.T) {
	file := madeTables(1 << 20)
	expectWhole(t, "whole", file, "")
	for size := sector; size < len(file); size += 73 {
		expectWhole(t, "cut", file[:size], "is cut off")
	}
	expectWhole(t, "file that ends with its disk", madeTables(sector + 100)[:4*sector+100], "")
	expectWhole(t, "last cluster reads as zeros", put(file, 2*sector+15, "\x01")[:4*sector], "")
}

// madeWide returns a qcow2 with clusters of one sector, whose first table comes last. The entries of this table name
// the tables in turn. The last entry has its own table, which names one cluster at this offset.
func madeWide(entries, tables int, cluster uint64) []byte {
	first := (tables + 2) * sector
	b := put(madeQcow2(3, uint64(entries)*64*sector), first+entries*8-1, "\x00")
	be.PutUint32(b[20:], 9)
	be.PutUint32(b[36:], uint32(entries))
	be.PutUint64(b[40:], uint64(first))
	for n := range entries {
		be.PutUint64(b[first+n*8:], uint64(2+n%tables)*sector)
	}
	be.PutUint64(b[len(b)-8:], sector)
	be.PutUint64(b[sector:], cluster)
	return b
}

func TestTableBeforeItsPointerIsChecked(t *testing.T) {
	expectWhole(t, "whole", madeWide(4, 3, 2*sector), "")
	expectWhole(t, "cut", madeWide(4, 3, 1<<20), "is cut off")
}

func TestTablesBeyondLimitOfMemoryAreChecked(t *testing.T) {
	const entries = maxWaiting + 100
	expectWhole(t, "whole", madeWide(entries, 1000, 2*sector), "")
	file := madeWide(entries, 1000, 1<<40)
	expectWhole(t, "cut", file, "is cut off")
	if w := writeTables(file); len(w.behind) > maxWaiting+1 {
		t.Errorf("%d tables are in memory", len(w.behind))
	}
}

func TestHostileTablesCauseLimitedWork(t *testing.T) {
	expectWhole(t, "repeated table", madeWide(2*maxRepeated/sector, 1, 2*sector), "too many tables")
}

func TestWorkOnTablesEndsWithContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	w, file := NewTables(ctx), madeWide(1000, 1, 2*sector)
	_, _ = w.Write(file[:sector])
	cancel()
	_, _ = w.Write(file[sector:])
	if _, err := finishCheck(w, file); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

// Each read can be a request to a service.
func TestNeighbouringTablesAreReadTogether(t *testing.T) {
	if reads, err := finishCheck(NewTables(t.Context()), madeWide(20_000, 20_000, 2*sector)); err != nil || reads > 20 {
		t.Errorf("%d reads, %v", reads, err)
	}
	file := madeTables(1 << 20)
	if reads, err := finishCheck(writeTables(file), file); err != nil || reads > 0 {
		t.Errorf("%d reads after a stream, %v", reads, err)
	}
}

func TestErrorOfSourceIsNoPartialFile(t *testing.T) {
	failure := errors.New("the disk has failed")
	if err := NewTables(t.Context()).Check(1<<20, func([]byte, int64) error { return failure }); !errors.Is(err, failure) {
		t.Error(err)
	}
}

func FuzzWhole(f *testing.F) {
	for _, file := range [][]byte{
		madeTables(1 << 20), madeWide(4, 3, 2*sector), vmdkHead(2048), madeStream(func([]byte) {}, footerMarker),
		madeVDI(1 << 20), vhdFooter(3, 1<<20),
	} {
		f.Add(file)
	}
	f.Fuzz(func(t *testing.T, file []byte) { _ = checkBothWays(t, "the file", file) })
}
