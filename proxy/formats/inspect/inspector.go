package inspect

import (
	"slices"
	"strings"
)

const (
	sector   = 512
	tailSize = 3 * sector // a streamOptimized VMDK ends with a footer marker, a footer and an end marker

	// maxMemory is the most bytes an Inspector captures, for VMDK (maxDescriptor) or VHDX (two tables of 64 KiB).
	maxMemory = 144 << 10
)

// Inspector is an io.Writer that detects the format of the written bytes.
type Inspector struct {
	total int64
	open  []*capture // those that still want bytes
	tail  tail

	head, volume *capture // always: the first sector, the volume descriptor of a CD

	descriptor *capture // VMDK
	regions    *capture // VHDX: region table, metadata table, size of the disk
	metadata   *capture
	diskSize   *capture
}

// truncatedHeader is the problem of a file that ends before its header does.
var truncatedHeader = []Problem{{"incomplete", "the file ends within its header"}}

// New returns an Inspector that has seen nothing.
func New() *Inspector {
	i := &Inspector{}
	i.head = i.captureRange(nil, 0, sector, func() { i.captureVMDK(); i.captureVHDX() }) // the first sector points to further headers
	i.volume = i.captureRange(nil, isoOffset, isoSize, nil)
	return i
}

// Write looks at the next bytes. It takes them all and never fails; it doesn't keep p.
func (i *Inspector) Write(p []byte) (int, error) {
	for k := 0; k < len(i.open); k++ { // grows under way
		if c := i.open[k]; c.addBytes(p, i.total) && c.onComplete != nil {
			c.onComplete()
		}
	}
	i.open = slices.DeleteFunc(i.open, (*capture).isComplete)
	i.tail.write(p)
	i.total += int64(len(p))
	return len(p), nil
}

// Finish returns the result for the bytes written so far.
func (i *Inspector) Finish() Result {
	var found []Result
	for _, probe := range []func() (Result, bool){
		i.detectQCOW2, i.detectQED, i.detectVMDK, i.detectVHD, i.detectVHDX, i.detectVDI, i.detectLUKS, i.detectISO, i.detectGPT,
	} {
		if r, ok := probe(); ok {
			found = append(found, r)
		}
	}
	return i.combineResults(found)
}

// combineResults combines the formats that match. A bootable CD has a partition table as well.
func (i *Inspector) combineResults(found []Result) Result {
	if len(found) == 2 && found[0].Format == "iso" && found[1].Format == "gpt" {
		found = found[:1]
	}
	switch len(found) {
	case 0:
		return Result{Format: "raw", VirtualSize: i.total}
	case 1:
		return found[0]
	}
	all := Result{VirtualSize: -1, Ambiguous: true}
	names := make([]string, len(found))
	for k, r := range found {
		names[k] = r.Format
		all.Problems = append(all.Problems, r.Problems...)
	}
	all.Format = strings.Join(names, "+")
	return all
}

// capture keeps one range of the stream.
type capture struct {
	off        int64
	size       int
	data       []byte
	onComplete func() // runs when the capture is whole; may be nil
}

// captureRange requests size bytes at off. It returns nil if the range begins before the end of the given earlier capture.
// Whether such bytes are still available would depend on the sizes of the writes.
func (i *Inspector) captureRange(after *capture, off int64, size int, then func()) *capture {
	if after != nil && off < after.off+int64(after.size) {
		return nil
	}
	c := &capture{off: off, size: size, onComplete: then}
	i.open = append(i.open, c)
	return c
}

func (c *capture) isComplete() bool { return c != nil && len(c.data) == c.size }

// bytes returns the captured bytes. They are fewer than size if the stream was short.
func (c *capture) bytes() []byte {
	if c == nil {
		return nil
	}
	return c.data
}

// addBytes copies the part of p in the range, and reports whether it is complete now. p begins at pos of the stream.
func (c *capture) addBytes(p []byte, pos int64) bool {
	from := c.off + int64(len(c.data)) - pos
	if from < int64(len(p)) {
		if c.data == nil {
			c.data = make([]byte, 0, c.size)
		}
		p = p[from:]
		c.data = append(c.data, p[:min(len(p), c.size-len(c.data))]...)
	}
	return c.isComplete()
}

// tail keeps the last bytes of the stream.
type tail struct {
	buf []byte // its last tailSize bytes count
}

func (t *tail) write(p []byte) {
	if len(p) >= tailSize {
		t.buf = append(t.buf[:0], p[len(p)-tailSize:]...)
		return
	}
	if len(t.buf)+len(p) > 4*tailSize {
		t.buf = append(t.buf[:0], t.buf[len(t.buf)-tailSize:]...)
	}
	t.buf = append(t.buf, p...)
}

// last returns the last n bytes, fewer where the stream was shorter; n is at most tailSize.
func (t *tail) last(n int) []byte { return t.buf[max(0, len(t.buf)-n):] }
