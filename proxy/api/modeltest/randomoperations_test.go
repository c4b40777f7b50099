package modeltest

import (
	"context"
	"flag"
	"os"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry/base/vfs/faultfs"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/sqltest"

	"pgregory.net/rapid"
)

// setChecks sets the number of random runs.
func setChecks(t *testing.T, short, long string) {
	t.Helper()
	n := short
	if os.Getenv("GLIMPSE_LONG") != "" {
		n = long
	}
	f := flag.Lookup("rapid.checks")
	if f.Value.String() != f.DefValue {
		return // set on the command line
	}
	testkit.Must(t, f.Value.Set(n))
	t.Cleanup(func() { testkit.Must(t, f.Value.Set(f.DefValue)) })
}

// eventCounter counts events over all random runs.
type eventCounter struct {
	mu     sync.Mutex
	counts map[string]int
}

func (c *eventCounter) add(what string, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.counts == nil {
		c.counts = map[string]int{}
	}
	c.counts[what] += n
}

// checkOccurred fails if an event never happened, because the test would then prove nothing
// about it.
func (c *eventCounter) checkOccurred(t *testing.T, what ...string) {
	t.Helper()
	t.Logf("%v", c.counts)
	for _, k := range what {
		if c.counts[k] == 0 {
			t.Errorf("never: %s", k)
		}
	}
}

func drawOptions(t *rapid.T) options {
	return options{
		File: rapid.Bool().Draw(t, "file"), Chunk: rapid.SampledFrom([]int64{4 << 10, 128 << 10}).Draw(t, "chunk"),
		Slabs: rapid.IntRange(4, 16).Draw(t, "slabs"), Disk: rapid.SampledFrom([]int64{0, 192 << 10, 64 << 20}).Draw(t, "disk"),
		DiskIsSmall: rapid.Bool().Draw(t, "disk is small"), MemoryOnly: rapid.IntRange(0, 4).Draw(t, "memory only") == 1,
		Once: rapid.Bool().Draw(t, "once"), Share: rapid.SampledFrom([]string{"verified", "project", "off"}).Draw(t, "share"),
		ReadAhead: rapid.IntRange(0, 8).Draw(t, "read_ahead"), Streams: rapid.IntRange(1, 4).Draw(t, "fill_streams"),
		Staleness: rapid.SampledFrom([]time.Duration{0, time.Hour}).Draw(t, "staleness"),
	}
}

// actions are the random operations on a system.
type actions struct {
	*system
	count *eventCounter
}

func (a actions) drawContent(t *rapid.T) []byte {
	c := a.options.Chunk
	size := rapid.SampledFrom([]int64{0, 1, c - 1, c, c + 1, 2 * c, 3*c + 17, 7*c - 1, 12 * c}).Draw(t, "size")
	zeros := rapid.SampledFrom([]uint64{0, 0, 1, 0b110, 0b1010100, ^uint64(0)}).Draw(t, "zeros")
	return randomContent(uint8(rapid.IntRange(0, 2).Draw(t, "content")), size, c, zeros)
}

// pickImage returns a random image that fits, or skips the operation if there is none.
func (a actions) pickImage(t *rapid.T, fits func(*imageModel) bool) *imageModel {
	list := slices.DeleteFunc(slices.Clone(a.images), func(e *imageModel) bool { return !fits(e) })
	if len(list) == 0 {
		t.Skip("no image fits")
	}
	return list[rapid.IntRange(0, len(list)-1).Draw(t, "image")]
}

func (a actions) drawRange(t *rapid.T, e *imageModel) (off, n int64) {
	size := int64(len(e.data))
	border := rapid.Custom(func(t *rapid.T) int64 {
		b := rapid.Int64Range(0, size/a.options.Chunk).Draw(t, "border") * a.options.Chunk
		return min(max(0, b+rapid.Int64Range(-1, 1).Draw(t, "beside")), size)
	})
	from, to := rapid.OneOf(border, rapid.Just(int64(0))).Draw(t, "from"), rapid.OneOf(border, rapid.Just(size)).Draw(t, "to")
	return min(from, to), max(from, to) - min(from, to)
}

func isReadable(e *imageModel) bool { return e.isReadable() }
func anyImage(*imageModel) bool     { return true }

func (a actions) Upload(t *rapid.T) {
	e := a.pickQueuedImage(t)
	data := a.drawContent(t)
	b := uploadBody{data: data, declaredSize: int64(len(data))}
	if rapid.Bool().Draw(t, "size unknown") {
		b.declaredSize = -1
	}
	if a.upload(e, b) {
		a.count.add("uploads", 1)
	}
}

func (a actions) pickQueuedImage(t *rapid.T) *imageModel {
	if e := a.createImage(); e != nil && rapid.Bool().Draw(t, "a new image") {
		return e
	}
	return a.pickImage(t, func(e *imageModel) bool { return e.status == image.Queued })
}

func (a actions) BrokenUpload(t *rapid.T) {
	e := a.pickQueuedImage(t)
	data := a.drawContent(t)
	b := uploadBody{data: data, declaredSize: -1}
	switch rapid.SampledFrom([]string{"breaks", "too short", "too long", "cancelled", "deleted"}).Draw(t, "how") {
	case "breaks":
		b.endsWithError = true
	case "too short":
		b.declaredSize = int64(len(data)) + 1
	case "too long":
		b.declaredSize = max(0, int64(len(data))-1)
		if len(data) == 0 {
			b.endsWithError = true
		}
	case "cancelled":
		b.actionOffset = rapid.Int64Range(0, int64(len(data))).Draw(t, "after")
		b.action = func(cancel context.CancelFunc) { cancel() }
	case "deleted":
		b.actionOffset = rapid.Int64Range(0, int64(len(data))).Draw(t, "after")
		b.action = func(context.CancelFunc) { a.deleteImage(e) }
	}
	if !a.upload(e, b) {
		a.count.add("broken uploads", 1)
	}
}

func (a actions) Read(t *rapid.T) {
	e := a.pickImage(t, anyImage)
	off, n := int64(0), int64(1)
	if e.isReadable() {
		off, n = a.drawRange(t, e)
	}
	leave := int64(-1)
	if rapid.IntRange(0, 5).Draw(t, "leaves early") == 1 {
		leave = rapid.Int64Range(0, n).Draw(t, "after")
	}
	a.checkRead(e, off, n, rapid.SampledFrom([]int{0, 0, 100, 5000, 70_000}).Draw(t, "step"), leave)
	a.count.add("reads", 1)
}

// ReadConcurrently lets several clients read at the same time.
func (a actions) ReadConcurrently(t *rapid.T) {
	type client struct {
		e      *imageModel
		off, n int64
	}
	clients := make([]client, rapid.IntRange(2, 5).Draw(t, "clients"))
	for i := range clients {
		clients[i].e = a.pickImage(t, isReadable)
		clients[i].off, clients[i].n = a.drawRange(t, clients[i].e)
	}
	var wg sync.WaitGroup
	var p panicCollector
	for _, c := range clients {
		wg.Go(func() {
			defer p.catch()
			a.checkRead(c.e, c.off, c.n, 0, -1)
		})
	}
	wg.Wait()
	p.rethrow()
	a.count.add("concurrent reads", 1)
}

// panicCollector passes a panic of a goroutine to the test's goroutine. rapid reports a
// failure by a panic.
type panicCollector struct {
	mu    sync.Mutex
	value any
}

func (p *panicCollector) catch() {
	if r := recover(); r != nil {
		p.mu.Lock()
		p.value = r
		p.mu.Unlock()
	}
}

func (p *panicCollector) rethrow() {
	if p.value != nil {
		panic(p.value)
	}
}

// ReadAll reads all images, so that the cache must evict data.
func (a actions) ReadAll(t *rapid.T) {
	a.pickImage(t, isReadable)
	for _, e := range a.images {
		if e.isReadable() {
			a.checkRead(e, 0, int64(len(e.data)), 0, -1)
		}
	}
	a.count.add("reads of all images", 1)
}

func (a actions) Delete(t *rapid.T) {
	a.deleteImage(a.pickImage(t, func(e *imageModel) bool { return e.status != image.Deleted }))
	a.count.add("deletes", 1)
}

func (a actions) Toggle(t *rapid.T) {
	a.toggleStatus(a.pickImage(t, isReadable))
	a.count.add("status changes", 1)
}

func (a actions) AddGlanceImage(t *rapid.T) {
	a.addGlanceImage(a.drawContent(t), rapid.Bool().Draw(t, "md5"), rapid.Bool().Draw(t, "sha512"))
	a.count.add("images from Glance", 1)
}

func (a actions) Restart(t *rapid.T) {
	crash := rapid.Bool().Draw(t, "crash")
	a.restart(crash, rapid.Uint64().Draw(t, "seed"))
	a.count.add(map[bool]string{true: "crashes", false: "restarts"}[crash], 1)
}

// faultNames are the names of all calls that can fail.
var faultNames = []string{
	"query", "create record", "update record", "update record lost", "begin", "begin lost", "note", "note lost", "activate", "activate lost", "fail", "fail lost", "reap", "reap lost",
	"put content", "put content lost", "pin", "pin lost", "stat", "open", "create", "create lost", "write", "write lost", "commit", "commit lost", "cancel", "delete", "delete lost",
	"read", "read short", "read damaged",
}

func (a actions) Fault(t *rapid.T) {
	site := rapid.SampledFrom(faultNames).Draw(t, "site")
	if site == "query" && a.faults.wasArmed("read damaged") || site == "read damaged" && a.faults.wasArmed("query") {
		t.Skip("without a manifest, a damaged chunk can't be detected")
	}
	a.faults.arm(site, rapid.IntRange(1, 3).Draw(t, "calls"))
}

func (a actions) DiskFault(t *rapid.T) {
	if a.options.Disk == 0 {
		t.Skip("no disk")
	}
	every := rapid.IntRange(1, 4).Draw(t, "every")
	fault := rapid.SampledFrom([]syscall.Errno{syscall.EIO, syscall.ENOSPC}).Draw(t, "errno")
	var mu sync.Mutex
	calls := 0
	a.disk.SetRule(func(op faultfs.Op, _ string) error {
		mu.Lock()
		defer mu.Unlock()
		if calls++; calls%every != 0 || fault == syscall.ENOSPC && op != faultfs.Write && op != faultfs.Create {
			return nil
		}
		return fault
	})
}

func (a actions) ClearFaults(*rapid.T) {
	a.disk.SetRule(nil)
	a.faults.clearAll()
}

func (a actions) ReapAndAudit(*rapid.T) {
	a.audit()
	a.count.add("audits", 1)
}

// After any operations and with any options, a read returns the acknowledged data, or an
// error while a fault exists.
func TestRandomOperationsPreserveImages(t *testing.T) {
	setChecks(t, "150", "6000")
	parent := sqltest.MemoryDir(t)
	var count eventCounter
	testkit.Property(t, func(rt *rapid.T) { runRandomOperations(rt, parent, &count) })
	count.checkOccurred(t, "uploads", "broken uploads", "reads", "concurrent reads", "reads of all images", "deletes", "status changes", "images from Glance", "crashes", "restarts", "audits", "faults", "disk faults", "learned", "evicted")
}

func runRandomOperations(rt *rapid.T, parent string, count *eventCounter) {
	dir, err := os.MkdirTemp(parent, "system-")
	testkit.Must(rt, err)
	w := newSystem(rt, dir, drawOptions(rt))
	defer func() {
		w.close()
		count.add("faults", w.faults.triggeredCount())
		count.add("disk faults", w.diskFaults)
		count.add("learned", w.learned)
		count.add("evicted", w.evicted)
	}()
	a := actions{w, count}
	rt.Repeat(map[string]func(*rapid.T){
		"upload": a.Upload, "upload that breaks": a.BrokenUpload, "read": a.Read, "read concurrently": a.ReadConcurrently, "read all": a.ReadAll, "delete": a.Delete,
		"deactivate or reactivate": a.Toggle, "add image from Glance": a.AddGlanceImage, "restart": a.Restart, "fault": a.Fault, "disk fault": a.DiskFault,
		"clear faults": a.ClearFaults, "reap": a.ReapAndAudit,
	})
	w.audit()
}
