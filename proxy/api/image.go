package api

import (
	"context"
	"errors"
	"uuid"

	"glimpse/proxy/api/view"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"

	"github.com/valyala/fasthttp"
)

// getImage returns the attributes of one image.
func getImage(r *request) error {
	m, err := r.loadImage("get_image")
	if err != nil {
		return err
	}
	return r.respondJSON(fasthttp.StatusOK, r.renderImage(m))
}

// renderImage returns the JSON form of an image.
func (r *request) renderImage(m image.Image) map[string]any {
	m = r.caller.withReadableProperties(r.withVisibleLocations(m))
	return view.Image(m, r.viewOptions(m))
}

// viewOptions selects the parts of the JSON form that depend on the configuration. As in Glance, all callers see
// locations or none: Nova clones images of other projects in Ceph.
func (r *request) viewOptions(m image.Image) view.Options {
	c := r.server.cfg
	o := view.Options{Stores: r.server.isMultiStore(), Locations: c.ShowMultipleLocations}
	if c.ShowImageDirectURL {
		if l := c.Stores.ByWeight(m); len(l) > 0 {
			o.DirectURL = l[0].URL
		}
	}
	return o
}

// withVisibleLocations returns the image with the locations that the caller may see. Those of a deactivated image are
// for admins only, because a location is enough to read the data.
func (r *request) withVisibleLocations(m image.Image) image.Image {
	//mutate:false TestLocationsAreHiddenForDeactivatedImages
	if m.Status == image.Deactivated && !r.caller.isAdmin {
		m.Locations = nil
		return m
	}
	return r.server.cfg.Stores.ForCallers(m)
}

// deleteImage deletes an image and its data.
func deleteImage(r *request) error {
	m, err := r.loadImage("delete_image")
	if err != nil {
		return err
	}
	if err := r.caller.checkOwner(m); err != nil {
		return err
	}
	if done, err := r.deleteOnStageHost(m); done || err != nil {
		return err
	}
	if err := r.server.cfg.Deleter.Delete(r.ctx, m); err != nil {
		return err
	}
	r.deleteEncryptionKey(m)
	return r.respondNoContent(nil)
}

func deactivateImage(r *request) error { return r.changeStatus("deactivate", image.Deactivated) }
func reactivateImage(r *request) error { return r.changeStatus("reactivate", image.Active) }

// changeStatus makes an image active or deactivated. It succeeds if the image has the status already.
func (r *request) changeStatus(rule string, to image.Status) error {
	m, err := r.loadImage(rule)
	if err != nil {
		return err
	}
	_, err = r.server.cfg.Images.Update(r.ctx, m.ID, func(m *image.Image) error {
		r.change.noteRecord(*m)
		switch {
		case m.Status == to:
			return nil
		case m.Status != image.Active && m.Status != image.Deactivated:
			return image.Errorf(image.Forbidden, "Not allowed to %s image in status '%s'", rule, m.Status)
		}
		if err := r.caller.checkOwner(*m); err != nil {
			return err
		}
		return m.SetStatus(to)
	})
	return r.respondNoContent(err)
}

// deleteEncryptionKey deletes the key of a deleted image, if the image asks for it. Cinder makes such a key
// for each image of an encrypted volume. The key manager decides whether the caller may delete it.
func (r *request) deleteEncryptionKey(m image.Image) {
	id, err := uuid.Parse(m.Properties["cinder_encryption_key_id"])
	if err != nil || m.Properties["cinder_encryption_key_deletion_policy"] != "on_image_deletion" || r.server.cfg.DeleteKey == nil {
		return
	}
	ctx := context.WithoutCancel(r.ctx)
	if err = r.server.cfg.Deleter.CheckMayDelete(ctx); err == nil { // without the key, the data of the original is lost
		err = r.server.cfg.DeleteKey(ctx, id, secret.Text(r.header("X-Auth-Token")))
	} else {
		err = errors.Join(err, r.server.cfg.Deleter.NoteKeptKey(ctx, m.ID, id.String()))
	}
	if err != nil {
		r.server.cfg.Log.Warn("the encryption key of a deleted image stays in the key manager", "image", m.ID, "key", id, "error", err)
	}
}
