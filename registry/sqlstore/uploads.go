package sqlstore

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"
	"time"

	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

const uploadColumns = "u.token, u.image_id, u.store, u.node, u.first, u.locator, u.state, u.lease_until"

func errUploadOver() error {
	return image.Errorf(image.Gone, "The image was deleted during the upload, or another upload has replaced this one.")
}

// BeginUpload changes the image from queued to saving and creates an upload.
func (db *Uploads) BeginUpload(ctx context.Context, imageID, store, node string) (registry.Upload, error) {
	return db.insertUpload(ctx, "begin upload", imageID, store, node, func(w *writer, old *record, _ string) error {
		m, err := w.changeImage(old, func(m *image.Image) error { return m.SetStatus(image.Saving) })
		if err == nil {
			w.addEvents(db.config.Events.UploadBegun(m, store))
		}
		return err
	})
}

// BeginConversion creates an upload for the converted data of a running upload.
func (db *Uploads) BeginConversion(ctx context.Context, original registry.Upload) (registry.Upload, error) {
	return db.insertUpload(ctx, "begin conversion", original.ImageID, original.Store, original.Node, func(w *writer, _ *record, _ string) error {
		// The answer to an earlier call was lost if its upload has no locator.
		w.Exec("DELETE FROM glimpse_uploads WHERE image_id = ? AND node = ? AND store = ? AND token <> ? AND state = ? AND locator = ''",
			original.ImageID, original.Node, original.Store, original.Token, string(registry.UploadLive))
		a, err := w.loadUpload(original.Token, true)
		if err != nil || !a.isLive() || !a.newest {
			return cmp.Or(err, errUploadOver())
		}
		w.endReservation(a.Token)
		return nil
	})
}

// BeginCopy creates an upload that copies the data of an image. A deactivated image needs that for repairs and renames.
func (db *Uploads) BeginCopy(ctx context.Context, imageID, store, node string) (registry.Upload, error) {
	return db.insertUpload(ctx, "begin copy", imageID, store, node, func(_ *writer, old *record, _ string) error {
		if old.Status == image.Deactivated {
			return nil
		}
		return registry.CheckCopyable(old.Image)
	})
}

// insertUpload creates an upload. prepare checks and changes the image first; it gets the token of the upload.
func (db *Uploads) insertUpload(ctx context.Context, op, imageID, store, node string, prepare func(w *writer, old *record, token string) error) (up registry.Upload, err error) {
	request := registry.UploadRequestOf(ctx)
	call, _ := registry.CallOf(ctx)
	token := newUploadToken(call.ID, imageID, request)
	if err = cmp.Or(registry.CheckText("Store", store, 255), registry.CheckText("Node", node, 255)); err != nil {
		return up, err
	}
	err = db.write(ctx, op, func(w *writer) error {
		old, err := w.lockImage(imageID)
		if err != nil {
			return err
		}
		if err := w.extendTaskLease(registry.TaskLeaseOf(ctx)); err != nil {
			return err
		}
		if err := prepare(w, old, token); err != nil {
			return err
		}
		// The lock on the image prevents other uploads in the meantime.
		earlier, err := engine.QueryStrings(ctx, w, "SELECT token FROM glimpse_uploads WHERE image_id = ?", old.ID)
		if err = cmp.Or(err, checkRepetition(request, token, earlier)); err != nil {
			return err
		}
		up, err = w.insertLiveUpload(token, old.ID, store, node, len(earlier) == 0)
		return err
	})
	return up, err
}

func (w *writer) insertLiveUpload(token, imageID, store, node string, isFirst bool) (registry.Upload, error) {
	w.Exec("INSERT INTO glimpse_uploads (token, image_id, store, node, first, locator, state, lease_until)"+
		" VALUES (?, ?, ?, ?, ?, '', ?, "+w.db.dialect.CurrentTime()+" + ?)",
		token, imageID, store, node, isFirst, string(registry.UploadLive), w.db.config.UploadLease.Microseconds())
	a, err := w.loadUpload(token, false)
	return a.Upload, err
}

// SaveLocator stores the URL of the object.
func (db *Uploads) SaveLocator(ctx context.Context, token string, at secret.Text) error {
	locator, err := db.urlCipher.Encrypt(at) // it may contain credentials
	if err = cmp.Or(registry.CheckText("Location", at.Reveal(), 65535), err); err != nil {
		return err
	}
	return db.updateLiveUpload(ctx, "note upload", token, "locator = ?", locator)
}

// RenewUpload extends the lease to its full length.
func (db *Uploads) RenewUpload(ctx context.Context, token string) error {
	return db.updateLiveUpload(ctx, "renew upload", token, "lease_until = "+db.dialect.CurrentTime()+" + ?", db.config.UploadLease.Microseconds())
}

// updateLiveUpload changes a live upload of an existing image. It locks only its row.
func (db *Uploads) updateLiveUpload(ctx context.Context, op, token, set string, arg any) error {
	return db.write(ctx, op, func(w *writer) error {
		if w.Exec("UPDATE glimpse_uploads SET "+set+" WHERE token = ? AND state = ?", arg, token, string(registry.UploadLive)) == 0 {
			return errUploadOver()
		}
		a, err := w.loadUpload(token, false)
		if err == nil && a.imageDeleted && !a.isKeptCopy() {
			return errUploadOver()
		}
		return err
	})
}

// lockedUpload is an upload with the information that is needed to end it.
type lockedUpload struct {
	registry.Upload
	expired      bool // the lease has expired
	imageDeleted bool // deleted or missing
	imageMissing bool // the image has no row: it was purged, or is not loaded yet
	keepsData    bool // the image is deleted, but its data must stay for some time
	newest       bool // the image has no later upload
}

func (a lockedUpload) isLive() bool { return a.State == registry.UploadLive && !a.expired }

// loadUpload loads an upload, or returns Gone. With lock, it locks the row.
func (w *writer) loadUpload(token string, lock bool) (lockedUpload, error) {
	if registry.CheckText("Token", token, 32) != nil {
		return lockedUpload{}, errUploadOver()
	}
	if lock { // before reading the values that the row protects
		w.Row("SELECT id FROM glimpse_uploads WHERE token = ?"+w.db.dialect.ForUpdate(), token)
	}
	c := w.Row("SELECT "+uploadColumns+", u.lease_until < "+w.db.dialect.CurrentTime()+
		", (SELECT COUNT(*) FROM images i WHERE i.id = u.image_id AND i.deleted = 0)"+
		", (SELECT COUNT(*) FROM images i WHERE i.id = u.image_id AND i.status = 'pending_delete') + (SELECT COUNT(*) FROM glimpse_holds h WHERE h.image_id = u.image_id)"+
		", (SELECT COUNT(*) FROM glimpse_uploads n WHERE n.image_id = u.image_id AND n.id > u.id)"+
		", (SELECT COUNT(*) FROM images i WHERE i.id = u.image_id)"+
		" FROM glimpse_uploads u WHERE u.token = ?", token)
	if c == nil {
		return lockedUpload{}, cmp.Or(w.Err(), errUploadOver())
	}
	return lockedUpload{Upload: w.db.parseUpload(c), expired: c[8].Bool(), imageDeleted: c[9].Int() == 0, keepsData: c[10].Int() > 0, newest: c[11].Int() == 0, imageMissing: c[12].Int() == 0}, nil
}

func (db *core) parseUpload(c []engine.Cell) registry.Upload {
	return registry.Upload{
		Token: c[0].String, ImageID: c[1].String, Store: c[2].String, Node: c[3].String, First: c[4].Bool(),
		Locator: db.urlCipher.Decrypt(c[5].String), State: registry.UploadState(c[6].String), LeaseUntil: time.UnixMicro(c[7].Int()).UTC(),
	}
}

// withLockedUpload locks the image and then the upload, and calls fn. old is nil if the image is deleted.
func (db *core) withLockedUpload(ctx context.Context, op, token string, fn func(w *writer, a lockedUpload, old *record) error) error {
	return db.write(ctx, op, func(w *writer) error {
		imageID := w.Value("SELECT image_id FROM glimpse_uploads WHERE token = ?", token)
		if !imageID.Valid {
			return errUploadOver()
		}
		old, err := w.lockImage(imageID.String)
		if err != nil && image.KindOf(err) != image.NotFound {
			return err
		}
		a, err := w.loadUpload(token, true)
		if err != nil {
			return err
		}
		return fn(w, a, old)
	})
}

// The token of an upload has 32 hexadecimal digits. If the client has sent a request id, the first digits are a hash of the
// image id and the request id. The next digits are a hash of the size. So every node recognizes a repeated request.
const (
	requestDigits = 16
	sizeDigits    = 8
)

// newUploadToken takes the random digits from callID, unless callID is empty. So a call can begin only one upload.
func newUploadToken(callID, imageID string, q registry.UploadRequest) string {
	random := sha256.Sum256([]byte(cmp.Or(callID, engine.NewToken())))
	token := hex.EncodeToString(random[:16])
	if q.ID == "" {
		return token
	}
	id, size := sha256.Sum256([]byte(imageID+" "+q.ID)), sha256.Sum256(strconv.AppendInt(nil, q.Size, 10))
	return hex.EncodeToString(id[:])[:requestDigits] + hex.EncodeToString(size[:])[:sizeDigits] + token[requestDigits+sizeDigits:]
}

// checkRepetition returns an error if the upload may be only the rest of an image, after the uploads with the earlier
// tokens.
func checkRepetition(q registry.UploadRequest, token string, earlier []string) error {
	isPartial := func(other string) bool {
		return strings.HasPrefix(other, token[:requestDigits]) && (q.Size < 0 || !strings.HasPrefix(other, token[:requestDigits+sizeDigits]))
	}
	//mutate:replace TestConformance/sqlite/.*uploads q.ID != "" => false
	if q.ID != "" && slices.ContainsFunc(earlier, isPartial) {
		return registry.ErrPartialUpload
	}
	return nil
}
