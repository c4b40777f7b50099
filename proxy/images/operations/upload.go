package operations

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/access/quota"
	"glimpse/proxy/images/hashing"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/images/signature"
	"glimpse/registry"
	"glimpse/registry/base/meter"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/secret"
	"glimpse/registry/base/vfs/gate"
	"glimpse/registry/image"

	"golang.org/x/sync/semaphore"
)

// cleanupTime limits the work for an upload after its request has ended.
const cleanupTime = 30 * time.Second

// Uploader writes new objects to the stores: for uploads, for staged data and for imports.
type Uploader struct {
	locations *Locations
	deleter   *Deleter

	// See Config.
	registry           Registry
	resolver           *origin.Resolver
	reader             *origin.Reader
	stores             *origin.Stores
	cache              Cache
	buffers            origin.Buffers
	hashing            *hashing.Service
	hashLimit          *hashing.Limit
	geometry           chunk.Geometry
	limits             image.Limits
	hashAlgo           string
	hashAfterUpload    bool
	requireFormatMatch bool
	ignoredGPTChecks   []string
	certificates       signature.Certificates
	quotas             *quota.Service
	nodeID             string
	tempDir            string
	leaseRenew         time.Duration
	log                *slog.Logger

	temp          *gate.Gate          // for the parts in tempDir
	commandMemory *semaphore.Weighted // see commandBuffers
	partBytes     atomic.Int64        // of the parts that all uploads are sending

	conversions, earlyConversions *pause.Slots // see maxConversions
}

// Upload is a request to store the data of an image. The caller has checked the permission.
type Upload struct {
	Image     image.Image
	Body      io.Reader   // ends with io.EOF; an image.Error from it is returned unchanged
	Announced int64       // size in bytes; -1: unknown
	Store     string      // "": the default store
	Stores    []string    // further stores that get copies later
	Token     secret.Text // token of the uploading user, for stores that write to the accounts of their users; may be ""
	Request   registry.UploadRequest
	// Expected is the hash that Body must have; "": any. Upload and Stage take it from the image.
	Expected image.FileHash
	// MustBeWhole refuses a file that holds only a part of its disk. Glance accepts such a file.
	MustBeWhole bool
	// Interrupt ends a waiting Read of Body if the upload ends before its body. May be nil.
	Interrupt func()
	// HasLeft reports whether the client has disconnected after its body. It then gets no raw disk. May be nil.
	HasLeft func() bool
	// Progress gets the number of bytes of a raw disk that were written from an existing qcow2 file. May be nil.
	Progress func(bytes int)
}

// Upload stores the body and makes the image active. After an error, the image is queued again, unless it was deleted
// or has another upload. The written data is removed at once or by the reaper.
func (s *Uploader) Upload(ctx context.Context, u Upload) (image.Image, error) {
	// The caller's record may come from a cache, and miss properties that were just set.
	m, err := s.registry.Get(ctx, u.Image.ID)
	if err != nil {
		return image.Image{}, err
	}
	u.Image = m
	if u.Expected, err = m.ExpectedHash(); err != nil {
		return image.Image{}, err
	}
	return s.runAttempt(ctx, u, uploadKind{
		//mutate:replace TestImageWithExpectedHashIsHashedBeforeItIsActive && u.Expected == "" =>
		begin: s.registry.BeginUpload, checked: true, naming: publicIfFree, hashLater: s.hashAfterUpload && u.Expected == "",
		complete: func(ctx context.Context, token string, v registry.Activation, _ received) (image.Image, error) {
			v.VerifiedHash = u.Expected
			return s.registry.CompleteUpload(ctx, token, v)
		},
	})
}

// uploadKind is the difference between an upload that makes its image active, the staging of data, and an import.
type uploadKind struct {
	begin func(ctx context.Context, imageID, store, node string) (registry.Upload, error)
	// checked is false for data that is converted later, and checked after that.
	checked bool
	// staged says that the object does not become a location yet.
	staged bool
	// hashLater says that the image becomes active without md5 and sha512. They follow in the background.
	hashLater bool
	complete  func(ctx context.Context, token string, v registry.Activation, r received) (image.Image, error)
	naming    naming
	// obstacle says why the data, which replaces a staged qcow2 file, is not the raw disk in that file.
	obstacle string
}

func (s *Uploader) runAttempt(ctx context.Context, u Upload, kind uploadKind) (image.Image, error) {
	st, err := s.uploadStore(u)
	if err != nil {
		return image.Image{}, err
	}
	hasFormats := u.Image.DiskFormat != nil && u.Image.ContainerFormat != nil
	if !hasFormats && !kind.staged {
		return image.Image{}, image.Errorf(image.Invalid, "Properties disk_format, container_format must be set prior to saving data.")
	}
	kind.checked = kind.checked && hasFormats
	//mutate:replace cmd/glimpse/node.TestConfiguredChecksApplyToUploads , expected: u.Expected =>
	a := &attempt{s: s, u: u, uploadKind: kind, st: st, expected: u.Expected}
	if kind.obstacle != "" {
		a.converted, a.replaces = &registry.Conversion{Obstacle: kind.obstacle}, true
	} else if kind.checked && !kind.staged && s.StoresDisk(u.Image, append(slices.Clip(u.Stores), st.ID)) {
		a.hasDisk, a.naming = true, privateName // the disk gets the name
	}
	if kind.checked {
		if a.signed, err = s.newVerifier(ctx, u); err != nil && !kind.staged {
			return image.Image{}, err
		}
		//mutate:delete TestSignedImageIsHashedBeforeItIsActive
		a.hashLater = a.hashLater && a.signed == nil
	}
	if a.up, err = kind.begin(registry.WithUploadRequest(ctx, u.Request), u.Image.ID, st.ID, s.nodeID); err != nil {
		return image.Image{}, err
	}
	m, err := a.run(ctx)
	if err != nil {
		a.abandon(ctx)
		return image.Image{}, err
	}
	return m, nil
}

// uploadStore returns the store for an upload, after all checks that are possible before the image is changed.
func (s *Uploader) uploadStore(u Upload) (*origin.Store, error) {
	id := u.Store
	id = cmp.Or(id, s.stores.DefaultID())
	st := s.stores.ByID(id)
	switch {
	case id == "":
		return nil, image.Errorf(image.Gone, "This service takes no uploads.")
	case st == nil:
		return nil, image.Errorf(image.Invalid, "Store %.64q is not configured.", id)
	case st.ReadOnly:
		return nil, image.Errorf(image.Gone, "Store %s takes no uploads.", id)
	case u.Announced > s.limits.SizeCap:
		return nil, tooLarge(s.limits)
	}
	return st, nil
}

func tooLarge(limits image.Limits) error {
	return image.Errorf(image.TooLarge, "Image exceeds the size limit of %d bytes.", limits.SizeCap)
}

// attempt is a running upload.
type attempt struct {
	uploadKind
	s  *Uploader
	u  Upload
	st *origin.Store
	up registry.Upload

	expected  image.FileHash       // of the data; "" for a raw disk from another upload
	signed    *signature.Verifier  // nil if the image is not signed
	hasDisk   bool                 // the store keeps the raw disk in the data, if the data is a qcow2 file
	file      *storedFile          // gets the data while it arrives; may be nil
	converted *registry.Conversion // nil unless the store wants a raw disk
	source    *storedFile          // of this disk
	replaces  bool                 // the object takes the place of another one, so that it needs no quota
	patience  time.Duration        // see CopyOptions
	space     *quota.Space         // storage that the quota allows
	out       backends.Writer
	meter     *meter.Meter // of the transfer, for the writes to out; may be nil
	keep      chunk.Writer
	unknown   bool  // the answer of the registry was lost, so no data may be removed
	committed bool  // the object has its final name, or may have it
	nameErr   error // of the registry, when the store asked it for a name
}

// stored describes an object that its store has committed.
type stored struct {
	at   backends.Locator
	info backends.Info
	received
}

// content returns the hash, the size and the cache key of the data, for the registry.
func (o stored) content() registry.VerifiedContent {
	algo, hash, _ := o.key.Hash()
	return registry.VerifiedContent{Algo: algo, Hash: hash, Size: o.size, Key: string(o.key)}
}

// run stores the body and completes the upload in the registry.
func (a *attempt) run(parent context.Context) (image.Image, error) {
	if a.hasDisk {
		return a.runWithDisk(parent)
	}
	o, err := a.storeLeased(parent)
	if err != nil {
		return image.Image{}, err
	}
	return a.finish(parent, o)
}

// finish completes the upload in the registry, with a context that neither the client nor the lease can cancel. So no
// upload is completed by half.
func (a *attempt) finish(parent context.Context, o stored) (image.Image, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(parent), cleanupTime)
	defer cancel()
	m, err := a.activate(ctx, o)
	if err != nil {
		return image.Image{}, err
	}
	a.publish(m, o)
	if o.late {
		a.s.hashing.Wake() // the chunks are in the cache now
	}
	a.s.locations.Share(ctx, m)
	return m, nil
}

// storeLeased runs store under the lease.
func (a *attempt) storeLeased(parent context.Context) (o stored, err error) {
	err = a.writeLeased(parent, func(ctx context.Context) (err error) {
		if a.u.Interrupt != nil {
			// The end of the context must not interrupt later requests on the connection.
			defer context.AfterFunc(ctx, a.u.Interrupt)()
		}
		o, err = a.store(ctx)
		return err
	})
	return o, err
}

// writeLeased calls write, and renews the lease meanwhile. The renewal ends before the attempt is completed.
// Otherwise the registry would answer that the attempt is over, and the renewal would cancel it.
func (a *attempt) writeLeased(parent context.Context, write func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(parent)
	defer cancel(nil)
	stop := a.renew(ctx, cancel)
	err := write(ctx)
	cause := context.Cause(ctx)
	stop()
	if err != nil && image.KindOf(cause) == image.Gone {
		return cause // the cause says more than the error that it led to
	}
	// The reaper removes the unfinished object of an expired attempt, and the store may notice that before the renewal.
	if errors.Is(err, errWrite) {
		over := a.s.registry.RenewUpload(ctx, a.up.Token)
		if image.KindOf(over) == image.Gone {
			return over
		}
	}
	return err
}

// renew renews the lease until stop is called. It cancels the upload if the registry answers that the attempt is over.
func (a *attempt) renew(ctx context.Context, cancel context.CancelCauseFunc) (stop func()) {
	failing := false
	return pause.Every(ctx, a.s.leaseRenew, func(ctx context.Context) {
		err := a.s.registry.RenewUpload(ctx, a.up.Token)
		if image.KindOf(err) == image.Gone {
			cancel(image.Wrap(image.Gone, err, "The image was deleted, or its upload ended, while data was being received."))
		} else if err != nil && !failing && ctx.Err() == nil {
			a.s.log.Warn("the lease of an upload could not be renewed: the node keeps trying", "image", a.up.ImageID, "error", err)
		}
		failing = err != nil
	})
}

// store receives the body and commits it in the image store.
func (a *attempt) store(ctx context.Context) (stored, error) {
	if err := a.create(ctx); err != nil {
		return stored{}, err
	}
	a.keep = a.s.newWriter(a.up.Token, a.st.ID, a.st.MemoryOnly || a.hasDisk)
	if w, ok := a.keep.(chunk.SharingWriter); ok {
		w.SetPurpose(chunk.BackgroundPurpose(a.u.Image.Properties))
	}
	got, err := a.receive(ctx)
	if err != nil {
		return stored{}, err
	}
	// The import judges staged data, because the image may change before.
	got.verified, err = a.checkSignature()
	//mutate:false TestSignatureOfUploadIsVerified
	if err != nil && !a.staged {
		return stored{}, err
	}
	if a.checked && !a.staged {
		if got.virtual, err = a.s.checkFormat(a.u.Image, got.format, got.size); err != nil {
			return stored{}, err
		}
	}
	if err = got.checkTables(); err != nil {
		return stored{}, err
	}
	if a.source != nil {
		if err = checkDisk(got.format); err != nil {
			return stored{}, err
		}
		if err = a.source.awaitStored(ctx); err != nil {
			return stored{}, err
		}
	}
	at, err := a.commit(ctx)
	if err != nil {
		return stored{}, err
	}
	info, err := a.st.Backend.Stat(ctx, at)
	if err != nil {
		return stored{}, origin.Unavailable(err)
	}
	o := stored{at: at, info: info, received: got}
	return o, a.checkOtherTables(ctx, o)
}

// create reserves storage and begins the object. Its key has the token of the attempt, so neither another attempt nor
// a Glance on the same store ever writes an object with this key. The registry records the locator before the store
// holds any data, so that the reaper finds it after a crash.
func (a *attempt) create(ctx context.Context) (err error) {
	outlast := func(fn func() error) error { return fn() }
	if a.source != nil { // the client has sent the data, and waits
		outlast = func(fn func() error) error { return registry.OutlastOutage(ctx, fn) }
	}
	if !a.replaces {
		if err := outlast(func() (err error) {
			if a.source != nil {
				return a.s.quotas.ReserveAll(ctx, a.up.Token, a.u.Image.OwnerID(), a.u.Announced)
			}
			a.space, err = a.s.quotas.Reserve(ctx, a.up.Token, a.u.Image.OwnerID(), a.u.Announced)
			return err
		}); err != nil {
			return err
		}
	}
	a.meter = meter.Of(ctx)
	token, wait := secret.Text(a.u.Token.Reveal()), a.meter.Begin(meter.Store)
	a.out, err = backends.CreateAsUser(ctx, a.st.Backend, token, a.up.ImageID+"-"+a.up.Token, a.u.Announced)
	wait.End()
	if err != nil {
		return a.writeError(err)
	}
	if err := outlast(func() error {
		return a.s.registry.SaveLocator(ctx, a.up.Token, secret.Text(a.out.Locator().Reveal()))
	}); err != nil {
		return err
	}
	if err := a.prepareName(ctx); err != nil {
		return err
	}
	// Holes arrive as zeros. So all zeros of a copy become holes, and no copy outgrows its source.
	isCopy := len(a.u.Image.Locations) > 0
	if w, ok := a.out.(backends.SparseWriter); ok && (isCopy || a.st.StoreRaw || a.converted.IsDisk()) {
		w.LeaveHoles()
	}
	if _, err := a.out.Write(nil); err != nil {
		return a.writeError(err)
	}
	return nil
}

// activate completes the upload in the registry.
func (a *attempt) activate(ctx context.Context, o stored) (image.Image, error) {
	v := a.activation(o)
	return a.completeRecord(ctx, func() (image.Image, error) { return a.complete(ctx, a.up.Token, v, o.received) })
}

// activation returns the results of the upload.
func (a *attempt) activation(o stored) registry.Activation {
	c := o.content()
	return registry.Activation{
		Size: o.size, VirtualSize: o.virtual, Checksum: o.md5, HashAlgo: c.Algo, HashValue: c.Hash, HashLater: o.late,
		URL: secret.Text(o.at.Reveal()), Metadata: a.s.stores.Metadata(a.st, o.at, nil), Validator: o.info.Validator, Key: c.Key,
		Segments: o.manifest, Node: a.holder(), Converted: a.converted,
	}
}

// completeRecord calls complete, which adds the stored data to the record. It tries again until
// ctx ends if the database does not answer. If an answer is lost, the state of the upload shows
// whether the call has succeeded. If that is unknown too, no data is removed.
func (a *attempt) completeRecord(ctx context.Context, complete func() (image.Image, error)) (m image.Image, err error) {
	a.unknown = true
	lost := false // the answer of an earlier call
	err = registry.OutlastOutage(ctx, func() (err error) {
		m, err = complete()
		k := image.KindOf(err)
		refused := k != image.Unavailable && k != image.Internal
		switch {
		case err == nil:
			return nil
		case refused && !lost:
			a.unknown = false
			return err
		}
		lost = true
		again, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTime)
		defer cancel()
		// A location with the name of the object is no proof: a Glance can have written it.
		up, _, gerr := a.s.registry.LoadUpload(again, a.up.Token)
		if gerr == nil && (up.State == registry.UploadDone || up.State == registry.UploadStaged) {
			if m, gerr = a.s.registry.Get(again, a.up.ImageID); gerr == nil {
				return nil
			}
		}
		a.unknown = !refused || gerr != nil
		return err
	})
	return m, err
}

// holder returns the id of this node if the data is in a folder that only this node has.
func (a *attempt) holder() string {
	if a.st.Unshared {
		return a.s.nodeID
	}
	return ""
}

// publish makes the cached chunks readable without the registry and the store. So each acknowledged upload is cached.
func (a *attempt) publish(m image.Image, o stored) {
	if a.staged {
		a.publishStaged(m, o)
		return
	}
	i := slices.IndexFunc(m.Locations, func(l image.Location) bool { return l.URL.Reveal() == o.at.Reveal() })
	if o.size == 0 || i < 0 {
		a.keep.Cancel()
		return
	}
	l := m.Locations[i]
	c := o.content()
	c.LocationID = l.ID
	a.keep.Publish(a.s.resolver.AddUpload(m, l, a.st, c, o.info.Validator))
}

// abandon reverts the attempt. It uses its own context, because the client may have disconnected.
func (a *attempt) abandon(parent context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(parent), cleanupTime)
	defer cancel()
	if a.keep != nil {
		a.keep.Cancel()
	}
	if a.unknown {
		return // the reaper decides after the end of the lease
	}
	var left error // reason why data may be left in the store
	if a.out != nil {
		left = a.out.Cancel()
	}
	//mutate:replace TestImageIsQueuedAfterCancelHasTimedOut && left == nil =>
	clean := !a.committed && left == nil
	// A silent store has used up ctx. The image must be queued anyway.
	record, cancel := context.WithTimeout(context.WithoutCancel(parent), cleanupTime)
	defer cancel()
	err := a.s.registry.AbortUpload(record, a.up.Token, clean)
	if err == nil && !clean {
		err = a.s.deleter.dispose(ctx, a.up)
	}
	if err != nil {
		a.s.log.Log(ctx, registry.LogLevel(err), "the data of a failed upload could not be removed: the reaper tries again", "image", a.up.ImageID, "store", a.st.ID, "error", errors.Join(left, err))
	}
}
