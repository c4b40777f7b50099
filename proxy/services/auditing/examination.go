package auditing

import (
	"context"
	"errors"
	"io"
	"syscall"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/hashing"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/image"
)

// examination is the audit of one location.
type examination struct {
	*pass
	m     image.Image
	l     image.Location
	known bool // the log already says that the data is damaged

	t        origin.Audited
	now      backends.Info // the object as it is now
	missing  bool          // the store has no such object
	broken   error         // the disk of the store can't read a part of the object; nil: it can
	manifest manifest
}

// run reads the data, and repairs or marks it if it is wrong.
func (e *examination) run(ctx context.Context) outcome {
	if err := e.find(ctx); err != nil {
		return unreadable(err)
	}
	if e.manifest != nil {
		return e.compareChunks(ctx)
	}
	return e.compareHash(ctx)
}

// unreadable returns the outcome of an audit without data. Another node may have a file that this one lacks.
func unreadable(err error) outcome {
	if errors.Is(err, chunk.ErrUnresolved) || image.KindOf(err) == image.NotFound {
		return outcome{result: skipped, err: err}
	}
	return outcome{result: Unreadable, err: err}
}

// find loads the known facts about the location, and asks the store for the object.
func (e *examination) find(ctx context.Context) (err error) {
	e.t, err = e.config.Resolver.ResolveForAudit(ctx, e.m, e.l)
	if errors.Is(err, backends.ErrNotFound) {
		e.missing = true // no node has ever read it
		return nil
	}
	if err != nil {
		return err
	}
	e.now, err = e.config.Resolver.StatObject(ctx, e.t.Resolved)
	if errors.Is(err, backends.ErrNotFound) {
		e.missing, err = true, nil
	}
	if err != nil || !e.t.Hashed {
		return err
	}
	e.manifest, err = loadManifest(ctx, e.config.Resolver, e.t.Object, e.config.Geometry)
	return err
}

// current returns the location with the present version of its object.
func (e *examination) current() origin.Resolved {
	r := e.t.Resolved
	r.Object.Validator = e.now.Validator
	return r
}

// hasRightSize reports whether the object exists and has the size of the image.
func (e *examination) hasRightSize() bool {
	return !e.missing && (e.now.Size < 0 || e.now.Size == e.t.Object.Size)
}

// isLost reports whether the object is missing, or is another one than the registry knows. Either can mean that this
// node reaches the wrong server, for example that of another region. Only a known object with wrong data is damaged.
func (e *examination) isLost() bool {
	//mutate:false TestWrongServerChangesNoImage
	return e.missing || !e.t.Known || e.t.Pin.Corrupt || e.now.Validator == "" || e.now.Validator != e.t.Pin.Validator
}

// compareHash compares data without a manifest with the record.
func (e *examination) compareHash(ctx context.Context) outcome {
	switch {
	case !e.hasRightSize():
		return e.reportDamage(ctx, nil)
	case !e.hasHash():
		if err := e.addHashes(ctx); err != nil {
			return unreadable(err)
		}
		return outcome{result: Unhashed}
	}
	for range 2 { // the first attempt may have been disturbed
		if matches, err := e.matchRecord(ctx); err != nil {
			return unreadable(err)
		} else if matches {
			return outcome{result: Correct}
		}
	}
	if !e.t.Pin.Corrupt && e.now.Validator == e.t.Pin.Validator { // clients may have parts of this data
		e.config.Hashing.Reject(ctx, e.t.Object)
		defer e.config.Hashing.ReportMark(ctx, e.t.Object)
	}
	return e.reportDamage(ctx, nil)
}

// matchRecord reports whether the data has the hash in the record. If so, it stores the manifest of the data.
func (e *examination) matchRecord(ctx context.Context) (matches bool, err error) {
	d := e.config.Hashing.NewDigestsFor(e.m, e.t.Object)
	if err := e.read(ctx, e.current(), 0, e.t.Object.Size, d); err != nil {
		return false, err
	}
	d.Finish()
	//mutate:false TestDamageWithoutManifestIsMarked
	if !hashing.MatchesRecord(e.m, d) {
		return false, nil
	}
	if err := e.confirm(ctx); err != nil {
		return false, err
	}
	o := e.current().Object
	o.Key = e.config.Resolver.LocationKey(e.m, e.l, o.Size, o.Validator) // a content key may belong to other data
	return true, e.config.Hashing.SaveDigests(ctx, e.m, e.l, o, d)
}

// hasHash reports whether the record contains a hash of the data.
func (e *examination) hasHash() bool {
	return e.m.HashValue != nil && *e.m.HashValue != "" || e.m.Checksum != nil && *e.m.Checksum != ""
}

// addHashes hashes data that nothing can be compared with. Only the pinned object may give an image its hash, because
// another object can come from a wrong server.
func (e *examination) addHashes(ctx context.Context) error {
	p := e.t.Pin
	if p.Corrupt || p.Size != e.t.Object.Size || p.Validator != "" && p.Validator != e.now.Validator {
		return nil
	}
	d := e.config.Hashing.NewDigestsFor(e.m, e.t.Object)
	if err := e.read(ctx, e.t.Resolved, 0, p.Size, d); err != nil {
		return err
	}
	return e.config.Hashing.AddHashes(ctx, e.m, e.l, e.t.Object, d)
}

// compareChunks compares the data with its manifest.
func (e *examination) compareChunks(ctx context.Context) outcome {
	var digests *hashing.Digests
	also := io.Discard
	if !e.hasHash() {
		digests = e.config.Hashing.NewDigestsFor(e.m, e.t.Object)
		also = digests
	}
	wrong, err := e.findWrongChunks(ctx, also)
	if err != nil {
		return unreadable(err)
	}
	//mutate:false TestDisturbedReadAddsNoHash
	if len(wrong) > 0 {
		digests = nil
	}
	if len(wrong) > 0 && !e.missing {
		if wrong, err = e.readAgain(ctx, wrong); err != nil {
			return unreadable(err)
		}
	}
	//mutate:false TestManifestOfAnotherImageDamagesNothing
	if len(wrong) > 0 && e.hasRightSize() && e.hasHash() && e.broken == nil {
		if matches, err := e.matchRecord(ctx); err == nil && matches { // the manifest is wrong, not the data
			return outcome{result: Correct}
		}
	}
	if len(wrong) > 0 || !e.hasRightSize() {
		return e.repair(ctx, wrong)
	}
	if err := e.confirm(ctx); err != nil {
		return unreadable(err)
	}
	if digests != nil {
		if err := e.config.Hashing.AddHashes(ctx, e.m, e.l, e.current().Object, digests); err != nil {
			return unreadable(err)
		}
	}
	return outcome{result: Correct}
}

// findWrongChunks returns the chunks that are wrong, missing, or on damaged sectors of a disk. also gets the data.
func (e *examination) findWrongChunks(ctx context.Context, also io.Writer) (wrong []int, err error) {
	g, size := e.config.Geometry, e.t.Object.Size
	present := size
	if e.now.Size >= 0 {
		present = min(size, e.now.Size)
	}
	if e.missing {
		present = 0
	}
	next := 0 // all chunks before this one are judged
	for off := int64(0); off < present; off = g.ChunkOffset(next) {
		v := &chunkVerifier{e: e, index: next}
		err := e.read(ctx, e.current(), off, present, io.MultiWriter(v, also))
		wrong, next = append(wrong, v.wrong...), v.index
		switch {
		case errors.Is(err, syscall.EIO):
			wrong = append(wrong, next)
			next++
		case err != nil:
			return wrong, err
		case v.rest > 0: // the object ends within a chunk
			present = 0
		}
	}
	for ; next < g.ChunkCount(size); next++ {
		wrong = append(wrong, next)
	}
	return wrong, nil
}

// readAgain reads wrong chunks a second time, and returns those that are still wrong.
func (e *examination) readAgain(ctx context.Context, wrong []int) (still []int, err error) {
	g, size := e.config.Geometry, e.t.Object.Size
	for _, i := range wrong {
		if e.now.Size >= 0 && e.now.Size < g.ChunkOffset(i)+g.ChunkLen(i, size) {
			still = append(still, i) // the object is too short
			continue
		}
		data, err := e.readChunk(ctx, e.current(), i)
		switch {
		case errors.Is(err, syscall.EIO):
			e.broken = err
		case err != nil:
			return nil, err
		}
		//mutate:true TestDamageIsReadTwice
		if data == nil {
			still = append(still, i)
		}
	}
	if len(still) < len(wrong) {
		e.config.Log.WarnContext(ctx, "an image store returned wrong data once, and then correct data: check its disks and network", "image", e.m.ID, "location", e.l.ID, "store", e.t.Store.ID, "chunks", len(wrong)-len(still))
	}
	return still, nil
}

// confirm records that all data is correct now. It removes the mark of damaged data.
func (e *examination) confirm(ctx context.Context) error {
	p := registry.Pin{LocationID: e.l.ID, Size: e.t.Object.Size, Validator: e.now.Validator}
	if p != e.t.Pin {
		p.Identity = e.l.Identity(e.m.ID)
		if err := e.config.Registry.ReplacePin(ctx, p); err != nil {
			return err
		}
		e.config.Resolver.Forget(e.l.ID)
	}
	if e.known || e.t.Pin.Corrupt {
		e.config.Log.InfoContext(ctx, "the damaged data of an image is correct again", "image", e.m.ID, "location", e.l.ID, "store", e.t.Store.ID)
	}
	return nil
}

// reportDamage marks data that could not be repaired, so that it is not served. A missing object
// needs no mark. cause says why it may be possible later; nil: there is no correct copy.
func (e *examination) reportDamage(ctx context.Context, cause error) outcome {
	if e.broken != nil { // a whole file system can fail like this for some time
		return unreadable(e.broken)
	}
	if err := e.mark(ctx); err != nil {
		return unreadable(err)
	}
	log := e.config.Log.With("image", e.m.ID, "location", e.l.ID, "store", e.config.Stores.NameOf(e.l))
	if cause != nil {
		log = log.With("error", cause)
	}
	switch {
	case e.known || e.t.Pin.Corrupt || ctx.Err() != nil:
	case e.missing:
		log.ErrorContext(ctx, "the data of an image is missing in its store. Check that the node reaches the right store, restore the object from a backup, or delete the image and upload it again")
	default:
		log.ErrorContext(ctx, "the data of an image is damaged in its store, and could not be repaired. Restore the object from a backup and run glimpse store verify, or delete the image and upload it again")
	}
	return outcome{result: Damaged, err: cause}
}

// mark prevents that wrong data is served.
func (e *examination) mark(ctx context.Context) error {
	p := registry.Pin{LocationID: e.l.ID, Size: e.t.Pin.Size, Validator: e.now.Validator, Corrupt: true}
	e.judged.Add(origin.MarkKey(e.m, p), struct{}{})
	// Without a manifest, the right object's pin must stay, or no node could serve it. No read uses another object.
	//mutate:replace TestWrongServerChangesNoImage e.manifest == nil && => false &&
	isOther := e.manifest == nil && !e.t.Pin.Corrupt && e.now.Validator != e.t.Pin.Validator
	//mutate:true TestUnrepairableDataIsMarkedUntilItIsRestored
	if e.missing || isOther || p == e.t.Pin {
		return nil
	}
	defer e.config.Resolver.Forget(e.l.ID)
	p.Identity = e.l.Identity(e.m.ID)
	return e.config.Registry.ReplacePin(ctx, p)
}
