package upstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/registry"
	"glimpse/registry/base/pause"
)

const (
	// maxIdle is the time for which a copy without readers stays: a client may pause, and some stores could then only
	// send the whole file again. Other data needs the space more if less than keptFree of the disk is free.
	maxIdle      = time.Hour
	idleInterval = time.Minute // between two checks of the free space
	keptFree     = 0.1
	// retryTime is the time after which a file is read again that had a wrong hash or did not fit on the disk.
	retryTime = 10 * time.Second
	// maxReadTries is the number of consecutive requests without any data.
	maxReadTries = 4
	// readTimeout limits the wait for the next data.
	readTimeout = time.Minute
	// firstByteTimeout is long, because a second request would wait again: for a worker, or for a volume.
	// Later clients don't depend on it; see hanging.go.
	firstByteTimeout = 10 * time.Minute
	pieceSize        = 256 << 10
	minFree          = 256 << 20 // bytes; Config.MinFree can demand more
	// maxReleases limits how often the cache releases space for a copy, because it may fill the space again.
	maxReleases = 2
	// maxDigestBytes limits the digests that a node remembers. They belong to images of 4 TiB.
	maxDigestBytes = 32 << 20
)

// errNoCopy means that this node can't write a copy, for example because its disk is full. Other nodes may be able to.
var errNoCopy = fmt.Errorf("%w: data_dir can't keep a copy", chunk.ErrUnavailable)

// Copies has the copies of files on this node. The disk limits their number.
type Copies struct {
	cfg     *settings
	tasks   *tasks
	images  *imageTable
	cached  *CachedData
	fetcher *fetcher
	folder  *folder

	mu      sync.Mutex
	byImage map[string]*fileCopy // the newest in each record.slot; see fileCopy.replaces
}

// ofImageLocked returns all copies of an image, those of a converted file last.
func (cs *Copies) ofImageLocked(imageID string) (all []*fileCopy) {
	for _, slot := range []string{imageID, convertedSlot(imageID)} {
		for c := cs.byImage[slot]; c != nil; c = c.replaces {
			all = append(all, c)
		}
	}
	return all
}

// newest returns nil if there is no copy in the slot.
func (cs *Copies) newest(slot string) *fileCopy {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return cs.byImage[slot]
}

// all returns the newest copy in each slot.
func (cs *Copies) all() []*fileCopy {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return slices.Collect(maps.Values(cs.byImage))
}

// fileCopy is a copy of a file of the upstream service. Readers get its bytes while it grows, except for the
// last one: it follows only if the hash of the file is correct. The copy is temporary unless compute hosts hold it.
type fileCopy struct {
	record  record
	cancel  context.CancelFunc
	written int64 // only the task of the copy uses it
	// replaces is a held copy of the same image. It keeps its holds until this copy is complete. Copies.mu protects it.
	replaces *fileCopy

	mu        sync.Mutex
	folder    string    // "" until the task has created it
	file      *os.File  // nil until the task has created it
	began     time.Time // when the copy had got its space
	isResumed bool      // the start of the file has come from the cache
	available int64
	digests   []byte // of all chunks; nil until the hash was found correct
	err       error
	failed    time.Time     // time of err
	changed   chan struct{} // closed after each change of the fields above
	users     int
	idle      *time.Timer // checks a copy without users
	idleSince time.Time
	removed   bool
	wanted    bool                 // a compute host has asked for the disk in this image
	holds     map[string]time.Time // when they expire, by the name of their file
	repair    time.Time            // when the upstream service may be asked for the file again, because a chunk is damaged; zero: none is
	// damageLogged is the time of the last log line about a damaged chunk.
	damageLogged time.Time
}

// OpenCopy returns a part of an object from the file of the upstream service. Only the reader of the
// image does this. The error is chunk.ErrUnresolved if this node has no valid credentials for it.
func (cs *Copies) OpenCopy(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error) {
	part := o.Ref[strings.LastIndexByte(o.Ref, '/')+1:]
	if st, err := cs.openWithoutCopy(ctx, part, o, off, n); st != nil || err != nil {
		return st, err
	}
	c, err := cs.useCopy(o.ImageID(), func(r record) bool { return r.has(part, o, cs.cfg.Geometry, off, n) })
	if err != nil {
		return nil, err
	}
	r := &copyReader{copies: cs, copy: c, digests: part == digestsPart, pos: off}
	r.ctx, r.cancel = context.WithCancel(ctx)
	st := &pieceStream{geometry: cs.cfg.Geometry, data: r, check: r.check, pos: off, end: off + n}
	c.mu.Lock()
	defer c.mu.Unlock()
	if g := cs.cfg.Geometry; !r.digests && c.isHeld(time.Now()) && off == g.ChunkOffset(g.ChunkIndex(off)) {
		st.chunks = newChunkHash(c.record.Size-off, g.ChunkSize) // else the data was written a short time ago
	}
	return st, nil
}

// readerState describes what a node can do for an image. A larger value makes a better reader.
type readerState uint8

// The states of a node.
const (
	cantRead  readerState = iota
	hasFailed             // the node could not read the file, and may try again
	canRead               // the node has valid credentials
	reads                 // the node has a copy of the file, or a part of it
	hasRead               // the node has found the whole file correct, and can still read it
)

// readState returns the state of this node for an image. key names the wanted file; "": any file of the image. A node with an
// outdated record can't read the wanted file.
func (cs *Copies) readState(imageID string, key chunk.Key) readerState {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	state := cantRead
	for _, c := range cs.ofImageLocked(imageID) {
		if key == "" || c.record.hasKey(key) {
			state = max(state, c.state())
		}
	}
	if state != cantRead {
		return state
	}
	cs.images.ifKnown(imageID, func(m *imageState) {
		r, isKnown := m.record.findFile(func(r record) bool { return key == "" || r.hasKey(key) })
		switch {
		case m.credentials.header == nil, !isKnown:
		case m.content.digests != nil && r.hasFileOf(m.record):
			state = hasRead
		default:
			state = canRead
		}
	})
	return state
}

func (c *fileCopy) state() readerState {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.err != nil && !errors.Is(c.err, chunk.ErrCorrupt):
		return hasFailed
	case c.digests != nil:
		return hasRead
	}
	return reads
}

// useCopy returns the copy of an image, and starts to read the file if there is none. fits reports whether the
// caller can use the file of a record: a Glimpse adds the hash to some records later, so that nodes can know
// different ones. The caller ends the use with leaveCopy.
func (cs *Copies) useCopy(imageID string, fits func(record) bool) (*fileCopy, error) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	var r record
	canRead := false
	cs.images.ifKnown(imageID, func(m *imageState) {
		r, canRead = m.record.findFile(fits)
		//mutate:replace TestReaderRefusesOtherObjects canRead && =>
		canRead = canRead && m.credentials.header != nil
	})
	for _, c := range cs.ofImageLocked(imageID) {
		if fits(c.record) && !(canRead && c.needsRepair()) && c.addUser() {
			return c, nil
		}
	}
	if !canRead {
		return nil, fmt.Errorf("this node has no valid token for the image, or another record: %w", chunk.ErrUnresolved)
	}
	ctx, cancel := context.WithCancel(cs.tasks.ctx)
	c := &fileCopy{record: r, cancel: cancel, changed: make(chan struct{}), users: 1}
	if !cs.tasks.start(func(context.Context) { cs.runCopy(ctx, c) }) {
		cancel()
		return nil, fmt.Errorf("this node stops: %w", chunk.ErrUnresolved)
	}
	if last := cs.byImage[r.slot()]; last != nil {
		replaceLocked(last, c)
	}
	cs.byImage[r.slot()] = c
	return c, nil
}

// addUser returns false if the copy has failed for a reason that may be gone.
func (c *fileCopy) addUser() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	// The wrong data of a resumed copy may have come from the cache, which has dropped it by now.
	lasts := errors.Is(c.err, chunk.ErrCorrupt) && !c.isResumed || errors.Is(c.err, errNoCopy)
	if c.removed || c.err != nil && (!lasts || time.Since(c.failed) > retryTime) {
		return false
	}
	if c.idle != nil {
		c.idle.Stop()
	}
	c.users++
	return true
}

// leaveCopy ends a use. A copy without users is removed after some time; see maxIdle.
func (cs *Copies) leaveCopy(c *fileCopy) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.users--; c.users > 0 {
		return
	}
	c.idleSince = time.Now()
	c.idle = time.AfterFunc(idleInterval, func() {
		free, total := cs.folder.freeSpace(cs.tasks.ctx)
		cs.checkIdleCopy(c, free, total)
	})
}

// checkIdleCopy removes a copy without users if it has failed or is too old, or if the file system has little space.
func (cs *Copies) checkIdleCopy(c *fileCopy, free, total int64) {
	isFull := float64(free) <= keptFree*float64(total) || free < cs.folder.configuredFree(total)
	c.mu.Lock()
	idle := c.users == 0 && !c.removed
	isOld := time.Since(c.idleSince) > maxIdle && (!c.wanted || time.Since(c.idleSince) > registry.HoldLife)
	remove := idle && !c.isHeld(time.Now()) && (c.err != nil || isOld || isFull)
	if idle && !remove {
		c.idle.Reset(idleInterval)
	}
	c.removed = c.removed || remove
	c.mu.Unlock()
	if remove {
		cs.removeCopy(c)
	}
}

func (cs *Copies) removeCopy(c *fileCopy) {
	cs.mu.Lock()
	held := c.replaces
	c.replaces = nil
	if slot := c.record.slot(); cs.byImage[slot] == c {
		delete(cs.byImage, slot)
		if held != nil {
			cs.byImage[slot] = held
		}
	}
	cs.mu.Unlock()
	if held != nil {
		cs.leaveCopy(held)
	}
	c.cancel()
}

// runCopy reads the file and keeps it until the copy is removed.
func (cs *Copies) runCopy(ctx context.Context, c *fileCopy) {
	err := cs.readFile(ctx, c)
	if err != nil && ctx.Err() == nil {
		cs.cfg.Log.Warn("the file of an image could not be read from the upstream service", "image", c.record.ID, "bytes", c.written, "error", err)
	}
	if errors.Is(err, chunk.ErrCorrupt) {
		c.update(func() { c.available = 0 }) // so that no cache gets more data after it has dropped the image
		cs.cached.reject(c.record.ID)        // before a client notices the error and requests the rest
	}
	c.update(func() { c.err, c.failed = err, time.Now() })
	if err != nil && c.file != nil {
		cs.folder.emptyFile(c.file) // the space is free at once; the last user can stay for a long time
	}
	cs.keepFile(ctx, c)
}

// keepFile waits until the copy or the node ends. Then it deletes the file, unless a compute host holds it.
func (cs *Copies) keepFile(ctx context.Context, c *fileCopy) {
	<-ctx.Done()
	var held bool
	c.update(func() {
		c.err = cmp.Or(c.err, chunk.ErrUnavailable)
		held = c.isHeld(time.Now())
	})
	if c.file != nil {
		c.file.Close()
	}
	if held || c.folder == "" {
		return
	}
	if err := os.RemoveAll(c.folder); err != nil {
		cs.cfg.Log.Warn("a copy of an image is not deleted: delete its folder while the node is stopped", "folder", c.folder, "error", err)
	}
}

func (c *fileCopy) update(fn func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fn()
	close(c.changed)
	c.changed = make(chan struct{})
}

// readFile reads the whole file. After a broken connection it continues.
func (cs *Copies) readFile(ctx context.Context, c *fileCopy) error {
	file, err := cs.folder.createCopyFile(ctx)
	if err != nil {
		return err
	}
	c.update(func() { c.folder, c.file = filepath.Dir(file.Name()), file })
	if err := cs.reserveSpace(ctx, file, c.record.Size); err != nil {
		return fmt.Errorf("%w of %d bytes: %w", errNoCopy, c.record.Size, err)
	}
	c.update(func() { c.began = time.Now() })
	whole, chunks := newFileHash(c.record), newChunkHash(c.record.Size, cs.cfg.Geometry.ChunkSize)
	cs.resume(ctx, c, whole, chunks)
	for tries := 0; c.written < c.record.Size; {
		before := c.written
		err := cs.receive(ctx, c, whole, chunks)
		if c.written == c.record.Size {
			break
		}
		if tries++; c.written > before {
			tries = 0
		}
		isFinal := errors.Is(err, chunk.ErrUnresolved) || errors.Is(err, chunk.ErrChanged) ||
			errors.Is(err, chunk.ErrCorrupt) || errors.Is(err, errNoCopy)
		if ctx.Err() != nil || tries == maxReadTries || isFinal {
			return err
		}
		if err := pause.For(ctx, 250*time.Millisecond<<tries); err != nil {
			return err
		}
	}
	//mutate:false TestWrongContentIsNeverServedToTheEnd
	if !whole.isCorrect() {
		return errWrongHash
	}
	cs.fetcher.checkDirect(c.record, chunks.digests)
	if whole.Hash != nil {
		cs.images.rememberDigests(c.record, chunks.digests)
	}
	cs.mu.Lock()
	held := c.replaces
	cs.mu.Unlock()
	holds := held.currentHolds()
	c.update(func() { c.available, c.digests, c.holds = c.record.Size, chunks.digests, holds })
	if held != nil {
		cs.takeHolds(c, held)
	}
	return nil
}

// rememberDigests keeps the digests of a correct file, so that single ranges can be checked later.
func (t *imageTable) rememberDigests(r record, digests []byte) {
	t.ifKnown(r.ID, func(m *imageState) {
		if m.record.hasFileOf(r) { // else the image has another file by now
			m.content.digests = digests
		}
	})
	total := 0
	t.all(func(m *imageState) {
		if total += len(m.content.digests); total > maxDigestBytes {
			m.content.digests = nil
		}
	})
}

// removeIdleCopies frees the space of copies that nobody has read for some time.
func (cs *Copies) removeIdleCopies(since time.Duration) {
	for _, c := range cs.all() {
		c.mu.Lock()
		idle, file := c.users == 0 && !c.removed && !c.isHeld(time.Now()) && time.Since(c.idleSince) >= since, c.file
		c.removed = c.removed || idle
		c.mu.Unlock()
		if !idle {
			continue
		}
		cs.removeCopy(c)
		if file != nil {
			cs.folder.emptyFile(file) // the task of the copy closes the file later
		}
	}
}

// receive sends one request for the rest of the file.
func (cs *Copies) receive(ctx context.Context, c *fileCopy, whole fileHash, chunks *chunkHash) error {
	body, err := cs.fetcher.openFile(ctx, c.record, c.written)
	if err != nil {
		return err
	}
	defer body.Close()
	buf := make([]byte, pieceSize)
	for c.written < c.record.Size {
		k, err := body.Read(buf[:min(int64(len(buf)), c.record.Size-c.written)])
		if k > 0 {
			if err := cs.appendToCopy(ctx, c, buf[:k], whole, chunks); err != nil {
				return err
			}
		}
		if err != nil && c.written < c.record.Size {
			return fmt.Errorf("after %d of %d bytes: %w", c.written, c.record.Size, unreadable(err))
		}
	}
	return nil
}

func (cs *Copies) appendToCopy(ctx context.Context, c *fileCopy, b []byte, whole fileHash, chunks *chunkHash) error {
	if err := cs.folder.calls.WriteAt(ctx, c.file, b, c.written); err != nil {
		return fmt.Errorf("%w: %w", errNoCopy, err)
	}
	whole.add(b)
	chunks.add(b)
	c.written += int64(len(b))
	c.update(func() { c.available = min(c.written, c.record.Size-1) })
	return nil
}
