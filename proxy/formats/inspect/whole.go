package inspect

import (
	"container/heap"
	"context"
	"slices"
)

const (
	// maxWaiting limits the tables in memory. The rest of a table that names more is read in a later pass.
	maxWaiting = 1 << 17
	// maxTables limits these passes. It is more than qemu allows in a qcow2 file, and enough for a VMDK of 160 TiB.
	maxTables = 5 << 20
	// maxRepeated limits the work for tables that share their bytes, beyond twice the size of the file.
	maxRepeated = 64 << 20

	// The reads of Tables.Check grow between these sizes while the tables follow each other.
	minRead, maxRead = 64 << 10, 1 << 20
)

// PartialError says that a file holds only a part of its disk. The text has the remedy, and quotes nothing of the file.
type PartialError string

func (e PartialError) Error() string { return string(e) }

// MayBePartial reports whether the data of an image with these formats can show that it is only a part of a disk.
func MayBePartial(diskFormat, containerFormat string) bool {
	return containerFormat == "bare" && slices.Contains([]string{"qcow2", "vmdk", "vhd", "vhdx", "vdi"}, diskFormat)
}

// Tables follows the tables of a file, to find out whether the file needs a parent (VHD, VHDX, VDI), or ends before its
// data (these, qcow2, VMDK). qemu-img would fill the missing parts with zeros.
//
// The safety checks can't refuse these files, because they must accept what Glance accepts.
type Tables struct {
	ctx    context.Context
	format string
	ahead  tableHeap     // this pass over the file can still read them
	behind []*tableRange // for the next pass
	last   func()        // runs once when no table is left; may be nil
	end    int64         // the smallest size of the whole file
	fault  error         // that does not depend on the size

	size   int64 // of the file, as far as it is known
	count  int   // of all tables
	parsed int64 // bytes
}

// tableRange is a range of the file whose entries point to other ranges. A header is a table with one entry.
type tableRange struct {
	off     int64 // of the next byte; a negative offset counts from the end of the file
	width   int64 // of an entry
	entries int64 // that are left
	index   int64 // of the next entry. The tables of one level count their entries together
	parse   func(entry []byte, index int64)
	begin   []byte // of the next entry
}

// NewTables returns Tables that have seen nothing. One small part of a file can hold tables for minutes of work.
// That work ends with ctx, whose error is then the verdict.
func NewTables(ctx context.Context) *Tables {
	w := &Tables{ctx: ctx}
	w.ahead = tableHeap{{width: sector, entries: 1, parse: func(h []byte, _ int64) { w.parseHeader(h) }}}
	return w
}

// Write looks at the next bytes of the file, so that Check need not read them. It never fails, and doesn't keep p.
func (w *Tables) Write(p []byte) (int, error) {
	w.size += int64(len(p))
	w.feed(p, w.size-int64(len(p)))
	return len(p), nil
}

// Verdict returns a PartialError if the tables so far refuse a file of this size. Only Check can accept a file: a
// table can lie before the place that points to it, as in a resized qcow2.
func (w *Tables) Verdict(size int64) error {
	//mutate:false TestFileThatEndsBeforeItsDataIsPartial
	if w.fault == nil && size < w.end {
		return w.cutOff()
	}
	return w.fault
}

// Check reads the tables that Write has not seen, and returns the final Verdict. read must fill its buffer; its errors
// return unchanged. After Write has got a usual file, Check reads nothing.
func (w *Tables) Check(size int64, read func(p []byte, off int64) error) error {
	w.size = size
	var b []byte
	for next := int64(0); w.Verdict(size) == nil && len(w.ahead)+len(w.behind) > 0; {
		if len(w.ahead) == 0 {
			w.beginPass()
		}
		off, n := w.ahead[0].off, int64(minRead)
		if off >= size { // the file is too short for any header
			break
		}
		if off == next {
			n = min(max(n, 2*int64(len(b))), maxRead)
		}
		n = min(n, size-off)
		b, next = slices.Grow(b[:0], int(n))[:n], off+n
		if err := read(b, off); err != nil {
			return err
		}
		w.feed(b, off)
	}
	return w.Verdict(size)
}

func (w *Tables) beginPass() {
	for _, t := range w.behind {
		if t.off < 0 {
			t.off += w.size
		}
		heap.Push(&w.ahead, t)
	}
	w.behind = nil
}

// feed gives p, which begins at pos of the file, to the tables that need it.
func (w *Tables) feed(p []byte, pos int64) {
	for w.fault == nil && len(w.ahead) > 0 && w.ahead[0].off < pos+int64(len(p)) {
		if w.fault = w.ctx.Err(); w.fault != nil {
			return
		}
		t := heap.Pop(&w.ahead).(*tableRange)
		from := t.off
		if from < pos {
			w.behind = append(w.behind, t)
			continue
		}
		w.parseEntries(t, p[from-pos:])
		w.parsed += t.off - from
		//mutate:false TestHostileTablesCauseLimitedWork
		if w.count > maxTables || w.parsed > 2*w.size+maxRepeated {
			w.fault = PartialError("The " + w.format + " file is damaged: it has too many tables. " +
				`Check it with "qemu-img check"`)
		}
		if last := w.last; last != nil && len(w.ahead)+len(w.behind) == 0 {
			w.last = nil
			last()
		}
	}
}

// parseEntries parses the entries at the begin of p, and queues the rest of the table.
func (w *Tables) parseEntries(t *tableRange, p []byte) {
	for t.entries > 0 {
		n := min(int64(len(p)), t.width-int64(len(t.begin)))
		entry := p[:n]
		p, t.off = p[n:], t.off+n
		if n < t.width {
			t.begin = append(t.begin, entry...)
			entry = t.begin
		}
		if int64(len(entry)) < t.width {
			heap.Push(&w.ahead, t)
			return
		}
		before := w.count
		t.parse(entry, t.index)
		t.begin, t.index, t.entries = nil, t.index+1, t.entries-1
		if w.count > before && t.entries > 0 && len(w.ahead)+len(w.behind) >= maxWaiting {
			w.behind = append(w.behind, t)
			return
		}
	}
}

// need notes a range that the file must have.
func (w *Tables) need(off, size int64) { w.end = max(w.end, off+size) }

// add notes a table that the file must have.
func (w *Tables) add(t tableRange) {
	if t.entries > 0 {
		w.need(t.off, t.entries*t.width)
		w.count++
		heap.Push(&w.ahead, &t)
	}
}

// addHeader is add for a table with one entry.
func (w *Tables) addHeader(off, size int64, parse func([]byte)) {
	w.add(tableRange{off: off, width: size, entries: 1, parse: func(b []byte, _ int64) { parse(b) }})
}

func (w *Tables) cutOff() error {
	return PartialError("The " + w.format + " file is cut off: it ends before the data of its disk. " +
		"Download or copy the file again")
}

// tableHeap implements heap.Interface. The table with the lowest offset comes first.
type tableHeap []*tableRange

func (h *tableHeap) Len() int           { return len(*h) }
func (h *tableHeap) Less(i, j int) bool { return (*h)[i].off < (*h)[j].off }
func (h *tableHeap) Swap(i, j int)      { (*h)[i], (*h)[j] = (*h)[j], (*h)[i] }
func (h *tableHeap) Push(t any)         { *h = append(*h, t.(*tableRange)) }

func (h *tableHeap) Pop() any {
	t := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return t
}
