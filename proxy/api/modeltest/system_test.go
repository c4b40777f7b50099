package modeltest

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/sha512"
	"encoding/hex"
	"errors"
	"io"
	"math/rand/v2"
	"path"
	"runtime"
	"time"
	"uuid"

	"glimpse/backends"
	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/operations"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/sqltest"
)

// imageModel is the expected state of an image.
type imageModel struct {
	id         string
	status     image.Status // image.Deleted after a delete
	data       []byte       // only while the status is active or deactivated
	fromGlance bool         // true: the data was written by writeObject
}

func (e *imageModel) isReadable() bool {
	return e.status == image.Active || e.status == image.Deactivated
}

// system is a node and its expected state.
type system struct {
	*node
	images            []*imageModel
	possibleLeftovers map[string]bool // objects of Glance that a delete with faults may have left
}

func newSystem(t testingT, dir string, o options) *system {
	return &system{node: newNode(t, dir, o), possibleLeftovers: map[string]bool{}}
}

// randomContent returns random data. The chunks in the bit mask zeros contain only zeros.
func randomContent(seed uint8, size, step int64, zeros uint64) []byte {
	b := make([]byte, size)
	r := rand.NewChaCha8([32]byte{seed})
	_, _ = r.Read(b)
	for i := range 64 {
		if at := int64(i) * step; zeros>>i&1 == 1 && at < size {
			clear(b[at:min(at+step, size)])
		}
	}
	return b
}

func (w *system) newContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), testkit.WaitLimit)
}

// createImage creates a queued image. It returns nil if a fault has prevented that.
func (w *system) createImage() *imageModel { w.t.Helper(); return w.createImageOf("raw") }

func (w *system) createImageOf(format string) *imageModel {
	w.t.Helper()
	ctx, cancel := w.newContext()
	defer cancel()
	e := &imageModel{id: uuid.New().String(), status: image.Queued}
	before := w.faults.triggeredCount()
	_, err := w.writes.Create(ctx, image.Image{
		ID: e.id, Status: image.Queued, Visibility: image.Private, Owner: new("p"), DiskFormat: &format, ContainerFormat: new("bare"),
	})
	if err != nil {
		w.requireFault("create", before, err)
		if _, gerr := w.registry.Get(ctx, e.id); gerr != nil {
			return nil
		}
	}
	w.images = append(w.images, e)
	return e
}

// requireFault fails the test unless a call has failed since before, or the node is dead.
func (w *system) requireFault(what string, before int, err error) {
	w.t.Helper()
	if w.faults.triggeredCount() == before && !w.faults.isDead() {
		w.t.Fatalf("%s failed without a fault: %v", what, err)
	}
}

// uploadBody describes the data that a client sends.
type uploadBody struct {
	data          []byte
	disk          []byte // raw disk in data that the store keeps instead; nil: it keeps the data
	declaredSize  int64
	endsWithError bool                     // true: the body ends with an error instead of io.EOF
	actionOffset  int64                    // number of bytes before action runs
	action        func(context.CancelFunc) // runs while the upload is in progress
}

// stored returns the data that the image gets.
func (b uploadBody) stored() []byte {
	if b.disk != nil {
		return b.disk
	}
	return b.data
}

// upload uploads the body and reports whether the upload was acknowledged. It updates the
// expected state.
func (w *system) upload(e *imageModel, b uploadBody) bool {
	w.t.Helper()
	ctx, cancel := w.newContext()
	defer cancel()
	m, err := w.registry.Get(ctx, e.id)
	testkit.Must(w.t, err)
	before := w.faults.triggeredCount()
	got, err := w.ops.Uploader.Upload(ctx, operations.Upload{
		Image: m, Body: b.reader(cancel), Announced: b.declaredSize,
	})
	complete := !b.endsWithError && (b.declaredSize < 0 || b.declaredSize == int64(len(b.data)))
	switch {
	case err == nil && e.status == image.Deleted:
		w.t.Fatalf("an upload to a deleted image was acknowledged")
	case err == nil && !complete:
		w.t.Fatalf("a broken upload was acknowledged")
	case err == nil:
		if got.Status != image.Active || got.Size == nil || *got.Size != int64(len(b.stored())) {
			w.t.Fatalf("an upload was acknowledged as %s", got.Status)
		}
		e.status, e.data = image.Active, b.stored()
		return true
	case complete && b.action == nil:
		w.requireFault("an upload", before, err)
	}
	w.checkFailedUpload(e, b, complete, w.faults.triggeredCount() > before || w.faults.isDead())
	return false
}

// uploadUnchecked uploads the body without updating the expected state.
func (w *system) uploadUnchecked(e *imageModel, b uploadBody) error {
	ctx, cancel := w.newContext()
	defer cancel()
	m, err := w.registry.Get(ctx, e.id)
	if err == nil {
		_, err = w.ops.Uploader.Upload(ctx, operations.Upload{
			Image: m, Body: b.reader(cancel), Announced: b.declaredSize,
		})
	}
	return err
}

func (b uploadBody) reader(cancel context.CancelFunc) io.Reader {
	var r io.Reader = bytes.NewReader(b.data)
	if b.action != nil {
		rest := bytes.NewReader(b.data[b.actionOffset:])
		r = io.MultiReader(bytes.NewReader(b.data[:b.actionOffset]), &actionReader{func() { b.action(cancel) }}, rest)
	}
	if b.endsWithError {
		r = io.MultiReader(r, failingReader{})
	}
	return r
}

// checkFailedUpload checks the image after a failed upload. It must be queued again, unless
// there were faults.
func (w *system) checkFailedUpload(e *imageModel, b uploadBody, complete, faults bool) {
	w.t.Helper()
	if e.status == image.Deleted {
		return
	}
	m, err := w.registry.Get(context.Background(), e.id)
	testkit.Must(w.t, err)
	switch {
	case m.Status == image.Queued, m.Status == image.Saving && faults:
		e.status = m.Status
	case m.Status == image.Active && faults && complete:
		e.status, e.data = image.Active, b.stored()
	default:
		w.t.Fatalf("after a failed upload the image is %s", m.Status)
	}
}

// actionReader is an empty reader that calls fn.
type actionReader struct{ fn func() }

func (m *actionReader) Read([]byte) (int, error) { m.fn(); return 0, io.EOF }

var errClientGone = errors.New("the client has disconnected")

type failingReader struct{}

func (failingReader) Read([]byte) (int, error) { return 0, errClientGone }

// checkRead downloads a range. step is the buffer size (0: WriteTo is used). If leave is not
// negative, the client disconnects after this number of bytes.
//
// Without a fault the download must succeed. After an earlier fault, the second attempt must
// succeed: the first may have joined a fetch that began before the fault was removed.
func (w *system) checkRead(e *imageModel, off, n int64, step int, leave int64) {
	w.t.Helper()
	for tries := 0; ; tries++ {
		before, on := w.faults.triggeredCount(), w.faults.anyArmed()
		err := w.readOnce(e, off, n, step, leave)
		if err == nil || leave >= 0 || on || w.faults.triggeredCount() > before || w.faults.isDead() {
			return
		}
		if before == 0 || tries > 0 {
			w.t.Fatalf("image %s (from Glance: %v), range %d+%d of %d: the download failed without a fault: %v", e.id, e.fromGlance, off, n, len(e.data), err)
		}
		if errors.Is(err, chunk.ErrUnresolved) {
			time.Sleep(time.Second) // the cache remembers a failed request for a manifest this long
		}
	}
}

func (w *system) readOnce(e *imageModel, off, n int64, step int, leave int64) error {
	w.t.Helper()
	got, err := w.download(e, off, n, step, leave)
	if !e.isReadable() {
		if err == nil {
			w.t.Fatalf("an image that is %s was read", e.status)
		}
		return nil
	}
	want := e.data[off : off+n]
	// The data before a damaged chunk was detected may be wrong. The response is then cut.
	if (err == nil && leave < 0 || w.faults.damagedReads() == 0) && !bytes.HasPrefix(want, got) {
		w.t.Fatalf("image %s (from Glance: %v), range %d+%d of %d: the %d received bytes are wrong", e.id, e.fromGlance, off, n, len(e.data), len(got))
	}
	if err == nil && leave < 0 && len(got) != len(want) {
		w.t.Fatalf("range %d+%d of %d ended cleanly after %d bytes", off, n, len(e.data), len(got))
	}
	return err
}

func (w *system) download(e *imageModel, off, n int64, step int, leave int64) ([]byte, error) {
	ctx, cancel := w.newContext()
	defer cancel()
	m, err := w.leases.Get(ctx, e.id)
	if err != nil {
		return nil, err
	}
	d, err := w.ops.Downloader.Data(ctx, m)
	if err != nil {
		return nil, err
	}
	r, err := d.Open(ctx, off, n)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	var out bytes.Buffer
	switch {
	case leave >= 0:
		_, err = io.CopyN(&out, struct{ io.Reader }{r}, min(leave, n))
	case step > 0:
		_, err = io.CopyBuffer(&out, struct{ io.Reader }{r}, make([]byte, step))
	default:
		_, err = r.WriteTo(&out)
	}
	return out.Bytes(), err
}

// deleteImage deletes an existing image.
func (w *system) deleteImage(e *imageModel) {
	w.t.Helper()
	ctx, cancel := w.newContext()
	defer cancel()
	m, err := w.registry.Get(ctx, e.id)
	testkit.Must(w.t, err)
	before := w.faults.triggeredCount()
	if err = w.ops.Deleter.Delete(ctx, m); err != nil {
		w.requireFault("a delete", before, err)
		if _, err := w.registry.Get(ctx, e.id); err == nil {
			return // the image was not deleted
		}
	}
	if e.fromGlance && w.faults.triggeredCount() > before {
		for _, l := range m.Locations {
			w.possibleLeftovers[l.URL.Reveal()] = true
		}
	}
	e.status, e.data = image.Deleted, nil
}

// toggleStatus changes the status of an image between active and deactivated.
func (w *system) toggleStatus(e *imageModel) {
	w.t.Helper()
	ctx, cancel := w.newContext()
	defer cancel()
	next := image.Deactivated
	if e.status == image.Deactivated {
		next = image.Active
	}
	before := w.faults.triggeredCount()
	_, err := w.writes.Update(ctx, e.id, func(m *image.Image) error { return m.SetStatus(next) })
	if err != nil {
		w.requireFault("a change of status", before, err)
		m, err := w.registry.Get(ctx, e.id)
		testkit.Must(w.t, err)
		next = m.Status
	}
	e.status = next
}

// addGlanceImage creates an active image in the same way as a Glance beside this node.
func (w *system) addGlanceImage(data []byte, md5Too, sha512Too bool) {
	w.t.Helper()
	e := w.createImage()
	if e == nil {
		return
	}
	at := w.writeObject(e.id, data)
	_, err := w.registry.Update(context.Background(), e.id, func(m *image.Image) error {
		m.Status, m.Size = image.Active, new(int64(len(data)))
		if md5Too {
			sum := md5.Sum(data)
			m.Checksum = new(hex.EncodeToString(sum[:]))
		}
		if sha512Too {
			sum := sha512.Sum512(data)
			m.HashAlgo, m.HashValue = new("sha512"), new(hex.EncodeToString(sum[:]))
		}
		m.Locations = []image.Location{{URL: secret.Text(at.Reveal()), Metadata: map[string]string{"store": "main"}, Status: "active"}}
		return nil
	})
	testkit.Must(w.t, err)
	w.leases.Invalidate(e.id)
	e.status, e.data, e.fromGlance = image.Active, data, true
}

// audit removes all faults, runs the reaper now and some days later, and compares the registry, the store and
// the cache with the expected state.
func (w *system) audit() {
	w.t.Helper()
	w.disk.SetRule(nil)
	w.faults.clearAll()
	w.expireUploadLeases()
	ctx, cancel := w.newContext()
	defer cancel()
	_, err := w.reaper.RunOnce(ctx)
	testkit.Must(w.t, err)
	testkit.Must(w.t, sqltest.PassDays(w.databasePath()))
	_, err = w.reaper.RunOnce(ctx)
	testkit.Must(w.t, err)
	left, err := w.registry.UploadsToClean(ctx, 1000, registry.StoreAccess{})
	testkit.Must(w.t, err)
	if len(left) > 0 {
		w.t.Fatalf("%d uploads remain after the reaper has run, the first one is %s", len(left), left[0].State)
	}
	w.auditRecords(ctx)
	w.auditStore(ctx)
	w.auditCache(ctx)
}

func (w *system) auditRecords(ctx context.Context) {
	w.t.Helper()
	for _, e := range w.images {
		m, err := w.registry.Get(ctx, e.id)
		if e.status == image.Deleted {
			if image.KindOf(err) != image.NotFound {
				w.t.Fatalf("a deleted image is %s: %v", m.Status, err)
			}
			continue
		}
		testkit.Must(w.t, err)
		if e.status == image.Saving {
			e.status = image.Queued
		}
		if m.Status != e.status {
			w.t.Fatalf("an image is %s and should be %s", m.Status, e.status)
		}
		leased, err := w.leases.Get(ctx, e.id)
		if err != nil || leased.Status != e.status {
			w.t.Fatalf("an image is leased as %s and should be %s: %v", leased.Status, e.status, err)
		}
		if e.isReadable() {
			w.checkRead(e, 0, int64(len(e.data)), 0, -1)
			w.auditHashes(m, e)
		}
	}
}

func (w *system) auditHashes(m image.Image, e *imageModel) {
	w.t.Helper()
	sum := sha512.Sum512(e.data)
	if !e.fromGlance && (m.HashValue == nil || *m.HashValue != hex.EncodeToString(sum[:])) {
		w.t.Fatalf("the hash in the record is wrong")
	}
}

// auditStore checks that each location has an object, that each object has a location, and
// that no upload is pending.
func (w *system) auditStore(ctx context.Context) {
	w.t.Helper()
	want := 0
	for _, e := range w.images {
		if !e.isReadable() {
			continue
		}
		m, err := w.registry.Get(ctx, e.id)
		testkit.Must(w.t, err)
		for _, l := range m.Locations {
			want++
			info, err := w.store.Stat(ctx, backends.NewLocator(l.URL.Reveal()))
			if err != nil || info.Size != int64(len(e.data)) {
				w.t.Fatalf("object %s of an acknowledged image: %d bytes, %v", path.Base(l.URL.Reveal()), info.Size, err)
			}
		}
	}
	for at := range w.possibleLeftovers {
		if _, err := w.store.Stat(ctx, backends.NewLocator(at)); err == nil {
			want++
		}
	}
	if n := w.countObjects(); n != want {
		w.t.Fatalf("%d objects in the store, want %d", n, want)
	}
	if n := w.countPendingUploads(); n != 0 {
		w.t.Fatalf("%d pending uploads in the store", n)
	}
}

// auditCache checks that the cache contains no chunks of failed uploads. It waits for
// pending writes first.
func (w *system) auditCache(ctx context.Context) {
	w.t.Helper()
	for w.cache.Stats().BuffersDirty > 0 && ctx.Err() == nil {
		runtime.Gosched()
	}
	for _, token := range w.faults.uploadTokens() {
		o := chunk.Object{Key: chunk.UploadKey(token), Size: 16 * w.options.Chunk}
		for w.hasCachedChunk(o) {
			if ctx.Err() != nil {
				w.t.Fatalf("the disk still has chunks of an upload that has ended")
			}
			runtime.Gosched()
		}
		for i := range 16 {
			ok, err := w.cache.Peek(ctx, o, i, func([]byte) error { return nil })
			if err != nil || ok {
				w.t.Fatalf("chunk %d of an upload that has ended is still in the cache: %v", i, err)
			}
		}
	}
}

// hasCachedChunk reports whether the disk cache or the digest list contains a chunk of the
// object.
func (w *system) hasCachedChunk(o chunk.Object) bool {
	for _, digests := range w.cache.Digests(o.Key, 16) {
		for i := range digests.ChunkCount() {
			if _, _, known := digests.Digest(i); known {
				return true
			}
		}
	}
	return false
}
