package api

import (
	"cmp"
	"maps"
	"slices"

	"glimpse/proxy/access/policy"
	"glimpse/proxy/api/jsonpatch"
	"glimpse/proxy/images/operations"
	"glimpse/registry/image"

	"github.com/valyala/fasthttp"
)

// patch is a request that changes the record of an image, with the state of its execution.
type patch struct {
	request      *request
	operations   []jsonpatch.Operation
	inputs       map[int][]locationInput           // parsed locations, by the index of their operation
	newPlaces    []operations.NewLocation          // locations that the dry run adds
	foundPlaces  map[string]operations.NewLocation // result of Locations.DetermineSize by URL; nil during the dry run
	hasNewHashes bool                              // true: the patch adds hashes to the record
}

// patchImage changes the attributes and locations of an image.
func patchImage(r *request) error {
	p := &patch{request: r, inputs: map[int][]locationInput{}}
	if err := p.read(); err != nil {
		return err
	}
	m, err := r.loadVisibleImage()
	if err != nil {
		return err
	}
	if len(p.operations) == 0 {
		if err := r.caller.authorize("get_image", m); err != nil {
			return err
		}
		return r.respondJSON(fasthttp.StatusOK, r.renderImage(m))
	}
	before := m.Visibility
	if p.changesLocations() {
		if err := p.statNewLocations(m); err != nil {
			return err
		}
		places := slices.Collect(maps.Values(p.foundPlaces))
		m, err = r.server.cfg.Locations.UpdateLocations(r.ctx, m.ID, places, p.hasNewHashes, p.apply)
	} else {
		m, err = r.server.cfg.Images.Update(r.ctx, m.ID, p.apply)
	}
	if err != nil {
		return err
	}
	if m.Visibility != before || p.changesLocations() {
		r.server.cfg.Locations.Share(r.ctx, m)
	}
	return r.respondJSON(fasthttp.StatusOK, r.renderImage(m))
}

func (p *patch) read() error {
	media := p.request.mediaType()
	if media != jsonpatch.MediaTypeV21 && media != jsonpatch.MediaTypeV20 {
		p.request.http.Response.Header.Set("Accept-Patch", jsonpatch.MediaTypeV20+", "+jsonpatch.MediaTypeV21)
		return image.Errorf(image.Unsupported, "The Content-Type must be %s or %s.",
			jsonpatch.MediaTypeV21, jsonpatch.MediaTypeV20)
	}
	document, err := p.request.readJSON()
	if err != nil {
		return err
	}
	if p.operations, err = jsonpatch.Parse(media, document); err != nil {
		return image.Errorf(image.Invalid, "%s", err.Error())
	}
	for i, op := range p.operations {
		if op.Path[0] == "locations" && op.Kind != jsonpatch.Remove {
			if p.inputs[i], err = parseLocations(op); err != nil {
				return err
			}
		}
	}
	return nil
}

// apply applies all operations in order and checks the result. As in Glance, each needs the permission to change
// the image as the earlier ones left it. It may run several times for one request.
func (p *patch) apply(m *image.Image) error {
	r := p.request
	before := m.Clone()
	r.change.noteRecord(before)
	for i, op := range p.operations {
		if err := p.applyOperation(m, op, i); err != nil {
			return err
		}
	}
	if err := image.ValidateChange(before, *m, r.server.cfg.Limits); err != nil {
		return err
	}
	if err := cmp.Or(m.ApplyHashTags(before), settleExpectedHash(before, m)); err != nil {
		return err
	}
	if n := len(m.Properties); n > len(before.Properties) {
		if err := checkQuota("properties", n, r.server.cfg.Limits.Properties); err != nil {
			return err
		}
	}
	if n := len(m.Tags); n > len(before.Tags) {
		if err := checkQuota("tags", n, r.server.cfg.Limits.Tags); err != nil {
			return err
		}
	}
	return r.caller.checkOwner(before)
}

// applyOperation applies one operation.
func (p *patch) applyOperation(m *image.Image, op jsonpatch.Operation, index int) error {
	r := p.request
	name := op.Path[0]
	// Clients take these names for custom properties, and send them back, or to a copy. As in Glance, no data moves.
	if name == "stores" || op.Kind != jsonpatch.Remove && slices.Contains(ownProperties, name) {
		if _, err := asString(name, op.Value); err != nil && op.Kind != jsonpatch.Remove {
			return err
		}
		return r.caller.authorize("modify_image", *m)
	}
	if err := checkWritable(name); err != nil {
		return err
	}
	switch name {
	case "id":
		return image.Errorf(image.Forbidden, "Attribute 'id' is read-only.")
	case "locations":
		return p.applyLocationOperation(m, op, index)
	}
	if visibility, ok := op.Value.(string); ok && name == "visibility" {
		if err := r.caller.authorizeVisibility(image.Visibility(visibility), r.caller.policyTarget(m)); err != nil {
			return err
		}
	}
	if err := r.caller.authorize("modify_image", *m); err != nil {
		return err
	}
	if slices.Contains(writableAttributes, name) {
		if op.Kind == jsonpatch.Add && op.Legacy {
			return image.Errorf(image.Conflict, "Property %s already present.", name)
		}
		return p.changeBaseAttribute(m, op, name)
	}
	_, there := m.Properties[name]
	there = there && r.caller.mayReadProperty(name)
	switch {
	case op.Kind == jsonpatch.Add && op.Legacy && there:
		return image.Errorf(image.Conflict, "Property %s already present.", truncate(name))
	case op.Kind != jsonpatch.Add && !there:
		return image.Errorf(image.Conflict, "Property %s does not exist.", truncate(name))
	}
	action := policy.CreateProperty
	switch {
	case op.Kind == jsonpatch.Remove:
		action = policy.DeleteProperty
	case there:
		action = policy.UpdateProperty
	}
	if err := r.caller.checkProperty(name, action); err != nil {
		return err
	}
	if op.Kind == jsonpatch.Remove {
		if slices.Contains(r.server.cfg.Properties.Required, name) {
			return image.Errorf(image.Forbidden, "Property %s may not be removed.", truncate(name))
		}
		delete(m.Properties, name)
		return nil
	}
	return r.server.setAttribute(m, name, op.Value)
}

func (p *patch) changeBaseAttribute(m *image.Image, op jsonpatch.Operation, name string) error {
	if op.Kind == jsonpatch.Remove {
		return image.Errorf(image.Forbidden, "Property %s may not be removed.", name)
	}
	switch name {
	case "owner":
		if !p.request.caller.isAdmin {
			return image.Errorf(image.Forbidden, "Attribute 'owner' can only be changed by an administrator.")
		}
	case "disk_format", "container_format":
		// The data of an importing image with a location was checked for these formats.
		//mutate:replace TestFormatOfImportedDataStays len(m.Locations) > 0 => false
		if m.Status != image.Queued && m.Status != image.Importing || len(m.Locations) > 0 {
			return image.Errorf(image.Forbidden, "Attribute %s can be only replaced for a queued image.", name)
		}
	}
	return p.request.server.setAttribute(m, name, op.Value)
}

// addTag adds a tag. It succeeds if the image has the tag already.
func addTag(r *request) error {
	return r.changeTags(func(m *image.Image, tag string) error {
		if slices.Contains(m.Tags, tag) {
			return nil
		}
		if tag == "." || tag == ".." { // clients and proxies remove these names from paths
			return errResourceNotFound
		}
		before := *m
		m.Tags = append(m.Tags, tag)
		return image.ValidateChange(before, *m, r.server.cfg.Limits)
	})
}

// removeTag removes a tag. It returns 404 if the image does not have the tag.
func removeTag(r *request) error {
	return r.changeTags(func(m *image.Image, tag string) error {
		i := slices.Index(m.Tags, tag)
		if i < 0 {
			return image.Errorf(image.NotFound, "Tag not found.")
		}
		m.Tags = slices.Delete(m.Tags, i, i+1)
		return nil
	})
}

func (r *request) changeTags(fn func(*image.Image, string) error) error {
	tag, err := r.pathParam("tag")
	if err != nil {
		return err
	}
	m, err := r.loadVisibleImageFrom(r.server.cfg.Tags.GetWithoutTags)
	if err == nil {
		err = r.caller.authorize("modify_image", m)
	}
	if err != nil {
		return err
	}
	if _, err := r.server.cfg.Tags.UpdateTag(r.ctx, m.ID, tag, r.server.cfg.Limits.Tags, func(m *image.Image) error {
		before := m.Clone()
		if err := fn(m, tag); err != nil {
			return err
		}
		return cmp.Or(r.caller.checkOwner(*m), m.ApplyHashTags(before))
	}); err != nil {
		return err
	}
	return r.respondNoContent(nil)
}
