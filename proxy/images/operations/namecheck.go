package operations

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"glimpse/backends"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// A repair and a conversion give the correct data a random name, and Glance's name keeps the other data for some time. This
// file tells the operator why the data of an image lacks the name, and how the data gets it.

// NameReport describes Glance's name for the data of one image in one store.
type NameReport struct {
	// Problem and Action are texts for the operator. Both are empty if the data has the name, or if no object ever had it.
	Problem, Action string
	IsUnknown       bool // an object has the name, and the database knows nothing about this object

	isExpected bool           // the texts explain a refused rename, but are no warning
	isFree     bool           // nothing is known that prevents GiveName
	source     image.Location // the data with a random name; zero: there is nothing to rename
	lost       image.Location // a location with the name, but without an object; zero: none
}

// NeedsRename reports whether the correct data has only a random name.
func (r NameReport) NeedsRename() bool { return r.source.ID != 0 }

func (r NameReport) String() string { return r.Problem + "; " + r.Action }

// CheckName asks the store and the database about Glance's name, and changes nothing. The report is empty for a store in
// which Rename does not work.
func (s *Copier) CheckName(ctx context.Context, m image.Image, store string) (NameReport, error) {
	source, named, err := s.findNames(ctx, m, store)
	if err != nil || source.ID == 0 {
		return NameReport{}, err
	}
	c := nameCheck{s: s, imageID: m.ID, st: s.stores.Of(source), report: NameReport{source: source}}
	if named.ID != 0 {
		err = c.checkLocation(ctx, named)
	} else {
		err = c.checkUse(ctx, withKey(store, source, m.ID))
	}
	return c.report, err
}

// FindNameWarning is CheckName for the current record of an image. The report is empty unless programs that use the name get
// wrong data, or have lost the data.
func (s *Copier) FindNameWarning(ctx context.Context, imageID, store string) (NameReport, error) {
	var r NameReport
	m, err := s.registry.Get(ctx, imageID)
	if err == nil {
		r, err = s.CheckName(ctx, m, store)
	}
	if err == nil && r.Problem == "" {
		r, err = s.checkOwnFolder(ctx, m, store, r)
	}
	if r.isExpected || image.KindOf(err) == image.NotFound {
		return NameReport{}, nil
	}
	return r, err
}

// checkOwnFolder returns r, unless the data of the image is on another node, and this node has another file with the same path.
// A restore of the database can leave such a file. The pin shows whether both nodes have mounted one folder instead.
func (s *Copier) checkOwnFolder(ctx context.Context, m image.Image, store string, r NameReport) (NameReport, error) {
	for _, l := range s.stores.In(m, store) {
		elsewhere, err := s.resolver.IsOnOtherNode(ctx, l)
		if err != nil {
			return r, err
		}
		if !elsewhere || !s.stores.IsReplaceable(m, l) || s.NeedsRename(m, l) {
			continue
		}
		c := nameCheck{s: s, imageID: m.ID, st: s.stores.Of(l)}
		info, exists, err := c.stat(ctx, l)
		if err != nil {
			return r, err
		}
		pin, known, err := s.registry.LoadPin(ctx, l.ID)
		if err != nil {
			return r, err
		}
		//mutate:replace TestFileWithThePathOfAnotherNodeIsUnknown info.Validator => info.Validator+"x"
		if exists && known && pin.Validator != info.Validator {
			return NameReport{
				Problem: "this node has an unknown object with the id of the image as its name, and another node has the data of the image",
				Action: "run glimpse store verify " + store + " " + m.ID + " on the other node; if the data is correct there, " +
					"rename the object on this node to " + m.ID + ".aside",
				IsUnknown: true,
			}, nil
		}
	}
	return r, nil
}

// WarnAboutName logs the result of FindNameWarning.
func (s *Copier) WarnAboutName(ctx context.Context, imageID, store string) {
	r, err := s.FindNameWarning(ctx, imageID, store)
	switch log := s.log.With("image", imageID, "store", store); {
	case err != nil && ctx.Err() == nil:
		log.WarnContext(ctx, "the name of an image's data could not be checked: run glimpse db check", "error", err)
	case err == nil && r.Problem != "":
		log.WarnContext(ctx, "the correct data of an image does not have the id as its name", "effect", r.Problem, "action", r.Action)
	}
}

// findNames returns the newest location with a random name, and the location with Glance's name. An image has both after an
// audit has stored a lost object again.
func (s *Copier) findNames(ctx context.Context, m image.Image, store string) (random, named image.Location, err error) {
	for _, l := range s.stores.In(m, store) {
		if !s.stores.IsReplaceable(m, l) {
			continue
		}
		elsewhere, err := s.resolver.IsOnOtherNode(ctx, l)
		switch {
		case err != nil:
			return random, named, err
		case elsewhere:
		case s.NeedsRename(m, l):
			random = l
		default:
			named = l
		}
	}
	return random, named, nil
}

// withKey returns the location of another object in the same folder, container or pool.
func withKey(store string, l image.Location, key string) image.Location {
	url, old := l.URL.Reveal(), image.ParseObject(l.URL).Key
	if before, after, ok := strings.CutLast(url, old); ok {
		url = before + key + after
	}
	return image.LocationIn(store, secret.Text(url))
}

// nameCheck is a running CheckName.
type nameCheck struct {
	s       *Copier
	imageID string
	st      *origin.Store
	report  NameReport
}

const (
	nameHasFormerData = "Ironic would read damaged or former data, which has the id of the image as its name"
	nameHasOtherData  = "Ironic would read an unknown object, which has the id of the image as its name"
	nameHasNoData     = "Ironic would find no data, because no object has the id of the image as its name"
)

// checkLocation describes a name that a location of the image has.
func (c *nameCheck) checkLocation(ctx context.Context, named image.Location) error {
	info, exists, err := c.stat(ctx, named)
	if err != nil {
		return err
	}
	//mutate:true TestObjectOfALocationIsNeverReplaced
	if !exists {
		c.report.isFree, c.report.lost = true, named
		c.explain(nameHasNoData, "check that this node reaches the right store")
		return nil
	}
	pin, known, err := c.s.registry.LoadPin(ctx, named.ID)
	if known && (pin.Corrupt || pin.Size != info.Size || pin.Validator != info.Validator) {
		c.explain(nameHasFormerData, moveAside(c.st, c.imageID))
	} else {
		c.report = NameReport{} // the object is back
	}
	return err
}

// checkUse describes a name that no location of the image has in this store.
func (c *nameCheck) checkUse(ctx context.Context, at image.Location) error {
	_, exists, err := c.stat(ctx, at) // first, so that the database knows an object that is being written
	if err != nil {
		return err
	}
	use, err := c.s.registry.NameUse(ctx, c.imageID, at)
	until := use.Until.Add(time.Minute).UTC().Format("2006-01-02 15:04 UTC")
	switch {
	case err != nil:
		return err
	case use.User == registry.NameOfLocation:
		c.report.isExpected, c.report.Problem = true, "another copy of the image has the same URL"
		c.report.Action = "none: only one of these copies can have the id of the image as its name"
	case use.User == registry.NameOfWriter:
		c.report.isExpected = true
		c.explain("an upload or a Glance may be writing an object with the id of the image as its name", "wait for its end")
	case use.User == registry.NameOfReplaced:
		return c.explainFormer(ctx, at, exists, endClones, "wait until the reaper has deleted that object, at "+until)
	case use.User == registry.NameOfReleased:
		return c.explainFormer(ctx, at, exists, endClones+", or rename the object to "+c.imageID+".aside",
			"run glimpse service run reaper, which deletes that object unless another image uses it")
	case use.User == registry.NameOfUnacknowledged:
		c.explain("Ironic would read the data of a failed upload, which has the id of the image as its name",
			"wait until the reaper has deleted that object, 3 days after the failure")
	case exists:
		return c.explainUnknown(ctx, at)
	case use.User == registry.NameResting:
		c.explain(nameHasNoData, "wait until "+until+", because a stalled node may still write or delete such an object")
	case use.WasUsed:
		c.report.isFree, c.report.Problem, c.report.Action = true, nameHasNoData, "run "+renameCommand(c.st.ID, c.imageID)
	default:
		c.report.isFree = true
	}
	return nil
}

const endClones = "that object is in use, for example by clones of version 1, and can't be deleted: flatten or remove the clones"

// explainFormer describes the name of an object that waits for the reaper. Ceph can refuse the deletion for years: then the
// operator needs the step ifInUse first.
func (c *nameCheck) explainFormer(ctx context.Context, at image.Location, exists bool, ifInUse, step string) error {
	if !exists {
		c.explain(nameHasNoData, step)
		return nil
	}
	used, err := backends.InUse(ctx, c.st.Backend, origin.Locator(c.imageID, at))
	if used {
		step = ifInUse + "; then " + step
	}
	c.explain(nameHasFormerData, step)
	return err
}

// explainUnknown never advises to move an object that an image needs.
func (c *nameCheck) explainUnknown(ctx context.Context, at image.Location) error {
	used, err := c.s.registry.IsReferenced(ctx, at)
	//mutate:false TestObjectOfAnotherImageIsNotUnknown
	if used {
		c.explain("Ironic would read the data of another image, which has the id of this image as its name",
			"delete the other image when nobody needs it")
		return err
	}
	if err != nil {
		return err
	}
	c.report.IsUnknown = true
	c.explain(nameHasOtherData, moveAside(c.st, c.imageID))
	_, hasData, err := c.stat(ctx, c.report.source)
	if !hasData { // a rename has followed the backup of the records
		c.report.Action = "that object may be the only copy of the image's missing data: keep it, and upload its data as a new image"
	}
	return err
}

func (c *nameCheck) stat(ctx context.Context, l image.Location) (info backends.Info, exists bool, err error) {
	info, err = c.st.Backend.Stat(ctx, origin.Locator(c.imageID, l))
	if errors.Is(err, backends.ErrNotFound) {
		return info, false, nil
	}
	return info, err == nil, err
}

// explain sets the problem, and the step that must precede the command.
func (c *nameCheck) explain(problem, step string) {
	c.report.Problem, c.report.Action = problem, step+"; then run "+renameCommand(c.st.ID, c.imageID)
}

func renameCommand(store, imageID string) string {
	return "glimpse store rename " + store + " " + imageID
}

// moveAside returns the advice for an object that Glimpse must not touch.
func moveAside(st *origin.Store, name string) string {
	how := "rename that object to " + name + ".aside"
	if st.Traits.NoRename {
		how = "download that object and delete it"
	}
	return "unless a Glance or another cluster uses it, " + how
}

// GiveName is Rename for an operator. If the name is in use, the error has the reason and the next step. The call does nothing
// if the image has no data with a random name in the store.
func (s *Copier) GiveName(ctx context.Context, imageID, store string, progress func(bytes int)) error {
	m, err := s.registry.Get(ctx, imageID) // the caller may have listed the images long ago
	if err != nil {
		return err
	}
	r, err := s.CheckName(ctx, m, store)
	if err != nil || !r.NeedsRename() {
		return err
	}
	if r.lost.ID != 0 {
		if err := s.dropLost(ctx, m, r); err != nil {
			return err
		}
		return s.GiveName(ctx, imageID, store, progress)
	}
	// The report only explains. The database and the store decide.
	if err = s.Rename(ctx, m, r.source, progress); !errors.Is(err, registry.ErrNameInUse) {
		return err
	}
	if r.isFree {
		return fmt.Errorf("%w Look for an incomplete object with this name, also in the other folders of the store: %s; then try again",
			err, moveAside(s.stores.Of(r.source), m.ID))
	}
	return fmt.Errorf("%w %s", err, r)
}

// dropLost removes the location that blocks the name, after the other copy in the same store has proved correct.
func (s *Copier) dropLost(ctx context.Context, m image.Image, r NameReport) error {
	v, err := s.Verify(ctx, m, r.source, nil)
	if err != nil {
		return origin.UserError(err)
	}
	//mutate:false TestLostLocationStaysWithoutACorrectCopy
	if !v.Good() {
		return image.Wrap(image.Unavailable, origin.ErrBadData, "The image's data is damaged or missing: it is not renamed.")
	}
	defer s.resolver.Forget(r.lost.ID)
	return s.registry.DropLostLocation(ctx, m.ID, r.lost, r.source)
}
