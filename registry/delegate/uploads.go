package delegate

import (
	"context"

	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// uploadOperations write and delete the objects of images.
type uploadOperations struct {
	beginUpload, beginCopy, releaseObject, releaseForeign func(context.Context, object) (registry.Upload, error)
	saveLocator, reserveName, claimName, abortUpload      func(context.Context, step) error

	reserveStorage func(context.Context, registry.Reservation) (grant, error)
	completeUpload func(context.Context, step) (image.Image, error)
	reapUpload     func(context.Context, string) (registry.Disposal, error)
}

type object struct {
	ImageID, Store, Node string
	At                   secret.Text
}

// step has the arguments for an upload that exists.
type step struct {
	Token      string
	At         secret.Text
	Name       registry.PublicName
	Activation registry.Activation
	Clean      bool
}

type grant struct {
	Bytes, Free int64
	OK          bool
}

func (s *Service) defineUploads(db registry.Registry) (u uploadOperations) {
	findBegun := func(ctx context.Context, callID string, o object) (registry.Upload, error) {
		return s.cfg.Database.BegunUpload(ctx, callID, o.ImageID)
	}
	findActive := func(ctx context.Context, _ string, q step) (image.Image, error) {
		up, _, err := db.LoadUpload(ctx, q.Token)
		if err != nil {
			return image.Image{}, err
		}
		return db.Get(ctx, up.ImageID)
	}
	u.beginUpload = s.define("begin upload", func(ctx context.Context, o object) (registry.Upload, error) {
		return db.BeginUpload(ctx, o.ImageID, o.Store, o.Node)
	}, findBegun, registry.ErrPartialUpload)
	u.beginCopy = s.define("begin copy", func(ctx context.Context, o object) (registry.Upload, error) {
		return db.BeginCopy(ctx, o.ImageID, o.Store, o.Node)
	}, findBegun)
	u.reserveStorage = s.DefineIdempotent("reserve storage",
		func(ctx context.Context, r registry.Reservation) (g grant, err error) {
			g.Bytes, g.Free, g.OK, err = db.ReserveStorage(ctx, r)
			return g, err
		})
	u.saveLocator = s.defineAction(action[step]{Name: "save locator"}, func(ctx context.Context, q step) error {
		return db.SaveLocator(ctx, q.Token, q.At)
	})
	inUse := []error{registry.ErrNameInUse}
	u.reserveName = s.defineAction(action[step]{Name: "reserve name", Errors: inUse}, func(ctx context.Context, q step) error {
		return db.ReserveName(ctx, q.Token, q.Name)
	})
	u.claimName = s.defineAction(action[step]{Name: "claim name", Errors: inUse}, func(ctx context.Context, q step) error {
		return db.ClaimName(ctx, q.Token, q.Name)
	})
	u.completeUpload = s.define("complete upload", func(ctx context.Context, q step) (image.Image, error) {
		return db.CompleteUpload(ctx, q.Token, q.Activation)
	}, findActive, image.ErrKeepsOriginal, image.ErrGuarded)
	u.abortUpload = s.defineAction(action[step]{Name: "abort upload"}, func(ctx context.Context, q step) error {
		return db.AbortUpload(ctx, q.Token, q.Clean)
	})
	u.releaseObject = s.DefineIdempotent("release object",
		func(ctx context.Context, o object) (registry.Upload, error) {
			return db.ReleaseObject(ctx, o.ImageID, o.Store, o.Node, o.At)
		})
	u.releaseForeign = s.DefineIdempotent("release foreign object",
		func(ctx context.Context, o object) (registry.Upload, error) {
			return db.ReleaseForeign(ctx, o.ImageID, o.Store, o.Node, o.At)
		})
	u.reapUpload = s.Define(Operation[string, registry.Disposal]{
		Name: "reap upload", Run: db.ReapUpload,
		Recover: func(ctx context.Context, callID, _ string) (registry.Disposal, error) {
			return s.cfg.Database.PermittedDisposal(ctx, callID)
		},
		confirm: func(ctx context.Context, callID string, may registry.Disposal) (registry.Disposal, error) {
			if may == registry.KeepObject {
				return may, nil
			}
			return s.cfg.Database.PermittedDisposal(ctx, callID)
		},
	})
	return u
}

// BeginUpload implements registry.Uploads.
func (r *Registry) BeginUpload(ctx context.Context, imageID, store, node string) (registry.Upload, error) {
	return r.beginUpload(ctx, object{ImageID: imageID, Store: store, Node: node})
}

// BeginCopy implements registry.Uploads.
func (r *Registry) BeginCopy(ctx context.Context, imageID, store, node string) (registry.Upload, error) {
	return r.beginCopy(ctx, object{ImageID: imageID, Store: store, Node: node})
}

// ReserveStorage implements registry.Quotas.
func (r *Registry) ReserveStorage(ctx context.Context, q registry.Reservation) (granted, free int64, ok bool, err error) {
	g, err := r.reserveStorage(ctx, q)
	return g.Bytes, g.Free, g.OK, err
}

// SaveLocator implements registry.Uploads.
func (r *Registry) SaveLocator(ctx context.Context, token string, at secret.Text) error {
	return r.saveLocator(ctx, step{Token: token, At: at})
}

// ReserveName implements registry.PublicNames.
func (r *Registry) ReserveName(ctx context.Context, token string, name registry.PublicName) error {
	return r.reserveName(ctx, step{Token: token, Name: name})
}

// ClaimName implements registry.PublicNames.
func (r *Registry) ClaimName(ctx context.Context, token string, name registry.PublicName) error {
	return r.claimName(ctx, step{Token: token, Name: name})
}

// CompleteUpload implements registry.Uploads.
func (r *Registry) CompleteUpload(ctx context.Context, token string, a registry.Activation) (image.Image, error) {
	m, err := r.completeUpload(ctx, step{Token: token, Activation: a})
	if err != nil {
		return m, err
	}
	return Complete(ctx, r, m)
}

// AbortUpload implements registry.Uploads.
func (r *Registry) AbortUpload(ctx context.Context, token string, clean bool) error {
	return r.abortUpload(ctx, step{Token: token, Clean: clean})
}

// ReleaseObject implements registry.Uploads.
func (r *Registry) ReleaseObject(ctx context.Context, imageID, store, node string, at secret.Text) (registry.Upload, error) {
	return r.releaseObject(ctx, object{imageID, store, node, at})
}

// ReleaseForeign implements registry.Uploads.
func (r *Registry) ReleaseForeign(ctx context.Context, imageID, store, node string, at secret.Text) (registry.Upload, error) {
	return r.releaseForeign(ctx, object{imageID, store, node, at})
}

// ReapUpload implements registry.Uploads.
func (r *Registry) ReapUpload(ctx context.Context, token string) (registry.Disposal, error) {
	return r.reapUpload(ctx, token)
}
