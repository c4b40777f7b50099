package operations

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"time"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/access/quota"
	"glimpse/proxy/images/hashing"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/meter"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// ErrHasIt says that the store already has the image.
var ErrHasIt = errors.New("the store has the image already")

// errConverted says that the image has become a raw disk while its former data was copied.
var errConverted = errors.New("the image was converted")

// Copier reads the data that an image has already: to copy, convert, rename, repair or verify it. It writes through
// the Uploader.
type Copier struct {
	uploader  *Uploader
	locations *Locations

	// See Config.
	registry         Registry
	resolver         *origin.Resolver
	reader           *origin.Reader
	stores           *origin.Stores
	cache            Cache
	hashLimit        *hashing.Limit
	geometry         chunk.Geometry
	limits           image.Limits
	hashAlgo         string
	quotas           *quota.Service
	copyThroughCache bool
	nodeID           string
	log              *slog.Logger
}

// Copy copies an active or deactivated image to another store. It verifies the data while it reads it from the store with
// the greatest weight, commits it if it is correct, and adds the location to the record. After an error, the record is
// unchanged, and the written data is removed at once or by the reaper.
func (s *Copier) Copy(ctx context.Context, m image.Image, store string, progress func(bytes int)) error {
	if m.Status != image.Active && m.Status != image.Deactivated {
		return image.Errorf(image.Conflict, "Image %s is in status '%s', not active.", m.ID, m.Status)
	}
	u, o := Upload{Image: m, Store: store}, CopyOptions{Progress: progress}
	// A deactivated image may be under investigation, so it keeps its file.
	//mutate:replace TestCopyKeepsFileAndReadersOfDeactivatedImage m.Status == image.Deactivated => false
	if m.Status == image.Deactivated || !s.uploader.StoresDisk(m, []string{store}) {
		return s.CopyImport(ctx, u, o)
	}
	obstacle := s.CopyAsDisk(ctx, u, []string{store}, o)
	if obstacle == nil {
		return nil
	}
	err := s.CopyImport(ctx, u, o)
	if err == nil {
		s.NoteObstacle(ctx, m.ID, obstacle)
	}
	return err
}

// findCopyTarget returns a store that can get a copy of an image.
func (s *Copier) findCopyTarget(m image.Image, store string) (*origin.Store, error) {
	st := s.stores.ByID(store)
	switch {
	case st == nil:
		return nil, image.Errorf(image.Invalid, "Store %.64q is not configured.", store)
	case st.ReadOnly || st.Backend.Caps().ReadOnly:
		return nil, image.Errorf(image.Invalid, "Store %q takes no images.", store)
	case len(s.stores.In(m, store)) > 0:
		return nil, ErrHasIt
	}
	return st, nil
}

// CopyOptions connect a copy with its import.
type CopyOptions struct {
	Progress func(bytes int)
	// Change changes the record together with the new location. nil: nothing else changes.
	Change func(*image.Image) error
	// Wait gets each part of the data before the store, and can delay it. May be nil.
	Wait func(data []byte) error
	// Optional says that no user has asked for the copy. It must then fit into the quota completely.
	Optional bool
	// Record replaces Change. It must call RecordCopy, on any node. May be nil.
	Record func(context.Context, CopyResult) (image.Image, error)
	// Patience is the time for which transferred data waits for the database, if that is longer than for an upload.
	Patience time.Duration
}

// CopyImport is Copy for an import. The image may have the status importing if it has a location. The status must not
// change meanwhile. u needs no Body. The store gets the data as it is; see CopyAsDisk.
func (s *Copier) CopyImport(ctx context.Context, u Upload, o CopyOptions) error {
	m := u.Image
	st, err := s.findCopyTarget(m, u.Store)
	if err != nil {
		return err
	}
	if limit := s.limits.Locations; limit >= 0 && len(m.Locations) >= limit {
		return errTooManyLocations(m)
	}
	if o.Optional && m.Size != nil { // opening the source already sends data over the WAN
		if err := s.quotas.CheckRoom(ctx, m.OwnerID(), *m.Size); err != nil {
			return err
		}
	}
	t, err := s.openCopySource(ctx, m, st)
	if err != nil {
		return err
	}
	defer t.close()
	up, err := s.registry.BeginCopy(ctx, m.ID, st.ID, s.nodeID)
	if err != nil {
		return err
	}
	u.Announced = t.Object.Size
	a := &attempt{naming: publicIfFree, s: s.uploader, u: u, st: st, up: up, patience: o.Patience}
	if err = s.copy(ctx, a, t, o); err == nil {
		return nil
	}
	a.abandon(ctx)
	if errors.Is(err, errConverted) {
		if u.Image, err = s.registry.Get(ctx, m.ID); err == nil {
			return s.CopyImport(ctx, u, o)
		}
	}
	return err
}

func errTooManyLocations(m image.Image) error {
	return image.Errorf(image.TooLarge, "Image %s has %d locations, no more are allowed.", m.ID, len(m.Locations))
}

// copy writes the data and adds the location.
func (s *Copier) copy(parent context.Context, a *attempt, t *copySource, o CopyOptions) error {
	var at backends.Locator
	p := s.newProofWithHash(a.u.Image, t.Resolved)
	err := a.writeLeased(parent, func(ctx context.Context) (err error) {
		at, err = s.transfer(ctx, a, t, p, o)
		return err
	})
	if err != nil {
		return err
	}
	// A complete copy is kept, even if the caller has left.
	after, release := pause.Outlive(parent, cleanupTime)
	defer release()
	after, stop := context.WithTimeout(after, max(cleanupTime, a.patience))
	defer stop()
	m, err := s.recordCopy(after, a, at, o)
	if err != nil {
		return err
	}
	//mutate:delete TestCopyKeepsFileAndReadersOfDeactivatedImage
	s.locations.Share(after, m)
	isNew := func(l image.Location) bool { return l.URL.Reveal() == at.Reveal() }
	if err := p.passHashOn(after, m, isNew); err != nil {
		s.log.Warn("the stored information about a copy was not saved; it is determined again later", "image", m.ID, "error", err)
	}
	return nil
}

// transfer writes the data, and commits it when it is verified.
func (s *Copier) transfer(
	ctx context.Context, a *attempt, t *copySource, p *verifier, o CopyOptions,
) (backends.Locator, error) {
	m := a.u.Image
	if a.replaces = o.Optional; o.Optional {
		//mutate:false TestCopyReservesItsStorage
		if err := s.quotas.ReserveAll(ctx, a.up.Token, m.OwnerID(), a.u.Announced); err != nil {
			return backends.Locator{}, err
		}
	}
	return a.writeObject(ctx, func(ctx context.Context, w io.Writer) error {
		if err := t.writeTo(ctx, io.MultiWriter(waitingWriter(o.Wait), p, w, progressWriter(o.Progress))); err != nil {
			return err
		}
		return p.requireGood(ctx)
	})
}

// filler writes all data of an object. It returns an error unless all of it is correct.
type filler = func(context.Context, io.Writer) error

// writeObject creates, fills and commits an object whose data no cache keeps.
func (a *attempt) writeObject(ctx context.Context, fill filler) (at backends.Locator, err error) {
	if err := a.create(ctx); err != nil {
		return at, err
	}
	if w, ok := a.out.(backends.PartWriter); ok {
		release, err := a.s.reader.ReservePart(ctx, min(w.PartSize(), a.u.Announced))
		if err != nil {
			return at, err
		}
		defer release()
		a.s.reader.LendParts(a.st, w)
	}
	if err := fill(ctx, refusing{a}); err != nil {
		return at, err
	}
	return a.commit(ctx)
}

// waitingWriter is a writer that only delays bytes.
type waitingWriter func([]byte) error

func (f waitingWriter) Write(b []byte) (int, error) {
	if f == nil {
		return len(b), nil
	}
	return len(b), f(b)
}

// requireGood returns an error unless the data that was read for a copy is correct.
func (p *verifier) requireGood(ctx context.Context) error {
	v, err := p.conclude(ctx)
	//mutate:false cmd/glimpse/commands.TestDamagedDataFailsCommandsAndIsNotCopied
	if err == nil && !v.Good() {
		return image.Wrap(image.Unavailable, origin.ErrBadData, "The image's data is damaged: it is not copied.")
	}
	return err
}

// refusing marks the errors of the writer: reading and writing happen in one loop, and either store can fail.
type refusing struct{ a *attempt }

func (r refusing) Write(b []byte) (int, error) {
	defer r.a.meter.Begin(meter.Store).End()
	n, err := r.a.out.Write(b)
	return n, r.a.writeError(err)
}

// recordCopy adds the location to the record.
func (s *Copier) recordCopy(ctx context.Context, a *attempt, at backends.Locator, o CopyOptions) (image.Image, error) {
	m := a.u.Image
	c := CopyResult{
		Token: a.up.Token, Holder: a.holder(), Store: a.st.ID, Status: m.Status, DiskFormat: m.DiskFormat,
		MaxLocations: s.limits.Locations,
		Location:     image.Location{URL: secret.Text(at.Reveal()), Metadata: s.stores.Metadata(a.st, at, nil), Status: string(image.Active)},
	}
	tries := 0
	return a.completeRecord(ctx, func() (image.Image, error) {
		if tries++; tries > 1 { // the lease may have expired meanwhile
			if err := s.registry.RenewUpload(ctx, c.Token); err != nil {
				return image.Image{}, err
			}
		}
		if o.Record != nil {
			return o.Record(ctx, c)
		}
		return s.RecordCopy(ctx, c, o.Change)
	})
}

// CopyResult describes a copy that its store has committed.
type CopyResult struct {
	Token, Holder, Store string // see registry.Uploads.CompleteCopy
	Location             image.Location
	MaxLocations         int
	// The image must still have these values.
	Status     image.Status
	DiskFormat *string
}

// CopyRefusals returns the errors of RecordCopy that CopyImport and its callers must recognize.
func CopyRefusals() []error { return []error{ErrHasIt, errConverted} }

// RecordCopy adds the location of a copy to the record. fn makes further changes, and may be nil.
func (s *Copier) RecordCopy(ctx context.Context, c CopyResult, fn func(*image.Image) error) (image.Image, error) {
	return s.registry.CompleteCopy(ctx, c.Token, c.Holder, func(m *image.Image) error {
		switch {
		//mutate:false TestRefusedCopyLeavesNothing
		case m.Status != c.Status:
			return image.Errorf(image.Conflict, "Image %s is in status '%s', not %s.", m.ID, m.Status, c.Status)
		//mutate:false TestCopyDuringConversionHasTheNewData
		case m.DiskFormat != nil && c.DiskFormat != nil && *m.DiskFormat != *c.DiskFormat:
			return image.Wrap(image.Conflict, errConverted, "The image was converted during the copy.")
		case len(s.stores.In(*m, c.Store)) > 0: // another copy was faster
			return image.Wrap(image.Conflict, ErrHasIt, "Another copy was faster.")
		//mutate:false TestRefusedCopyLeavesNothing
		case c.MaxLocations >= 0 && len(m.Locations) >= c.MaxLocations:
			return errTooManyLocations(*m)
		}
		m.Locations = append(m.Locations, c.Location)
		if fn != nil {
			return fn(m)
		}
		return nil
	})
}

// StoreAgain writes the correct data of the location l to a new object in the same store, and reads it again. Then one
// transaction adds the new location. With replace, the transaction also removes l. The reaper deletes the damaged object days
// later. fill writes the data, and returns an error unless all of it is correct. After an error, the record is unchanged, and the
// written data is removed at once or by the reaper.
func (s *Copier) StoreAgain(
	ctx context.Context, m image.Image, l image.Location, t origin.Audited, replace bool, fill filler,
) error {
	return s.storeAgain(ctx, m, l, t, replacement{removesOld: replace}, fill)
}

// replacement says what happens to the old object, and which name the new one gets.
type replacement struct {
	removesOld bool
	naming     naming
}

func (s *Copier) storeAgain(
	ctx context.Context, m image.Image, l image.Location, t origin.Audited, r replacement, fill filler,
) error {
	if limit := s.limits.Locations; !r.removesOld && limit >= 0 && len(m.Locations) >= limit {
		return errTooManyLocations(m)
	}
	up, err := s.registry.BeginCopy(ctx, m.ID, t.Store.ID, s.nodeID)
	if err != nil {
		return err
	}
	a := &attempt{s: s.uploader, u: Upload{Image: m, Store: t.Store.ID, Announced: t.Object.Size}, st: t.Store, up: up, replaces: true}
	a.naming = r.naming
	v := registry.Activation{Size: t.Object.Size, HashAlgo: t.Content.Algo, HashValue: t.Content.Hash, Key: t.Content.Key, Node: a.holder()}
	var at backends.Locator
	err = a.writeLeased(ctx, func(ctx context.Context) (err error) { at, v.Validator, err = s.writeWith(ctx, a, t, fill); return err })
	if err == nil {
		v.URL, v.Metadata = secret.Text(at.Reveal()), s.stores.Metadata(a.st, at, l.Metadata)
		err = a.recordReplacement(ctx, l, r.removesOld, v)
	}
	if err != nil {
		a.abandon(ctx)
		return err
	}
	s.resolver.Forget(l.ID)
	return nil
}

// writeWith writes and commits the object, and proves that the store returns the right data.
func (s *Copier) writeWith(
	ctx context.Context, a *attempt, t origin.Audited, fill filler,
) (at backends.Locator, validator string, err error) {
	if at, err = a.writeObject(ctx, fill); err != nil {
		return at, "", err
	}
	info, err := a.st.Backend.Stat(ctx, at)
	if err != nil {
		return at, "", origin.Unavailable(err)
	}
	written := t.Resolved
	written.Locator, written.Object.Validator = origin.Locator(a.u.Image.ID, image.Location{URL: secret.Text(at.Reveal())}), info.Validator
	p := s.newProof(a.u.Image, written)
	if _, err := s.reader.ReadAll(ctx, written, p); err != nil {
		return at, "", err
	}
	v, err := p.conclude(ctx)
	//mutate:false proxy/services/auditing.TestReplacementIsReadBeforeItIsUsed
	if err == nil && !v.Good() {
		err = image.Wrap(image.Unavailable, origin.ErrBadData, "The store returns other data than it has received.")
	}
	return at, info.Validator, err
}

// recordReplacement adds the location of the new object. With replace, it removes the location l.
func (a *attempt) recordReplacement(parent context.Context, l image.Location, replace bool, v registry.Activation) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(parent), cleanupTime)
	defer cancel()
	if !replace {
		l = image.Location{}
	}
	m, err := a.completeRecord(ctx, func() (image.Image, error) { return a.s.registry.ReplaceLocation(ctx, a.up, l, v) })
	if err == nil {
		a.s.locations.Share(ctx, m)
	}
	return err
}
