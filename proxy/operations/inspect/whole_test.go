package inspect

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

// checkAsFile also returns the number of bytes that the check has read.
func checkAsFile(file []byte) (read int, err error) {
	err = CheckWhole(int64(len(file)), func(p []byte, off int64) error {
		read += copy(p, file[off:off+int64(len(p))])
		return nil
	})
	return read, err
}

// expectWhole checks a file in both ways. refusal is a part of the error, or "".
func expectWhole(t *testing.T, name string, file []byte, refusal string) {
	t.Helper()
	_, asFile := checkAsFile(file)
	var got bytes.Buffer
	got.Grow(len(file))
	stream := WholeReader(iotest.DataErrReader(bytes.NewReader(file)), unchanged)
	_, asStream := io.CopyBuffer(struct{ io.Writer }{&got}, stream, make([]byte, 500))
	for _, err := range []error{asFile, asStream} {
		partial, _ := errors.AsType[PartialError](err)
		if (err == nil) != (refusal == "") || !strings.Contains(string(partial), refusal) {
			t.Errorf("%s: %v as a file, %v as a stream, want %q", name, asFile, asStream, refusal)
			return
		}
	}
	if refusal == "" && !bytes.Equal(got.Bytes(), file) {
		t.Errorf("%s: the stream has other data", name)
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

func TestRepeatedTableIsReadOnce(t *testing.T) {
	file := madeTables(2 << 20)
	for n := range 64 {
		be.PutUint64(file[sector+n*8:], 2*sector)
	}
	if read, err := checkAsFile(file); err != nil || read != 3*sector {
		t.Errorf("%d bytes read, %v", read, err)
	}
}

func TestErrorOfSourceIsNoPartialFile(t *testing.T) {
	failure := errors.New("the disk has failed")
	asFile := CheckWhole(1<<20, func([]byte, int64) error { return failure })
	begin := bytes.NewReader(madeTables(1 << 20)[:600])
	_, asStream := io.ReadAll(WholeReader(io.MultiReader(begin, iotest.ErrReader(failure)), unchanged))
	if !errors.Is(asFile, failure) || !errors.Is(asStream, failure) {
		t.Errorf("%v as a file, %v as a stream", asFile, asStream)
	}
}

// FuzzWhole requires that a stream is refused only if the same file is.
func FuzzWhole(f *testing.F) {
	for _, file := range [][]byte{madeTables(1 << 20), vmdkHead(2048), madeVDI(1 << 20), vhdFooter(4, 1<<20)} {
		f.Add(file)
	}
	f.Fuzz(func(t *testing.T, file []byte) {
		read, asFile := checkAsFile(file)
		_, asStream := io.ReadAll(WholeReader(bytes.NewReader(file), unchanged))
		if asFile == nil && asStream != nil || read > 4*len(file) {
			t.Errorf("%v as a file, %v as a stream, %d of %d bytes read", asFile, asStream, read, len(file))
		}
	})
}

func unchanged(err error) error { return err }
