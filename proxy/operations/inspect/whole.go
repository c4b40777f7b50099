package inspect

import (
	"cmp"
	"io"
	"slices"
)

// These limits are enough for a VMDK of 4 TiB and a qcow2 of 64 TiB with the usual clusters. The rest is not checked.
const (
	maxTable  = 2 << 20 // bytes that are read of one table
	maxTables = 1 << 17
)

// PartialError says that a file holds only a part of its disk. The text has the remedy, and quotes nothing of the file.
type PartialError string

func (e PartialError) Error() string { return string(e) }

// CheckWhole returns a PartialError if a file needs a parent (VHD, VHDX, VDI), or ends before its data (these, qcow2,
// VMDK). qemu-img would fill the missing parts with zeros. read must fill its buffer; its errors return unchanged.
//
// The safety checks can't refuse these files, because they must accept what Glance accepts.
func CheckWhole(size int64, read func(p []byte, off int64) error) error {
	l := newLayout()
	var b []byte
	for len(l.tables) > 0 && l.check(size) == nil {
		t := l.tables[0]
		if t.off+t.size > size { // check judges the tables that a file must have
			l.tables = l.tables[1:]
			continue
		}
		b = slices.Grow(b[:0], int(t.size))[:t.size]
		if err := read(b, t.off); err != nil {
			return err
		}
		l.parseFirst(b)
	}
	return l.check(size)
}

// WholeReader is CheckWhole for a stream: the reader ends with the PartialError instead of io.EOF. It can't return to
// a table that lies before the place that points to it, so it may overlook a cut in a resized or preallocated qcow2.
// explain converts the PartialError into the error of the caller, and must return nil for nil.
func WholeReader(r io.Reader, explain func(error) error) io.Reader {
	return &wholeReader{from: r, explain: explain, layout: newLayout()}
}

type wholeReader struct {
	*layout
	from    io.Reader
	explain func(error) error
	total   int64
	table   []byte // the begin of the first table
	end     error
}

func (w *wholeReader) Read(p []byte) (int, error) {
	if w.end != nil {
		return 0, w.end
	}
	n, err := w.from.Read(p)
	w.collect(p[:n])
	w.total += int64(n)
	if err == io.EOF || w.parent != nil { // an error that wraps io.EOF is no end
		w.end = w.explain(w.check(w.total))
	}
	if w.end != nil {
		return 0, w.end
	}
	return n, err
}

// collect parses the tables that end in p, which begins at w.total.
func (w *wholeReader) collect(p []byte) {
	for len(w.tables) > 0 {
		t := w.tables[0]
		from := t.off + int64(len(w.table)) - w.total
		if from < 0 {
			w.tables = w.tables[1:]
			continue
		}
		if from >= int64(len(p)) {
			return
		}
		missing := t.size - int64(len(w.table))
		w.table = append(w.table, p[from:min(int64(len(p)), from+missing)]...)
		if int64(len(w.table)) < t.size {
			return
		}
		w.parseFirst(w.table)
		w.table = w.table[:0]
	}
}

// layout is what the tables of a file have shown so far.
type layout struct {
	format string
	tables []tableRange // not read yet, sorted by offset
	added  []tableRange // by the table that is being parsed
	end    int64        // the smallest size of the whole file
	parent error
}

// tableRange is a range of the file that points to other ranges.
type tableRange struct {
	off, size int64
	index     int64 // of the entry that points to this table
	parse     func(b []byte, index int64)
}

func newLayout() *layout {
	l := &layout{}
	l.tables = []tableRange{{size: sector, parse: func(h []byte, _ int64) { l.parseHeader(h) }}}
	return l
}

// need notes a range that the file must have.
func (l *layout) need(off, size int64) { l.end = max(l.end, off+size) }

// add notes a table that the file must have.
func (l *layout) add(t tableRange) {
	l.need(t.off, t.size)
	if t.size > 0 && len(l.added) < maxTables {
		t.size = min(t.size, maxTable)
		l.added = append(l.added, t)
	}
}

// parseFirst replaces the first table by those to which it points. Tables that overlap are left out, so that a hostile
// file can't cause more work than its size.
func (l *layout) parseFirst(b []byte) {
	first := l.tables[0]
	l.tables = l.tables[1:]
	first.parse(b, first.index)
	if len(l.added) == 0 {
		return
	}
	all := append(l.added, l.tables...)
	slices.SortFunc(all, func(a, b tableRange) int { return cmp.Compare(a.off, b.off) })
	l.tables, l.added = nil, nil
	var end int64
	for _, t := range all {
		if t.off >= end {
			l.tables, end = append(l.tables, t), t.off+t.size
		}
	}
}

func (l *layout) check(size int64) error {
	//mutate:false TestFileThatEndsBeforeItsDataIsPartial
	if l.parent == nil && size < l.end {
		return PartialError("The " + l.format + " file is cut off: it ends before the data of its disk. " +
			"Download or copy the file again")
	}
	return l.parent
}
