package operations

import (
	"context"
	"errors"
	"io"
	"strings"

	"glimpse/backends"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/meter"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// Ironic, Cinder and scripts build the name of an object from the id of its image. So an upload begins under a private
// name, and asks the registry for Glance's name. If in doubt, the object keeps the private one.

// naming says which name an attempt wants for its object.
type naming int

const (
	privateName naming = iota // for data that is temporary, or replaces other data
	publicIfFree
	publicOnly // the attempt fails otherwise
)

// prepareName asks the store and the registry for Glance's name, before the first byte is written.
func (a *attempt) prepareName(ctx context.Context) error {
	w, ok := a.out.(backends.PublicWriter)
	if _, canClean := backends.As[backends.Publisher](a.st.Backend); !ok || !canClean {
		a.naming = privateName
	}
	if a.naming == privateName {
		return nil
	}
	name, err := w.PublicName(ctx, a.up.ImageID)
	if err == nil && (name.Identity != "" || a.naming == publicOnly) {
		err = a.askForName(ctx, a.s.registry.ReserveName, name)
	}
	switch {
	case err == nil:
		w.Publish(func(ctx context.Context, name backends.PublicName) error {
			return a.askForName(ctx, a.s.registry.ClaimName, name)
		})
		return nil
	case !errors.Is(err, backends.ErrExists):
		return a.storeError(err)
	case a.naming == publicOnly:
		return registry.ErrNameInUse
	}
	return nil
}

// askForName calls the registry for a driver.
func (a *attempt) askForName(
	parent context.Context, call func(context.Context, string, registry.PublicName) error, name backends.PublicName,
) error {
	ctx, cancel := context.WithTimeout(parent, max(cleanupTime, a.patience))
	defer cancel()
	err := registry.OutlastOutage(ctx, func() error {
		return call(ctx, a.up.Token, registry.PublicName{URL: secret.Text(name.At.Reveal()), Identity: name.Identity})
	})
	if errors.Is(err, registry.ErrNameInUse) {
		return backends.ErrExists
	}
	a.nameErr = err
	return err
}

// storeError is writeError for the calls of a driver that ask the registry.
func (a *attempt) storeError(err error) error {
	if a.nameErr != nil {
		return a.nameErr
	}
	return a.writeError(err)
}

// commit completes the object in the store.
func (a *attempt) commit(ctx context.Context) (backends.Locator, error) {
	wait := meter.Begin(ctx, meter.Store)
	at, err := a.out.Commit(ctx)
	wait.End()
	a.committed = !errors.Is(err, backends.ErrExists) && a.nameErr == nil // after any other error, the object may exist
	if err != nil {
		return at, a.storeError(err)
	}
	if a.naming == privateName || at != a.out.Locator() {
		return at, nil
	}
	if a.naming == publicOnly {
		return at, registry.ErrNameInUse
	}
	a.s.log.WarnContext(ctx, "the data of an image gets a random name, because its id is not free as a name: "+
		"Ironic may read other data or none. If a program needs the name, run the command, which renames the data or says what to do first",
		"image", a.up.ImageID, "store", a.st.ID, "command", renameCommand(a.st.ID, a.up.ImageID))
	return at, nil
}

// AbortPublicName implements registry.Deleter.
func (s *Deleter) AbortPublicName(
	ctx context.Context, store string, name registry.PublicName,
) (complete bool, err error) {
	st, err := s.writableStore(store, name.URL)
	if err != nil {
		return false, err
	}
	p, ok := backends.As[backends.Publisher](st.Backend)
	if !ok {
		return false, errors.ErrUnsupported
	}
	at := backends.NewLocator(name.URL.Reveal()).AsOwn()
	complete, err = p.AbortPublic(ctx, backends.PublicName{At: at, Identity: name.Identity})
	return complete, classifyDeleteError(ctx, err)
}

// CanRename reports whether Rename works in a store. In the accounts of users, it would need their tokens.
func CanRename(st *origin.Store) bool {
	_, hasNames := backends.As[backends.Publisher](st.Backend)
	_, hasTenants := backends.AsTenantStore(st.Backend)
	return hasNames && !hasTenants && !st.ReadOnly
}

// NeedsRename reports whether Glimpse has written the object of a location under a random name, which Rename can change.
func (s *Copier) NeedsRename(m image.Image, l image.Location) bool {
	return s.stores.IsReplaceable(m, l) && CanRename(s.stores.Of(l)) &&
		!strings.EqualFold(origin.ObjectKey(l.URL), m.ID)
}

// Rename gives the data of a location Glance's name. It writes a verified copy and replaces the location, like a repair.
// So running downloads, clones, backups of the database and nodes of earlier versions still find the old object. The error
// is registry.ErrNameInUse if the name is not free.
func (s *Copier) Rename(ctx context.Context, m image.Image, l image.Location, progress func(bytes int)) error {
	t, err := s.resolver.ResolveForAudit(ctx, m, l)
	if err != nil {
		return origin.UserError(err)
	}
	return s.storeAgain(ctx, m, l, t, replacement{removesOld: true, naming: publicOnly}, func(ctx context.Context, w io.Writer) error {
		p := s.newProof(m, t.Resolved)
		if _, err := s.reader.ReadAll(ctx, t.Resolved, io.MultiWriter(p, w, progressWriter(progress))); err != nil {
			return err
		}
		return p.requireGood(ctx)
	})
}
