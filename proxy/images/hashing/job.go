package hashing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

// job is one object that is being hashed. One goroutine at a time uses its digests.
type job struct {
	object   chunk.Object
	digests  *Digests
	image    image.Image
	location image.Location
	isAudit  bool
	isGone   bool // the registry has refused the result, because the image is deleted
}

// NewDigestsFor returns Digests with the hashes that the record of an image has or will get.
func (s *Service) NewDigestsFor(m image.Image, o chunk.Object) *Digests {
	algorithms := []string{"md5", s.cfg.HashAlgo}
	if a := m.HashAlgo; a != nil {
		algorithms = append(algorithms, *a)
	}
	return NewDigests(s.cfg.Limit, s.cfg.Geometry, s.cfg.Geometry.ChunkCount(o.Size), algorithms...)
}

// newDigestsForReaders omits md5 if the record has it beside a stronger hash. Readers wait for these digests, and md5
// would double their processor time.
func (s *Service) newDigestsForReaders(m image.Image, o chunk.Object) *Digests {
	d := s.NewDigestsFor(m, o)
	if hasHashValue(m) && *m.HashAlgo != "md5" && m.Checksum != nil && *m.Checksum != "" {
		delete(d.hashes, "md5")
	}
	return d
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
		if r.Record.Importing { // no client has got this data
			s.cfg.Cache.Drop(j.object.Key)
			s.cfg.Resolver.Forget(j.location.ID)
		} else {
			// The mark cuts downloads, so all nodes must refuse their rest before. Afterwards, they must read the mark.
			s.Reject(ctx, j.object)
			defer s.ReportMark(ctx, j.object)
		}
	}
	if err := s.saveResult(ctx, r); err != nil {
		j.isGone = image.KindOf(err) == image.NotFound
		return ignoreNotFound(err)
	}
	if !r.Matches {
		return nil
	}
	s.matched.Add(1)
	l, err := s.cfg.Resolver.ResolveLocation(ctx, j.image, j.location)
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
	if hasHashValue(m) {
		if sum := d.Sum(*m.HashAlgo); sum != "" && !strings.EqualFold(*m.HashValue, sum) {
			return false
		}
	}
	md5 := d.Sum("md5")
	return m.Checksum == nil || *m.Checksum == "" || md5 == "" || strings.EqualFold(*m.Checksum, md5)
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
	for _, l := range s.cfg.Resolver.InReadOrder(m) {
		// The previous location may have changed the record.
		if m, err = s.cfg.Registry.Get(ctx, imageID); err != nil {
			return err
		}
		if s.unsaved.contains(l.ID) {
			return errUnsaved
		}
		before, err := s.cfg.Resolver.ResolveLocation(ctx, m, l)
		if err != nil {
			return err
		}
		err = s.hashLocation(ctx, m, l, before)
		if errors.Is(err, chunk.ErrChanged) { // checkChanged may have accepted the present object
			if now, rerr := s.cfg.Resolver.ResolveLocation(ctx, m, l); rerr == nil && now.Object.Key != before.Object.Key {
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
	j := &job{object: r.Object, image: m, location: l, digests: s.NewDigestsFor(m, r.Object)}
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
		info, err := s.cfg.Resolver.StatObject(ctx, r)
		//mutate:false TestSickNodeLosesNoLocation
		if err != nil && s.cfg.Reader.FailsOnlyHere(ctx, r, err) {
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
	a, err := s.cfg.Resolver.ResolveForAudit(ctx, m, l)
	if err != nil {
		return err
	}
	now, err := s.cfg.Resolver.StatObject(ctx, a.Resolved)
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
		//mutate:false proxy/images/operations.TestReplacedDataFollowsItsRecord
		if err != nil || !equal(current.HashValue, m.HashValue) {
			return cmp.Or(err, origin.ErrBadData)
		}
		a.Object.Key = s.cfg.Resolver.LocationKey(m, l, p.Size, p.Validator) // the former key can have the former data
	} else if now.Validator == a.Pin.Validator {
		again, err := s.cfg.Resolver.StatObject(ctx, a.Resolved)
		if err != nil || again.Validator == now.Validator || again.Size != now.Size {
			return cmp.Or(err, chunk.ErrChanged) // another reason than the validator
		}
		p.Validator = "" // several servers answer, each with its own validators
	}
	if !hasHash(m) {
		return s.replacePin(ctx, p)
	}
	d := s.NewDigestsFor(m, a.Object)
	if _, err := s.cfg.Reader.ReadAll(ctx, a.ProvenByHash(), d); err != nil {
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
	s.cfg.Resolver.Forget(p.LocationID)
	return err
}

// hasHash reports whether the record contains a hash that can be computed.
func hasHash(m image.Image) bool { return hasHashValue(m) || m.Checksum != nil && *m.Checksum != "" }

func hasHashValue(m image.Image) bool {
	return m.HashAlgo != nil && m.HashValue != nil && *m.HashValue != "" && algorithms[*m.HashAlgo] != nil
}

// SaveDigests stores the hash and the manifest of a location, which prove its chunks. They must match the record.
func (s *Service) SaveDigests(ctx context.Context, m image.Image, l image.Location, o chunk.Object, d *Digests) error {
	j := &job{object: o, image: m, location: l, digests: d}
	return j.finish(ctx, s, false)
}

// AddHashes is SaveDigests for an audit, and also adds the hashes to the record. updated_at stays, because no user
// has changed the image, and scripts expire images by that time.
func (s *Service) AddHashes(ctx context.Context, m image.Image, l image.Location, o chunk.Object, d *Digests) error {
	d.Finish()
	j := &job{object: o, image: m, location: l, digests: d, isAudit: true}
	return j.finish(ctx, s, true)
}
