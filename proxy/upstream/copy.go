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

// copyTable has the copies on this node. The disk limits their number.
type copyTable struct {
	mu      sync.Mutex
	byImage map[string]*fileCopy // the newest in each record.slot; see fileCopy.replaces
}

// ofImageLocked returns all copies of an image, those of a converted file last.
func (t *copyTable) ofImageLocked(imageID string) (all []*fileCopy) {
	for _, slot := range []string{imageID, convertedSlot(imageID)} {
		for c := t.byImage[slot]; c != nil; c = c.replaces {
			all = append(all, c)
		}
	}
	return all
}

// newest returns nil if there is no copy in the slot.
func (t *copyTable) newest(slot string) *fileCopy {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byImage[slot]
}

// all returns the newest copy in each slot.
func (t *copyTable) all() []*fileCopy {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Values(t.byImage))
}

// fileCopy is a copy of a file of the upstream service. Readers get its bytes while it grows, except for the
// last one: it follows only if the hash of the file is correct. The copy is temporary unless compute hosts hold it.
type fileCopy struct {
	record  record
	cancel  context.CancelFunc
	written int64 // only the task of the copy uses it
	// replaces is a held copy of the same image. It keeps its holds until this copy is complete. copyTable.mu protects it.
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
func (s *Service) OpenCopy(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error) {
	part := o.Ref[strings.LastIndexByte(o.Ref, '/')+1:]
	if st, err := s.openWithoutCopy(ctx, part, o, off, n); st != nil || err != nil {
		return st, err
	}
	c, err := s.useCopy(o.ImageID(), func(r record) bool { return r.has(part, o, s.cfg.Geometry, off, n) })
	if err != nil {
		return nil, err
	}
	r := &copyReader{s: s, copy: c, digests: part == digestsPart, pos: off}
	r.ctx, r.cancel = context.WithCancel(ctx)
	st := &pieceStream{geometry: s.cfg.Geometry, data: r, check: r.check, pos: off, end: off + n}
	c.mu.Lock()
	defer c.mu.Unlock()
	if g := s.cfg.Geometry; !r.digests && c.isHeld(time.Now()) && off == g.ChunkOffset(g.ChunkIndex(off)) {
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
func (s *Service) readState(imageID string, key chunk.Key) readerState {
	s.copies.mu.Lock()
	defer s.copies.mu.Unlock()
	state := cantRead
	for _, c := range s.copies.ofImageLocked(imageID) {
		if key == "" || c.record.hasKey(key) {
			state = max(state, c.state())
		}
	}
	if state != cantRead {
		return state
	}
	s.images.ifKnown(imageID, func(m *imageState) {
		r, isKnown := m.record.findFile(func(r record) bool { return key == "" || r.hasKey(key) })
		switch {
		//mutate:replace TestNodesWithOutdatedRecordDontRead !isKnown => !isKnown && false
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
func (s *Service) useCopy(imageID string, fits func(record) bool) (*fileCopy, error) {
	s.copies.mu.Lock()
	defer s.copies.mu.Unlock()
	var r record
	canRead := false
	s.images.ifKnown(imageID, func(m *imageState) {
		r, canRead = m.record.findFile(fits)
		//mutate:replace TestReaderRefusesOtherObjects canRead && =>
		canRead = canRead && m.credentials.header != nil
	})
	for _, c := range s.copies.ofImageLocked(imageID) {
		if fits(c.record) && !(canRead && c.needsRepair()) && c.addUser() {
			return c, nil
		}
	}
	if !canRead {
		return nil, fmt.Errorf("this node has no valid token for the image, or another record: %w", chunk.ErrUnresolved)
	}
	ctx, cancel := context.WithCancel(s.ctx)
	c := &fileCopy{record: r, cancel: cancel, changed: make(chan struct{}), users: 1}
	if !s.startTask(func(context.Context) { s.runCopy(ctx, c) }) {
		cancel()
		return nil, fmt.Errorf("this node stops: %w", chunk.ErrUnresolved)
	}
	if last := s.copies.byImage[r.slot()]; last != nil {
		replaceLocked(last, c)
	}
	s.copies.byImage[r.slot()] = c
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
func (s *Service) leaveCopy(c *fileCopy) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.users--; c.users > 0 {
		return
	}
	c.idleSince = time.Now()
	c.idle = time.AfterFunc(idleInterval, func() {
		free, total := s.freeSpace(s.ctx)
		s.checkIdleCopy(c, free, total)
	})
}

// checkIdleCopy removes a copy without users if it has failed or is too old, or if the file system has little space.
func (s *Service) checkIdleCopy(c *fileCopy, free, total int64) {
	isFull := float64(free) <= keptFree*float64(total) || free < s.configuredFree(total)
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
		s.removeCopy(c)
	}
}

func (s *Service) removeCopy(c *fileCopy) {
	s.copies.mu.Lock()
	held := c.replaces
	c.replaces = nil
	if slot := c.record.slot(); s.copies.byImage[slot] == c {
		delete(s.copies.byImage, slot)
		if held != nil {
			s.copies.byImage[slot] = held
		}
	}
	s.copies.mu.Unlock()
	if held != nil {
		s.leaveCopy(held)
	}
	c.cancel()
}

// runCopy reads the file and keeps it until the copy is removed.
func (s *Service) runCopy(ctx context.Context, c *fileCopy) {
	err := s.readFile(ctx, c)
	if err != nil && ctx.Err() == nil {
		s.cfg.Log.Warn("the file of an image could not be read from the upstream service", "image", c.record.ID, "bytes", c.written, "error", err)
	}
	if errors.Is(err, chunk.ErrCorrupt) {
		c.update(func() { c.available = 0 }) // so that no cache gets more data after it has dropped the image
		s.reject(c.record.ID)                // before a client notices the error and requests the rest
	}
	c.update(func() { c.err, c.failed = err, time.Now() })
	if err != nil && c.file != nil {
		s.emptyFile(c.file) // the space is free at once; the last user can stay for a long time
	}
	s.keepFile(ctx, c)
}

// keepFile waits until the copy or the Service ends. Then it deletes the file, unless a compute host holds it.
func (s *Service) keepFile(ctx context.Context, c *fileCopy) {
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
		s.cfg.Log.Warn("a copy of an image is not deleted: delete its folder while the node is stopped", "folder", c.folder, "error", err)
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
func (s *Service) readFile(ctx context.Context, c *fileCopy) error {
	file, err := s.createCopyFile(ctx)
	if err != nil {
		return err
	}
	c.update(func() { c.folder, c.file = filepath.Dir(file.Name()), file })
	if err := s.reserveSpace(ctx, file, c.record.Size); err != nil {
		return fmt.Errorf("%w of %d bytes: %w", errNoCopy, c.record.Size, err)
	}
	c.update(func() { c.began = time.Now() })
	whole, chunks := newFileHash(c.record), newChunkHash(c.record.Size, s.cfg.Geometry.ChunkSize)
	s.resume(ctx, c, whole, chunks)
	for tries := 0; c.written < c.record.Size; {
		before := c.written
		err := s.receive(ctx, c, whole, chunks)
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
	s.checkDirect(c.record, chunks.digests)
	if whole.Hash != nil {
		s.rememberDigests(c.record, chunks.digests)
	}
	s.copies.mu.Lock()
	held := c.replaces
	s.copies.mu.Unlock()
	holds := held.currentHolds()
	c.update(func() { c.available, c.digests, c.holds = c.record.Size, chunks.digests, holds })
	if held != nil {
		s.takeHolds(c, held)
	}
	return nil
}

// rememberDigests keeps the digests of a correct file, so that single ranges can be checked later.
func (s *Service) rememberDigests(r record, digests []byte) {
	s.images.ifKnown(r.ID, func(m *imageState) {
		if m.record.hasFileOf(r) { // else the image has another file by now
			m.content.digests = digests
		}
	})
	total := 0
	s.images.all(func(m *imageState) {
		if total += len(m.content.digests); total > maxDigestBytes {
			m.content.digests = nil
		}
	})
}

// removeIdleCopies frees the space of copies that nobody has read for some time.
func (s *Service) removeIdleCopies(since time.Duration) {
	for _, c := range s.copies.all() {
		c.mu.Lock()
		idle, file := c.users == 0 && !c.removed && !c.isHeld(time.Now()) && time.Since(c.idleSince) >= since, c.file
		c.removed = c.removed || idle
		c.mu.Unlock()
		if !idle {
			continue
		}
		s.removeCopy(c)
		if file != nil {
			s.emptyFile(file) // the task of the copy closes the file later
		}
	}
}

// receive sends one request for the rest of the file.
func (s *Service) receive(ctx context.Context, c *fileCopy, whole fileHash, chunks *chunkHash) error {
	body, err := s.openFile(ctx, c)
	if err != nil {
		return err
	}
	defer body.Close()
	buf := make([]byte, pieceSize)
	for c.written < c.record.Size {
		k, err := body.Read(buf[:min(int64(len(buf)), c.record.Size-c.written)])
		if k > 0 {
			if err := s.appendToCopy(ctx, c, buf[:k], whole, chunks); err != nil {
				return err
			}
		}
		if err != nil && c.written < c.record.Size {
			return fmt.Errorf("after %d of %d bytes: %w", c.written, c.record.Size, unreadable(err))
		}
	}
	return nil
}

func (s *Service) appendToCopy(ctx context.Context, c *fileCopy, b []byte, whole fileHash, chunks *chunkHash) error {
	if err := s.folder.WriteAt(ctx, c.file, b, c.written); err != nil {
		return fmt.Errorf("%w: %w", errNoCopy, err)
	}
	whole.add(b)
	chunks.add(b)
	c.written += int64(len(b))
	c.update(func() { c.available = min(c.written, c.record.Size-1) })
	return nil
}
