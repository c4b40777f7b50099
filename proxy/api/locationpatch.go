package api

import (
	"errors"
	"slices"
	"strconv"
	"unicode/utf8"

	"glimpse/proxy/api/jsonpatch"
	"glimpse/proxy/images/operations"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// maxLocationLength is the maximum length of a location URL, in characters.
const maxLocationLength = 255

// locationInput is a location in a patch request.
type locationInput struct {
	url      string
	metadata map[string]string
	hashes   *expectedHashes // nil: the request has no validation_data
}

// parseLocations parses the value of an operation on locations: one location, or a list for "replace".
func parseLocations(op jsonpatch.Operation) ([]locationInput, error) {
	items := []any{op.Value}
	if op.Kind == jsonpatch.Replace {
		list, ok := op.Value.([]any)
		if !ok {
			return nil, invalidValue("locations", "an array")
		}
		if err := image.CheckValues("locations", len(list)); err != nil {
			return nil, err
		}
		items = list
	}
	all := make([]locationInput, 0, len(items))
	for _, item := range items {
		input, err := parseLocation(item)
		if err != nil {
			return nil, err
		}
		all = append(all, input)
	}
	return all, nil
}

func parseLocation(v any) (input locationInput, err error) {
	m, ok := v.(map[string]any)
	if !ok {
		return input, invalidValue("locations", "an array of objects")
	}
	if input.url, err = parseLocationURL(m["url"]); err != nil {
		return input, err
	}
	meta, ok := m["metadata"].(map[string]any)
	if !ok {
		return input, invalidValue("locations", "an array of objects with metadata")
	}
	input.metadata = map[string]string{}
	for k, v := range meta {
		if input.metadata[k], err = asString("metadata", v); err != nil {
			return input, err
		}
	}
	if data, ok := m["validation_data"]; ok {
		input.hashes, err = parseValidationData(data, true)
	}
	return input, err
}

// parseLocationURL parses a URL. Its errors don't contain the URL, which may hold credentials.
func parseLocationURL(v any) (string, error) {
	s, err := asString("url", v)
	if err != nil {
		return "", err
	}
	if utf8.RuneCountInString(s) > maxLocationLength {
		return "", image.Errorf(image.Invalid, "The url is longer than %d characters.", maxLocationLength)
	}
	return s, nil
}

// parsePosition parses the last part of /locations/N or /locations/-, for n locations. New ones are always appended,
// so additions may name a position beyond the end.
func parsePosition(s string, n int, adds bool) (int, bool) {
	if s == "-" {
		return n - 1, true
	}
	i, err := strconv.Atoi(s)
	if errors.Is(err, strconv.ErrRange) && adds {
		return n, true
	}
	return i, err == nil && i >= 0 && s[0] != '+' && (adds || i < n)
}

// changesLocations reports whether the patch changes locations.
func (p *patch) changesLocations() bool {
	return slices.ContainsFunc(p.operations, func(op jsonpatch.Operation) bool { return op.Path[0] == "locations" })
}

// statNewLocations first applies the patch to a copy of the image: an invalid patch causes no requests to other
// servers. It then reads the size of the data at each new location.
func (p *patch) statNewLocations(m image.Image) error {
	r, dryRun := p.request, m.Clone()
	if err := p.apply(&dryRun); err != nil {
		return err
	}
	p.foundPlaces = map[string]operations.NewLocation{}
	for _, place := range p.newPlaces {
		found, err := r.server.cfg.Locations.DetermineSize(r.ctx, place, m, r.caller.mayUseAnyLocation(m))
		if err != nil {
			return err
		}
		p.foundPlaces[place.URL.Reveal()] = found
	}
	return nil
}

// mayUseAnyLocation reports whether the caller may add locations in stores that the node
// reads with its own credentials. Only admins and other OpenStack services may do so.
func (c *caller) mayUseAnyLocation(m image.Image) bool {
	return c.isAdmin || c.allows("service_api", m)
}

// applyLocationOperation applies one operation to the image's locations.
func (p *patch) applyLocationOperation(m *image.Image, op jsonpatch.Operation, index int) error {
	rule := "set_image_location"
	if op.Kind == jsonpatch.Remove {
		rule = "delete_image_location"
	}
	all := p.inputs[index]
	if op.Kind == jsonpatch.Replace && len(all) == 0 {
		return image.Errorf(image.Forbidden, "Cannot set locations to empty list.")
	}
	if err := p.request.caller.authorize(rule, *m); err != nil {
		return err
	}
	if !p.request.server.cfg.ShowMultipleLocations {
		return image.Errorf(image.Forbidden, "It's not allowed to change locations if locations are invisible.")
	}
	if m.Status != image.Active && (m.Status != image.Queued || op.Kind == jsonpatch.Remove) {
		return image.Errorf(image.Conflict, "It's not allowed to change locations if image status is %s.", m.Status)
	}
	if op.Kind == jsonpatch.Remove {
		return p.removeLocation(m, op.Path[1])
	}
	hashes, err := mergeExpectedHashes(*m, all, p.request.server.cfg.HashAlgo)
	if err != nil {
		return err
	}
	p.hasNewHashes = p.hasNewHashes || hashes != nil
	if op.Kind == jsonpatch.Replace {
		err = p.replaceLocations(m, all)
	} else {
		err = p.addLocation(m, op.Path[1], all[0])
	}
	if err != nil || m.Status != image.Queued {
		return err
	}
	hashes.applyTo(m)
	return m.SetStatus(image.Active)
}

func (p *patch) removeLocation(m *image.Image, at string) error {
	all := p.request.server.cfg.Stores.ByWeight(*m) // as callers see them
	if len(all) == 1 {
		return image.Errorf(image.Forbidden, "Cannot remove last location in the image.")
	}
	i, ok := parsePosition(at, len(all), false)
	if !ok || i < 0 {
		return image.Errorf(image.Invalid, "Invalid position for removing a location.")
	}
	m.Locations = slices.DeleteFunc(m.Locations, func(l image.Location) bool { return l.ID == all[i].ID && l.URL == all[i].URL })
	return nil
}

// replaceLocations sets the locations of an image without any. Else only their metadata may change, except the store.
func (p *patch) replaceLocations(m *image.Image, all []locationInput) error {
	old := p.request.server.cfg.Stores.ByWeight(*m)
	if len(old) == 0 {
		if err := checkQuota("locations", len(all), p.request.server.cfg.Limits.Locations); err != nil {
			return err
		}
		for _, input := range all {
			if err := p.appendLocation(m, input); err != nil {
				return err
			}
		}
		return nil
	}
	if len(all) != len(old) {
		return image.Errorf(image.Invalid, "Original locations is not empty")
	}
	for _, input := range all {
		i := slices.IndexFunc(old, func(l image.Location) bool {
			return image.WithoutCredentials(l.URL) == image.WithoutCredentials(secret.Text(input.url))
		})
		if i < 0 {
			return image.Errorf(image.Invalid, "Original locations is not empty")
		}
		if store, ok := old[i].Metadata["store"]; ok {
			input.metadata["store"] = store
		}
		j := slices.IndexFunc(m.Locations, func(l image.Location) bool { return l.ID == old[i].ID && l.URL == old[i].URL })
		m.Locations[j].Metadata = input.metadata
		old = slices.Delete(old, i, i+1)
	}
	return nil
}

func (p *patch) addLocation(m *image.Image, at string, input locationInput) error {
	n := len(p.request.server.cfg.Stores.ByWeight(*m))
	if _, ok := parsePosition(at, n, true); !ok {
		return image.Errorf(image.Invalid, "Invalid position for adding a location.")
	}
	if err := checkQuota("locations", n+1, p.request.server.cfg.Limits.Locations); err != nil {
		return err
	}
	return p.appendLocation(m, input)
}

// appendLocation adds a location to the image. During the dry run the size of its data is
// not known yet. All copies of an image must have the same size.
func (p *patch) appendLocation(m *image.Image, input locationInput) error {
	place, err := p.request.server.cfg.Locations.Locate(input.url, input.metadata)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(m.Locations, place.MayShareObject) {
		return image.Errorf(image.Invalid, "The location already exists")
	}
	if p.foundPlaces == nil {
		p.newPlaces = append(p.newPlaces, place)
	} else {
		found, ok := p.foundPlaces[input.url]
		if !ok {
			return image.Errorf(image.Conflict, "Another request has changed the image. Try again.")
		}
		if store, ok := found.Metadata[image.StoreKey]; ok && place.Direct { // only the cluster may know its fsid
			place.Metadata[image.StoreKey] = store
		}
		place.Size = found.Size
		switch {
		case m.Size == nil || *m.Size == 0:
			m.Size = &place.Size
		case *m.Size != place.Size:
			return image.Errorf(image.Invalid, "Invalid location")
		}
	}
	m.Locations = append(m.Locations, place.Location)
	return nil
}
