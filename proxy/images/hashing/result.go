package hashing

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/hashing/spool"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/image"
)

// errImageChanged says that the record has changed since its data was hashed.
var errImageChanged = errors.New("hashing: the image changed while it was hashed")

// result is what this node has found out about the data of a location. It contains no secret, and
// everything that is necessary to store it later, also after a restart.
type result struct {
	ImageID     string
	Record      comparedRecord
	Matches     bool // the data has the hashes of the record, or the record has none
	Complete    bool // add missing hashes to the record, and end its wait for verification
	KeepsTime   bool // see registry.HashedData
	LocationKey chunk.Key
	Node        string // the only node that can read the object, or ""
	Content     registry.VerifiedContent
	Validator   string
	Checksum    string // md5
	Found       string // hash with the algorithm of the record, as algorithm:hex; "": the record has none
	Segments    [][]byte
	Time        time.Time
}

// comparedRecord has the attributes of a record with which the hashes were compared.
type comparedRecord struct {
	Importing                     bool
	Size                          *int64
	Checksum, HashAlgo, HashValue *string
}

func newComparedRecord(m image.Image) comparedRecord {
	return comparedRecord{m.Status == image.Importing, m.Size, m.Checksum, m.HashAlgo, m.HashValue}
}

func (r comparedRecord) equals(o comparedRecord) bool {
	return r.Importing == o.Importing && equal(r.Size, o.Size) && equal(r.Checksum, o.Checksum) && equal(r.HashAlgo, o.HashAlgo) && equal(r.HashValue, o.HashValue)
}

func equal[T comparable](a, b *T) bool { return a == b || a != nil && b != nil && *a == *b }

// completed returns the record with the hashes of the data.
func (r result) completed() comparedRecord {
	c := r.Record
	c.Importing = false
	if c.Checksum == nil || *c.Checksum == "" {
		c.Checksum = &r.Checksum
	}
	if c.HashValue == nil || *c.HashValue == "" {
		c.HashAlgo, c.HashValue = &r.Content.Algo, &r.Content.Hash
	}
	if c.Size == nil {
		c.Size = &r.Content.Size
	}
	return c
}

// newResult returns the result of a job that has hashed all data.
func (s *Service) newResult(j *job, complete bool) result {
	o := j.object
	key := o.Key
	//mutate:false TestKeyProvesDataWithoutItsManifest
	if !hasHash(j.image) { // only the key of its upload proves the data, also after the loss of the manifest
		key = s.cfg.Resolver.HashedKey(o)
	}
	r := result{
		ImageID: j.image.ID, Record: newComparedRecord(j.image), Matches: j.matchesRecord(key), Complete: complete,
		LocationKey: s.cfg.Resolver.LocationKey(j.image, j.location, o.Size, o.Validator), Node: o.OriginNode,
		Content:   registry.VerifiedContent{LocationID: j.location.ID, Algo: s.cfg.HashAlgo, Hash: j.digests.Sum(s.cfg.HashAlgo), Size: o.Size},
		Validator: o.Validator, Checksum: j.digests.Sum("md5"), Segments: j.digests.EncodeManifest(), Time: time.Now(),
		KeepsTime: j.isAudit,
	}
	if a := j.image.HashAlgo; a != nil {
		r.Found = *a + ":" + j.digests.Sum(*a)
	}
	r.Content.Key = string(chunk.ContentKey(r.Content.Algo, r.Content.Hash, r.Content.Size, ""))
	if origin.ProvesManifest(key) {
		r.Content.Key = string(origin.ManifestKey(j.digests.Manifest(), o.Size))
	}
	return r
}

// updateRecord changes the record if it still has the attributes with which the hashes were compared.
func (s *Service) updateRecord(r result, m *image.Image) error {
	//mutate:false TestConcurrentChangeOfImageIsKept
	if !s.isCurrent(r, *m) {
		return errImageChanged
	}
	if !r.Complete {
		return nil
	}
	//mutate:false proxy/api.TestNewLocationIsActiveAfterHashVerification
	if !r.Matches {
		if r.Record.Importing {
			return refuseLocation(m, r.Found)
		}
		return nil
	}
	if m.Status == image.Importing {
		expected, err := m.ExpectedHash()
		//mutate:replace TestLocationOfGlanceIsComparedWithExpectedHash expected.Check(m.DataHash()) != nil => false
		if err != nil || expected.Check(m.DataHash()) != nil { // a service that ignores the property has added the location
			return refuseLocation(m, r.Found)
		}
		m.SetVerifiedHash(expected)
		if err := m.SetStatus(image.Active); err != nil {
			return err
		}
	}
	c := r.completed()
	m.Size, m.Checksum, m.HashAlgo, m.HashValue = c.Size, c.Checksum, c.HashAlgo, c.HashValue
	return nil
}

// refuseLocation queues the image again. The data stays in its store: it may belong to somebody else.
func refuseLocation(m *image.Image, found string) error {
	err := removeLocations(m)
	if _, expects := m.Properties[image.ExpectedHashProperty]; expects && found != "" {
		m.Properties[image.RefusedHashProperty] = found
	}
	return err
}

// isCurrent reports whether the result still fits. Another node may have added the same hashes to the record.
func (s *Service) isCurrent(r result, m image.Image) bool {
	now := newComparedRecord(m)
	if !needsHash(m) || !now.equals(r.Record) && !(r.Matches && now.equals(r.completed())) {
		return false
	}
	return slices.ContainsFunc(m.Locations, func(l image.Location) bool {
		return l.ID == r.Content.LocationID && s.cfg.Resolver.LocationKey(m, l, r.Content.Size, r.Validator) == r.LocationKey
	})
}

// forRegistry returns the result in the form in which the registry stores it.
func (s *Service) forRegistry(r result) registry.HashedData {
	return registry.HashedData{
		ImageID: r.ImageID, Content: r.Content, Validator: r.Validator, Segments: r.Segments, Corrupt: !r.Matches,
		Update: func(m *image.Image) error { return s.updateRecord(r, m) }, ChangesRecord: r.Complete,
		KeepsTime: r.KeepsTime,
	}
}

// forOrigin returns the result in the form in which this node uses it until the registry has it.
func (r result) forOrigin() origin.Unsaved {
	return origin.Unsaved{
		LocationKey: r.LocationKey, Node: r.Node, Content: r.Content, Segments: r.Segments,
		Pin: registry.Pin{LocationID: r.Content.LocationID, Size: r.Content.Size, Validator: r.Validator, Corrupt: !r.Matches},
	}
}

// saveResult stores a result in the registry or, if that does not answer, on disk for SaveUnsaved.
func (s *Service) saveResult(ctx context.Context, r result) error {
	if s.unsaved.count() == 0 { // else the results before it come first
		refused, err := s.cfg.Registry.SaveHashes(ctx, []registry.HashedData{s.forRegistry(r)})
		if err == nil {
			s.cfg.Resolver.ContentSaved(r.Content)
			return refused[0]
		}
		if s.cfg.Spool == nil || image.KindOf(err) != image.Unavailable {
			return err
		}
	}
	return s.keepUnsaved(r)
}

// unsavedBatch is the number of results that one transaction stores.
const unsavedBatch = 50

// errUnsaved says that the result of a job waits for the registry.
var errUnsaved = errors.New("hashing: the registry does not have the result yet")

// unsavedResults are the results that the registry does not have yet, in their order.
type unsavedResults struct {
	mu   sync.Mutex
	list []unsavedResult
}

type unsavedResult struct {
	result
	entry spool.Entry
}

func (u *unsavedResults) add(r unsavedResult) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.list = append(u.list, r)
}

func (u *unsavedResults) count() int {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.list)
}

func (u *unsavedResults) contains(locationID int64) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.ContainsFunc(u.list, func(r unsavedResult) bool { return r.Content.LocationID == locationID })
}

// first returns the oldest results, at most n.
func (u *unsavedResults) first(n int) []unsavedResult {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Clone(u.list[:min(n, len(u.list))])
}

// removeFirst removes the n oldest results.
func (u *unsavedResults) removeFirst(n int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.list = slices.Delete(u.list, 0, n)
}

// loadUnsaved continues with the results of earlier processes.
func (s *Service) loadUnsaved() {
	if s.cfg.Spool == nil {
		return
	}
	damaged, err := s.cfg.Spool.Load(func(e spool.Entry, b []byte) {
		u := unsavedResult{entry: e}
		if err := json.Unmarshal(b, &u.result); err != nil {
			s.cfg.Log.Warn("a stored hash can't be read: the image will be hashed again", "error", errors.Join(err, s.cfg.Spool.Remove(e)))
			return
		}
		s.useUnsaved(u)
	})
	if damaged > 0 || err != nil {
		s.cfg.Log.Warn("some hashes that waited for the database are lost: the images will be hashed again", "damaged", damaged, "error", err)
	}
	if n := s.unsaved.count(); n > 0 {
		s.cfg.Log.Info("hashes from before the start of this node wait for the database", "count", n)
		s.loaded <- struct{}{}
	}
}

// Loaded receives a value if there are results from before the start, so that SaveUnsaved runs at once.
func (s *Service) Loaded() <-chan struct{} { return s.loaded }

// keepUnsaved stores a result on disk. This node uses it at once.
func (s *Service) keepUnsaved(r result) error {
	b, err := json.Marshal(r)
	if err != nil {
		return err
	}
	e, err := s.cfg.Spool.Add(b)
	if err != nil {
		s.lost.Add(1)
		return fmt.Errorf("the database does not answer, and the result can't be stored in data_dir until then: %w", err)
	}
	s.useUnsaved(unsavedResult{r, e})
	return nil
}

func (s *Service) useUnsaved(u unsavedResult) {
	s.unsaved.add(u)
	s.cfg.Resolver.AddUnsaved(u.forOrigin())
}

// SaveUnsaved stores the results that the registry has missed, except outdated ones. One goroutine calls it.
func (s *Service) SaveUnsaved(ctx context.Context) (r registry.Report, err error) {
	for n := unsavedBatch; ; {
		batch := s.unsaved.first(n)
		if len(batch) == 0 {
			return r, nil
		}
		data := make([]registry.HashedData, len(batch))
		for i, u := range batch {
			data[i] = s.forRegistry(u.result)
		}
		refused, err := s.cfg.Registry.SaveHashes(ctx, data)
		switch {
		case err == nil:
		case image.KindOf(err) == image.Unavailable:
			r.Kept = s.unsaved.count()
			r.Seen += r.Kept
			return r, err
		case len(batch) > 1: // find the result that the registry can't store
			n = 1
			continue
		default:
			refused = []error{err}
		}
		for i, u := range batch {
			r.Seen++
			if refused[i] != nil {
				s.cfg.Log.Info("a late hash is dropped, because it no longer fits the image", "image", u.ImageID, "location", u.Content.LocationID, "reason", refused[i])
			} else {
				r.Done++
			}
			s.cfg.Resolver.RemoveUnsaved(u.Content.LocationID)
			if err := s.cfg.Spool.Remove(u.entry); err != nil {
				s.cfg.Log.Warn("a stored hash can't be removed: it is stored again after the next start", "error", err)
			}
		}
		s.unsaved.removeFirst(len(batch))
	}
}

// UnsavedStats describe the results that the registry does not have yet.
type UnsavedStats struct {
	Count  int
	Bytes  int64     // on disk
	Oldest time.Time // zero: there are none
	Lost   int64     // results that could not be stored on disk
}

// UnsavedStats returns the current values.
func (s *Service) UnsavedStats() UnsavedStats {
	st := UnsavedStats{Count: s.unsaved.count(), Lost: s.lost.Load()}
	if s.cfg.Spool != nil {
		st.Bytes = s.cfg.Spool.Size()
	}
	if first := s.unsaved.first(1); len(first) > 0 {
		st.Oldest = first[0].Time
	}
	return st
}
