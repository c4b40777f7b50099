package hashing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/origin"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/pause"
)

// job is one object that is being hashed. Only one goroutine uses it, except for the fields with a lock.
type job struct {
	object   chunk.Object
	chunks   int
	next     int // the next chunk to hash
	digests  *Digests
	image    image.Image
	location image.Location
	isAudit  bool

	// Protected by the lock of cachedImages.
	queued  bool
	fetched time.Time // when the cache got the last chunk of the object
	waitFor int       // the chunk that the cache lacks
	over    bool      // the result is saved, or the job has failed
}

func newJob(o chunk.Object, g chunk.Geometry) *job {
	return &job{object: o, chunks: g.ChunkCount(o.Size)}
}

// hashCachedChunks hashes chunks in order and returns the first one that the cache lacks.
func (j *job) hashCachedChunks(ctx context.Context, s *Service) (next int, err error) {
	if j.digests == nil {
		if j.image, j.location, err = s.cfg.Origin.FindLocation(ctx, j.object); err != nil {
			return 0, err
		}
		j.digests = s.NewDigestsFor(j.image, j.object)
	}
	for j.next < j.chunks && ctx.Err() == nil {
		ok, err := s.cfg.Cache.Peek(ctx, j.object, j.next, func(b []byte) error { _, err := j.digests.Write(b); return err })
		if err != nil || !ok {
			return j.next, err
		}
		j.next++
	}
	if j.next == j.chunks {
		j.digests.Finish()
	}
	return j.next, ctx.Err()
}

// NewDigestsFor returns Digests with the hashes that the record of an image has or will get.
func (s *Service) NewDigestsFor(m image.Image, o chunk.Object) *Digests {
	algorithms := []string{"md5", s.cfg.HashAlgo}
	if a := m.HashAlgo; a != nil {
		algorithms = append(algorithms, *a)
	}
	return NewDigests(s.cfg.Limit, s.cfg.Geometry, s.cfg.Geometry.ChunkCount(o.Size), algorithms...)
}

// finish saves the result. Data with a wrong hash is not served any more. complete adds missing hashes to the record.
func (j *job) finish(ctx context.Context, s *Service, complete bool) error {
	r := s.newResult(j, complete)
	if !r.Matches {
		s.mismatched.Add(1)
		if complete && r.Record.Importing {
			s.cfg.Log.Error("the data at a location does not have the announced hash: the image is queued again", "image", j.image.ID, "location", j.location.ID)
		} else {
			s.cfg.Log.Error("the data of an image does not have the hash in its record: it is not served any more", "image", j.image.ID, "location", j.location.ID)
		}
		s.cfg.Cache.Drop(j.object.Key)
		s.cfg.Origin.Forget(j.location.ID)
	}
	if err := s.saveResult(ctx, r); err != nil {
		return ignoreNotFound(err)
	}
	if !r.Matches {
		return nil
	}
	s.matched.Add(1)
	l, err := s.cfg.Origin.ResolveLocation(ctx, j.image, j.location)
	if err != nil {
		return err
	}
	if !l.Hashed {
		return errors.New("hashing: the registry does not return the hash that it has just stored")
	}
	if l.Object.Key != j.object.Key {
		s.cfg.Cache.Rename(j.object.Key, l.Object)
	}
	return nil
}

// matchesRecord also compares the data with the manifest of its upload, if its key contains it.
func (j *job) matchesRecord(key chunk.Key) bool {
	if origin.ProvesManifest(key) && !origin.HasManifest(key, j.digests.Manifest(), j.object.Size) {
		return false
	}
	return MatchesRecord(j.image, j.digests)
}

// MatchesRecord compares complete digests with hash and checksum of the record: a caller may have announced both.
func MatchesRecord(m image.Image, d *Digests) bool {
	if m.HashAlgo != nil && m.HashValue != nil {
		if sum := d.Sum(*m.HashAlgo); sum != "" && !strings.EqualFold(*m.HashValue, sum) {
			return false
		}
	}
	return m.Checksum == nil || *m.Checksum == "" || strings.EqualFold(*m.Checksum, d.Sum("md5"))
}

// hashImage hashes all locations that Glimpse has not hashed yet, and compares the hashes with the record.
func (s *Service) hashImage(ctx context.Context, imageID string) error {
	m, err := s.cfg.Registry.Get(ctx, imageID)
	if err != nil {
		return ignoreNotFound(err)
	}
	if !needsHash(m) {
		return nil
	}
	for _, l := range s.cfg.Origin.InReadOrder(m) {
		// The previous location may have changed the record.
		if m, err = s.cfg.Registry.Get(ctx, imageID); err != nil {
			return err
		}
		if s.unsaved.contains(l.ID) {
			return errUnsaved
		}
		before, err := s.cfg.Origin.ResolveLocation(ctx, m, l)
		if err != nil {
			return err
		}
		err = s.hashLocation(ctx, m, l, before)
		if errors.Is(err, chunk.ErrChanged) { // checkChanged may have accepted the present object
			if now, rerr := s.cfg.Origin.ResolveLocation(ctx, m, l); rerr == nil && now.Object.Key != before.Object.Key {
				err = s.hashLocation(ctx, m, l, now)
			}
		}
		if err != nil {
			return err
		}
		if s.unsaved.contains(l.ID) {
			return errUnsaved
		}
	}
	return nil
}

// needsHash returns false for an image that a Glance is importing now. Such an image has a lock.
func needsHash(m image.Image) bool {
	_, locked := m.Properties["os_glance_import_task"]
	return m.Status == image.Active || m.Status == image.Deactivated || m.Status == image.Importing && !locked
}

var errSickStore = errors.New("only other nodes can read the store now")

// hashLocation reads all data once, through the cache. The first download then finds it there.
func (s *Service) hashLocation(ctx context.Context, m image.Image, l image.Location, r origin.Resolved) error {
	if r.Hashed && m.Status != image.Importing && m.Checksum != nil && m.HashValue != nil {
		return nil
	}
	j := newJob(r.Object, s.cfg.Geometry)
	j.image, j.location = m, l
	j.digests = s.NewDigestsFor(m, r.Object)
	s.inWork.Store(j.object.Key, true)
	defer s.inWork.Delete(j.object.Key)
	body, err := s.cfg.Cache.Open(ctx, j.object.With(chunk.BackgroundPurpose(m.Properties)), 0, j.object.Size)
	if err != nil {
		return err
	}
	defer body.Close()
	if _, err := body.WriteTo(pause.NewWriter(ctx, &lowPriorityWriter{ctx: ctx, limit: s.cfg.Limit, w: j.digests})); err != nil {
		return err
	}
	if j.digests.Finish(); j.digests.Size() != j.object.Size {
		return errImageChanged
	}
	//mutate:false TestCachedDataAloneActivatesNoImage
	if m.Status == image.Importing { // it becomes active now, and all data may have come from the cache
		info, err := s.cfg.Origin.StatObject(ctx, r)
		//mutate:false TestSickNodeLosesNoLocation
		if err != nil && s.cfg.Origin.FailsOnlyHere(ctx, r, err) {
			return errSickStore
		}
		if err != nil {
			return err
		}
		if info.Size >= 0 && info.Size != j.object.Size {
			return fmt.Errorf("hashing: the object has %d bytes, not %d: %w", info.Size, j.object.Size, chunk.ErrChanged)
		}
	}
	return j.finish(ctx, s, true)
}

func removeLocations(m *image.Image) error {
	m.Locations = nil
	return m.SetStatus(image.Queued)
}

// giveUp ends the attempts to read an image. It is queued again if it waits for verification.
func (s *Service) giveUp(ctx context.Context, imageID string) error {
	_, err := s.cfg.Registry.Update(ctx, imageID, func(m *image.Image) error {
		if m.Status != image.Importing || !needsHash(*m) {
			return nil
		}
		return removeLocations(m)
	})
	return ignoreNotFound(err)
}

// checkChanged implements origin.CheckChanged. Without a hash in the record, the data counts as new.
func (s *Service) checkChanged(ctx context.Context, m image.Image, l image.Location) error {
	a, err := s.cfg.Origin.ResolveForAudit(ctx, m, l)
	if err != nil {
		return err
	}
	now, err := s.cfg.Origin.StatObject(ctx, a.Resolved)
	if err != nil {
		return err
	}
	if now.Size >= 0 && now.Size != a.Object.Size {
		return fmt.Errorf("hashing: the object has %d bytes, not %d: %w", now.Size, a.Object.Size, chunk.ErrChanged)
	}
	p := registry.Pin{LocationID: l.ID, Size: a.Object.Size, Validator: now.Validator}
	if a.Outdated {
		// Only the record has changed. Without a mark, the image works again as soon as the record is corrected.
		// The pin of marked data names the wrong version, which may be right for this record.
		if now.Validator != "" && now.Validator == a.Pin.Validator && !a.Pin.Corrupt {
			return origin.ErrBadData
		}
		// An old copy of the record must not mark the new data as wrong.
		current, err := s.cfg.Registry.Get(ctx, m.ID)
		//mutate:false proxy/operations.TestReplacedDataFollowsItsRecord
		if err != nil || !equal(current.HashValue, m.HashValue) {
			return cmp.Or(err, origin.ErrBadData)
		}
		a.Object.Key = s.cfg.Origin.LocationKey(m, l, p.Size, p.Validator) // the former key can have the former data
	} else if now.Validator == a.Pin.Validator {
		again, err := s.cfg.Origin.StatObject(ctx, a.Resolved)
		if err != nil || again.Validator == now.Validator || again.Size != now.Size {
			return cmp.Or(err, chunk.ErrChanged) // another reason than the validator
		}
		p.Validator = "" // several servers answer, each with its own validators
	}
	if !hasHash(m) {
		return s.replacePin(ctx, p)
	}
	a.Object.Validator = "" // the hash proves the data
	d := s.NewDigestsFor(m, a.Object)
	if _, err := s.cfg.Origin.ReadAll(ctx, a.Resolved, d); err != nil {
		return err
	}
	d.Finish()
	p.Corrupt = !MatchesRecord(m, d)
	if err := s.replacePin(ctx, p); err != nil {
		return err
	}
	if p.Corrupt {
		s.cfg.Log.ErrorContext(ctx, "the data of an image has changed, and does not have the hash in its record: it is not served any more", "image", m.ID, "location", l.ID)
		return origin.ErrBadData
	}
	s.cfg.Log.InfoContext(ctx, "the object of an image has changed, and matches its record", "image", m.ID, "location", l.ID)
	a.Object.Validator = p.Validator
	return s.SaveDigests(ctx, m, l, a.Object, d)
}

func (s *Service) replacePin(ctx context.Context, p registry.Pin) error {
	err := s.cfg.Registry.ReplacePin(ctx, p)
	s.cfg.Origin.Forget(p.LocationID)
	return err
}

// hasHash reports whether the record contains a hash that can be computed.
func hasHash(m image.Image) bool {
	return m.HashAlgo != nil && m.HashValue != nil && NewHash(*m.HashAlgo) != nil || m.Checksum != nil && *m.Checksum != ""
}

// SaveDigests stores the hash and the manifest of a location, which prove its chunks. They must match the record.
func (s *Service) SaveDigests(ctx context.Context, m image.Image, l image.Location, o chunk.Object, d *Digests) error {
	j := newJob(o, s.cfg.Geometry)
	j.image, j.location, j.digests = m, l, d
	return j.finish(ctx, s, false)
}

// AddHashes is SaveDigests for an audit, and also adds the hashes to the record. updated_at stays, because no user
// has changed the image, and scripts expire images by that time.
func (s *Service) AddHashes(ctx context.Context, m image.Image, l image.Location, o chunk.Object, d *Digests) error {
	d.Finish()
	j := newJob(o, s.cfg.Geometry)
	j.image, j.location, j.digests, j.isAudit = m, l, d, true
	return j.finish(ctx, s, true)
}
