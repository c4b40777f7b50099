package api

import (
	"cmp"
	"context"
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/valyala/fasthttp"

	"glimpse/proxy/images/origin"
	"glimpse/proxy/reports/hostreport"
	"glimpse/registry"
	"glimpse/registry/image"
)

// holdHeader has the seconds until a hold expires. withdrawnHeader is "true" if only holds keep the data.
const (
	holdHeader      = "X-Glimpse-Hold-Seconds"
	withdrawnHeader = "X-Glimpse-Image-Withdrawn"
)

// checkHost returns a 403 error unless the caller is a compute host: it has the role admin or service.
func (c *caller) checkHost() error {
	//mutate:true TestOnlyHostsHoldImages
	if c.isAdmin || slices.Contains(c.Roles, "service") {
		return nil
	}
	return image.Errorf(image.Forbidden, "Only compute hosts may do this. Use a service user with the role admin or service.")
}

// loadForHost returns the image of the path if the caller may download its data. Guests continue to use their image, so
// a compute host also gets a held image that is deleted or deactivated, or that its user may no longer download.
func (r *request) loadForHost() (image.Image, error) {
	id, _ := r.pathParam("id") // loadForDownload returns the error
	isHost := r.caller.checkHost() == nil
	if m, ok := r.server.images.withdrawn(id); ok && isHost {
		//mutate:true cmd/glimpse/node.TestNodeInFrontGivesHiddenImageOnlyToItsHolder
		if allowed, _ := r.mayUseDeleted(m); allowed {
			return m, nil
		}
	}
	m, err := r.loadForDownload()
	//mutate:replace TestHeldImageOutlivesItsDeletion || !isHost =>
	if err == nil || !isHost {
		return m, err
	}
	held, allowed, herr := m, false, error(nil)
	switch {
	case isWithdrawn(m, err):
		held, herr = r.server.cfg.Disks.HeldImage(r.ctx, id)
		allowed = herr == nil
		if allowed && !errors.Is(err, errDeactivated) {
			allowed, herr = r.mayUseDeleted(held)
		}
	case m.ID != "": // the image exists, but its visibility or the policy refuses the caller
		allowed, herr = r.server.cfg.Disks.IsHolder(r.ctx, m.ID, r.caller.UserID)
	}
	switch {
	//mutate:true TestOnlyHolderReadsImageThatBecameHidden
	case allowed:
		return held, nil
	//mutate:false TestHeldImageIsNotDeniedDuringOutage
	case herr != nil && image.KindOf(herr) != image.NotFound: // a host takes 404 and 403 for the end of the disk
		return m, herr
	}
	return m, err
}

// mayUseDeleted reports whether a compute host may use a deleted image: its user may download such an image, or has
// placed a hold when it was allowed to.
func (r *request) mayUseDeleted(m image.Image) (bool, error) {
	visible, errVisible := r.canSeeImage(m)
	//mutate:replace TestNoRouteRevealsPrivateImageOfAnotherProject visible && => (visible || true) &&
	if visible && r.caller.allows("download_image", m) {
		return true, nil
	}
	holds, err := r.server.cfg.Disks.IsHolder(r.ctx, m.ID, r.caller.UserID)
	//mutate:true TestDeletedImagesStayPrivate
	if err == nil && holds {
		return true, nil
	}
	return false, cmp.Or(errVisible, err)
}

// isWithdrawn reports whether loadForDownload has refused an image because it is deleted or deactivated.
func isWithdrawn(m image.Image, err error) bool {
	return errors.Is(err, errDeactivated) || m.ID == "" && registry.MayBeHeld(err)
}

// holdImage creates or renews the hold of a compute host. The data of the image then outlives its deletion.
func holdImage(r *request) error {
	id, host, err := r.holdParams()
	if err != nil {
		return err
	}
	m, err := r.loadForDownload()
	withdrawn := isWithdrawn(m, err)
	//mutate:false TestDeletedImagesStayPrivate
	if err != nil && !errors.Is(err, errDeactivated) {
		m, err = r.loadForHost()
		//mutate:false TestNoRouteRevealsPrivateImageOfAnotherProject
		if err != nil {
			return err
		}
		withdrawn = withdrawn || m.Status == image.Deactivated
	}
	if err := r.server.cfg.Disks.HoldImage(r.ctx, id, registry.HoldName(host, r.caller.UserID), withdrawn); err != nil {
		return err
	}
	r.http.Response.Header.Set(holdHeader, strconv.Itoa(int(registry.HoldLife.Seconds())))
	if withdrawn {
		r.http.Response.Header.Set(withdrawnHeader, "true")
	}
	return r.respondNoContent(nil)
}

// holdParams returns the image and the host in the path if the caller is a compute host. It also stores the
// report of this host: the hold may fail for the same reason for which guests wait.
func (r *request) holdParams() (id, host string, err error) {
	if err = r.caller.checkHost(); err == nil {
		id, err = r.pathParam("id")
	}
	if err == nil {
		host, err = r.pathParam("host")
	}
	if err == nil && !image.IsID(id) {
		err = imageNotFound(id)
	}
	if err == nil {
		err = registry.CheckText("The name of the host", host, 255)
	}
	if reports := r.server.cfg.HostReports; err == nil && reports != nil {
		reports.Add(r.caller.UserID, host, string(r.http.Request.Header.Peek(hostreport.Header)))
	}
	return id, host, err
}

// endHold ends the hold of a compute host. The caller must be an admin, or the user who placed the hold.
func endHold(r *request) error {
	id, host, err := r.holdParams()
	if err != nil {
		return err
	}
	//mutate:false TestUsersEndOnlyTheirHolds
	if !r.caller.isAdmin { // an admin ends the holds of all users
		host = registry.HoldName(host, r.caller.UserID)
	}
	return r.respondNoContent(r.server.cfg.Disks.EndHold(r.ctx, id, host))
}

// getReadOrder returns the blocks of a disk in the order of a boot. Each number has 4 bytes, the lowest first.
func getReadOrder(r *request) error {
	//mutate:replace TestNoRouteRevealsPrivateImageOfAnotherProject r.loadForHost() => r.loadAnyImage(r.server.cfg.Images.Get)
	m, err := r.loadForHost()
	if err != nil {
		return err
	}
	blocks, err := r.server.cfg.Disks.ReadOrder(r.ctx, m.ID)
	if err != nil {
		return err
	}
	if len(blocks) == 0 && string(r.http.QueryArgs().Peek("optional")) != "true" {
		return image.Errorf(image.NotFound, "No compute host has reported which blocks a guest reads first.")
	}
	r.http.Response.Header.SetContentType("application/octet-stream")
	r.http.Response.SetBodyRaw(registry.EncodeReadOrder(blocks))
	return nil
}

// putReadOrder stores the blocks that a guest has read until it had booted.
func putReadOrder(r *request) error {
	//mutate:false TestReadOrderIsShared
	if err := r.caller.checkHost(); err != nil {
		return err
	}
	m, err := r.loadForDownload()
	if err != nil {
		// A guest has booted from an image that only its hold makes readable. Such a host changes nothing.
		if _, held := r.loadForHost(); held == nil {
			return r.respondNoContent(nil)
		}
	}
	if err != nil {
		return err
	}
	d, _, err := r.openDisk(r.server.images.forGuests(r.ctx, m), false)
	if err != nil {
		return err
	}
	b, err := r.readBody()
	if err != nil {
		return err
	}
	if len(b)%4 != 0 || len(b) == 0 || len(b) > 4*registry.MaxReadOrder {
		return image.Errorf(image.Invalid, "The body must have 4 bytes for each block, and at most %d blocks.", registry.MaxReadOrder)
	}
	var blocks []uint32
	seen := map[uint32]bool{}
	for _, n := range registry.DecodeReadOrder(b) {
		if int64(n) >= d.BlockCount() {
			return image.Errorf(image.Invalid, "The disk has only %d blocks.", d.BlockCount())
		}
		if !seen[n] {
			seen[n] = true
			blocks = append(blocks, n)
		}
	}
	return r.respondNoContent(r.server.cfg.Disks.SaveReadOrder(r.ctx, m.ID, blocks))
}

// Disks answers the questions of compute hosts that use images as the disks of their guests; see registry.Disks.
type Disks interface {
	ImageBySHA1(ctx context.Context, sum [sha1.Size]byte) (id string, err error)
	HoldImage(ctx context.Context, imageID, host string, withdrawn bool) error
	EndHold(ctx context.Context, imageID, host string) error
	HeldImage(ctx context.Context, imageID string) (image.Image, error)
	IsHolder(ctx context.Context, imageID, user string) (bool, error)
	ReadOrder(ctx context.Context, imageID string) ([]uint32, error)
	SaveReadOrder(ctx context.Context, imageID string, blocks []uint32) error
}

// findDisk tells a compute host which image has a name in Nova's image cache: the SHA-1 of its id. It needs
// the same permission as a download. Every reason against the use of the image as a disk has the same
// answer, 404, and Nova then downloads the image as usual.
func findDisk(r *request) error {
	name, err := r.pathParam("sha1")
	if err != nil {
		return err
	}
	var sum [sha1.Size]byte
	if b, err := hex.DecodeString(name); err != nil || copy(sum[:], b) != len(sum) || len(b) != len(sum) {
		return image.Errorf(image.Invalid, "The name must be the SHA-1 of the id of an image: 40 hexadecimal digits.")
	}
	id, err := r.server.cfg.Disks.ImageBySHA1(r.ctx, sum)
	if err != nil && image.KindOf(err) == image.NotFound {
		return errNoDisk
	}
	if err != nil {
		return err
	}
	r.http.SetUserValue("id", id)
	//mutate:replace TestDiskNameIsSecretLikeTheImage r.loadForHost() => r.loadAnyImage(r.server.cfg.Images.Get)
	m, err := r.loadForHost()
	if k := image.KindOf(err); err != nil && (k == image.NotFound || k == image.Forbidden) {
		return errNoDisk // the caller may not learn the id
	}
	if err != nil {
		return err
	}
	//mutate:false TestSignedImageIsNoDiskAfterItsDeletion
	if isGuarded(m) {
		return errNoDisk
	}
	if !r.server.images.outlivesDeletion(r.ctx, m.ID, string(r.http.QueryArgs().Peek("copy")) != "false") {
		return errNoCopy
	}
	d, file, err := r.openDisk(r.server.images.forGuests(r.ctx, m), false)
	//mutate:false TestNewDiskWaitsForHash
	if err == nil {
		d, file, err = r.awaitHash(m, d, file, newDiskPatience)
	}
	if errors.Is(err, origin.ErrWrongHash) {
		return errDamagedDisk
	}
	isRaw := false
	if err == nil && d.Size > 0 {
		isRaw, err = d.LooksRaw(r.ctx) // otherwise, Nova refuses the image
	}
	if k := image.KindOf(err); err != nil && (k == image.NotFound || k == image.Unsupported) || err == nil && !isRaw {
		return errNoDisk
	}
	if err != nil {
		return err
	}
	// Nodes can hold either file of a converted image, and both records have the hash of the uploaded one.
	if _, hash := m.UploadedFile().SplitHash(); hash != "" && !d.IsDecoded() {
		file.etag = strconv.Quote(hash + "-raw")
	}
	// A host that has the disk from a node without this check learns here whether its blocks may be wrong.
	return r.respondJSON(fasthttp.StatusOK, map[string]any{
		"id": m.ID, "size": d.Size, "etag": file.etag, "checked": true, "was_damaged": !file.rejected.IsZero(),
	})
}

// newDiskPatience is the time for which searches wait for the first hash of a small image. Nova stops meanwhile.
const newDiskPatience = 2 * time.Second

// errDamagedDisk is final, unlike the answer to a download: a host would take 503 for an outage of the nodes.
var errDamagedDisk = image.Errorf(image.Unsupported, "The image's data does not match its hash.")

var errNoDisk = image.Errorf(image.NotFound, "No disk has this name in Nova's image cache.")

// errNoCopy is the answer of a node without a database until the cluster can keep the disk after the deletion of the image.
var errNoCopy = image.Errorf(image.Conflict, "The node copies the image before it offers the disk. Try again later, or download the image.")

// isGuarded reports whether an image is signed or encrypted. Nova verifies a signature only during a download.
func isGuarded(m image.Image) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(m.Properties)), image.IsGuard)
}
