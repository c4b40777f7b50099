package farstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"glimpse/backends"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

const (
	// maxPartUploads limits the uploads of other nodes to stores that need parts, because each one keeps a part in memory.
	maxPartUploads = 16
	partSlotWait   = 30 * time.Second // afterwards, the caller tries another node
)

// write is answer for an upload.
func (c *call) write(ctx context.Context, st origin.Store, q message) error {
	if st.Backend.Caps().PartSize > 0 {
		select {
		case c.partSlots <- struct{}{}:
			defer func() { <-c.partSlots }()
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(partSlotWait):
			return errors.New("it writes too many uploads of other nodes")
		}
	}
	up, _, err := c.cfg.Registry.LoadUpload(ctx, q.Upload)
	switch {
	//mutate:false TestEachFailedStepFailsUpload
	case err != nil:
		return err
	// The row of a replaced object is live, too. Another locator would hide that object from the reaper.
	//mutate:replace TestWorkerWritesOnlyForRunningUploadOfCaller up.Locator != "" => false
	//mutate:replace TestWorkerWritesOnlyForRunningUploadOfCaller up.Node != c.from => false
	//mutate:replace TestWorkerWritesOnlyForRunningUploadOfCaller up.Store != st.ID => false
	//mutate:replace TestWorkerWritesOnlyForRunningUploadOfCaller up.ImageID != q.Image => false
	case up.Locator != "" || up.Node != c.from || up.Store != st.ID || up.ImageID != q.Image:
		return errors.New("the database has no new upload of the calling node to this store")
	//mutate:false TestWorkerWritesOnlyForRunningUploadOfCaller
	case st.ReadOnly:
		return errors.New("its configuration says that the store is read-only")
	//mutate:false TestStoreWithTokensIsRefused
	case st.PerTenant:
		c.reply(message{Op: opCreate}, errNeedsToken)
		return nil
	}
	out, err := st.Backend.Create(ctx, up.ImageID+"-"+up.Token, q.Size)
	//mutate:false TestOnlyItsZoneFindsAFolderMissing
	if st.Zone != c.cfg.Zone {
		err = asOutage(err)
	}
	size := q.Size
	st.Writes.Note(err, size)
	if err != nil {
		c.reply(message{Op: opCreate}, err)
		return nil
	}
	//mutate:delete TestLostConnectionLeavesNoData
	defer func() { _ = out.Cancel() }() // if Cancel fails, the reaper removes the data
	if parts, ok := out.(backends.PartWriter); ok {
		parts.FitParts(c.cfg.SizeCap, c.cfg.SizeCap)
		c.cfg.Reader().LendParts(&st, parts)
	}
	u := &upload{registry: c.cfg.Registry, Upload: up, out: out}
	defer func() { st.Writes.Note(u.failed, size) }()
	a := message{Op: opCreate}
	if a.At, err = toPlace(out.Locator().AsOwn()); err == nil {
		// This fails unless the upload runs. The store has no data yet, so the reaper can find all data after a crash.
		//mutate:delete TestWorkerWritesOnlyForRunningUploadOfCaller
		err = checkRunning(u.registry.SaveLocator(ctx, up.Token, secret.Text(out.Locator().Reveal())))
	}
	//mutate:false TestWorkerWithReadOnlyDatabaseDeclines
	if registry.IsReadOnly(err) { // another worker may reach the primary server
		return err
	}
	c.reply(a, err)
	for err == nil {
		if q, err = c.link.receive(ctx); err != nil {
			break
		}
		// The caller reads only the first error among its data.
		isReported := u.failed != nil
		if a, failure := u.answer(ctx, q); q.Op != opData || failure != nil && !isReported {
			c.reply(a, failure)
		}
	}
	return nil
}

// checkRunning gives the database's answer about an ended upload an identity that travels.
func checkRunning(err error) error {
	if image.KindOf(err) == image.Gone {
		return errUploadOver
	}
	return err
}

// upload is the side of the worker of a writer.
type upload struct {
	registry.Upload
	registry Registry
	out      backends.Writer
	sparse   backends.SparseWriter // nil: the store gets all zeros
	buffer   []byte
	written  int64
	failed   error
}

func (u *upload) answer(ctx context.Context, q message) (a message, err error) {
	a.Op = q.Op
	switch {
	case q.Op == opCancel:
		u.failed = cmp.Or(u.failed, fmt.Errorf("the upload has ended: %w", context.Canceled))
		return a, u.out.Cancel()
	//mutate:false TestUploadIsNotCommittedAfterAnError
	case u.failed != nil:
	case q.Op == opName:
		return u.publicName(ctx)
	case q.Op == opBegin:
		u.failed = u.begin(q)
	case q.Op == opData:
		u.failed = u.write(ctx, q)
	case q.Op == opCommit:
		a.At, u.failed = u.commit(ctx, q.Size)
	default:
		u.failed = errors.ErrUnsupported
	}
	return a, u.failed
}

func (u *upload) publicName(ctx context.Context) (message, error) {
	a := message{Op: opName}
	w, ok := u.out.(backends.PublicWriter)
	if !ok {
		return a, backends.ErrExists
	}
	name, err := w.PublicName(ctx, u.ImageID)
	if err != nil {
		return a, err
	}
	a.Identity = name.Identity
	a.At, err = toPlace(name.At.AsOwn())
	return a, err
}

func (u *upload) begin(q message) error {
	if w, ok := u.out.(backends.PublicWriter); ok && q.Publish {
		w.Publish(u.claim)
	}
	if w, ok := u.out.(backends.SparseWriter); ok && q.Holes {
		u.sparse = w
		w.LeaveHoles()
	}
	_, err := u.out.Write(nil)
	return err
}

// claim asks the database for Glance's name.
func (u *upload) claim(ctx context.Context, name backends.PublicName) error {
	err := registry.OutlastOutage(ctx, func() error {
		return u.registry.ClaimName(ctx, u.Token, registry.PublicName{URL: secret.Text(name.At.Reveal()), Identity: name.Identity})
	})
	if errors.Is(err, registry.ErrNameInUse) {
		return backends.ErrExists
	}
	return checkRunning(err)
}

func (u *upload) write(ctx context.Context, q message) (err error) {
	//mutate:false TestWorkerCommitsOnlyCompleteData
	if u.buffer, err = q.block(u.written, u.buffer); err != nil {
		return err
	}
	u.written += int64(len(u.buffer)) + q.Zeros
	switch {
	case q.Zeros == 0:
		_, err = u.out.Write(u.buffer)
	case u.sparse != nil:
		err = u.sparse.WriteHole(q.Zeros)
	default:
		//mutate:replace TestEachFailedStepFailsUpload err == nil => true
		for left := q.Zeros; left > 0 && err == nil; left -= blockSize {
			if err = ctx.Err(); err == nil {
				_, err = u.out.Write(zeroBlock[:min(left, blockSize)])
			}
		}
	}
	return err
}

func (u *upload) commit(ctx context.Context, size int64) (place, error) {
	//mutate:false TestWorkerCommitsOnlyCompleteData
	if size != u.written {
		return place{}, fmt.Errorf("%w: the other node has sent %d bytes, but %d have arrived", backends.ErrUnavailable, size, u.written)
	}
	// The data may have been on its way for a long time, and the reaper may have cleaned up meanwhile.
	//mutate:replace TestEndedUploadIsNotCommitted err != nil => false
	if err := registry.OutlastOutage(ctx, func() error { return u.registry.RenewUpload(ctx, u.Token) }); err != nil {
		return place{}, checkRunning(err)
	}
	at, err := u.out.Commit(ctx)
	//mutate:false TestEachFailedStepFailsUpload
	if err != nil {
		return place{}, err
	}
	return toPlace(at.AsOwn())
}
