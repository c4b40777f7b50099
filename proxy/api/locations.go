package api

import (
	"encoding/hex"
	"slices"
	"strings"

	"glimpse/proxy/api/view"
	"glimpse/proxy/images/operations"
	"glimpse/registry/image"

	"github.com/valyala/fasthttp"
)

// listLocations returns the locations of an image's data.
func listLocations(r *request) error {
	m, err := r.loadImage("fetch_image_location")
	if err != nil {
		return err
	}
	return r.respondJSON(fasthttp.StatusOK, view.Locations(r.withVisibleLocations(m)))
}

// addImageLocation activates a queued image with existing data. Without an expected hash, it is active at once
// and hashed in the background. Otherwise it is importing until the hash is verified.
func addImageLocation(r *request) error {
	body, err := r.readJSONObject()
	if err != nil {
		return err
	}
	url, hashes, err := parseNewLocation(body)
	if err != nil {
		return err
	}
	m, err := r.loadImage("add_image_location")
	if err != nil {
		return err
	}
	if !r.caller.isForService(m) {
		if err := r.caller.checkOwner(m); err != nil {
			return err
		}
	}
	p, err := r.resolveNewLocation(m, url)
	if err != nil {
		return err
	}
	_, err = r.server.cfg.Locations.UpdateLocations(r.ctx, m.ID, []operations.NewLocation{p}, true, func(m *image.Image) error {
		if err := r.checkNewLocation(*m); err != nil {
			return err
		}
		hashes, err := withExpectedHash(*m, hashes)
		if err != nil {
			return err
		}
		next := image.Active
		if hashes != nil {
			next = image.Importing
		}
		if err := m.SetStatus(next); err != nil {
			return err
		}
		hashes.applyTo(m)
		m.Size = &p.Size
		m.Locations = append(m.Locations, p.Location)
		return nil
	})
	if err != nil {
		return err
	}
	return r.respondEmpty(fasthttp.StatusAccepted)
}

// parseNewLocation ignores unknown fields, as Glance does.
func parseNewLocation(body map[string]any) (url string, hashes *expectedHashes, err error) {
	if url, err = asString("url", body["url"]); err != nil {
		return "", nil, err
	}
	data, ok := body["validation_data"]
	if fields, isObject := data.(map[string]any); !ok || isObject && len(fields) == 0 {
		return url, nil, nil // clients without hashes send an empty object
	}
	if hashes, err = parseValidationData(data, false); err != nil {
		return "", nil, err
	}
	if why := hashes.validate(hashes.algo); why != "" {
		return "", nil, image.Errorf(image.Invalid, "%s", why)
	}
	return url, hashes, nil
}

// isForService reports whether the caller is an admin or a service, or a user whose request a service sends.
func (c *caller) isForService(m image.Image) bool {
	return c.mayUseAnyLocation(m) || slices.Contains(c.ServiceRoles, "service")
}

// resolveNewLocation finds the data at a URL. In stores that the node reads with its own credentials,
// users may only add the snapshots that Nova has written for them.
func (r *request) resolveNewLocation(m image.Image, url string) (operations.NewLocation, error) {
	if err := r.checkNewLocation(m); err != nil {
		return operations.NewLocation{}, err
	}
	p, err := r.server.cfg.Locations.Locate(url, nil)
	if err != nil {
		return p, err
	}
	trusted := r.caller.isForService(m)
	if !p.Anonymous && !p.Direct && !trusted {
		return p, image.Errorf(image.Forbidden, "Only a service may add locations in stores other than http.")
	}
	return r.server.cfg.Locations.DetermineSize(r.ctx, p, m, trusted)
}

// checkNewLocation returns an error if the image can't get a location now.
func (r *request) checkNewLocation(m image.Image) error {
	switch {
	case m.Status != image.Queued:
		return image.Errorf(image.Conflict, "It's not allowed to add locations if image status is %s.", m.Status)
	case m.DiskFormat == nil || m.ContainerFormat == nil:
		return image.Errorf(image.Invalid, "Properties disk_format, container_format must be set prior to saving data.")
	}
	return checkQuota("locations", len(m.Locations)+1, r.server.cfg.Limits.Locations)
}

// expectedHashes are hashes that a caller states for a location. They prove nothing until the data is hashed.
type expectedHashes struct{ checksum, algo, hash string }

// parseValidationData parses validation_data. Only patch requests may have the field checksum.
func parseValidationData(v any, checksum bool) (*expectedHashes, error) {
	m, ok := v.(map[string]any)
	if !ok {
		return nil, invalidValue("validation_data", "an object")
	}
	var c expectedHashes
	for name, v := range m {
		s, err := asString(name, v)
		if err != nil {
			return nil, err
		}
		switch {
		case name == "os_hash_algo" && len(s) <= 64:
			c.algo = s
		case name == "os_hash_value" && len(s) <= 128:
			c.hash = strings.ToLower(s)
		case name == "checksum" && checksum && len(s) == 32:
			c.checksum = strings.ToLower(s)
		default:
			return nil, invalidValue("validation_data", "an object that matches the schema")
		}
	}
	if c.algo == "" || c.hash == "" {
		return nil, invalidValue("validation_data", "an object with os_hash_algo and os_hash_value")
	}
	return &c, nil
}

// hashSizes has the algorithms that Glance accepts for a new location.
var hashSizes = map[string]int{"md5": 16, "sha1": 20, "sha256": 32, "sha512": 64}

// validate returns the reason why the hashes are invalid, or "".
func (c expectedHashes) validate(algo string) string {
	if c.algo != algo {
		return "os_hash_algo must be " + algo + "."
	}
	if hashSizes[algo] == 0 {
		return "os_hash_algo must be md5, sha1, sha256 or sha512."
	}
	if b, err := hex.DecodeString(c.hash); err != nil || len(b) != hashSizes[algo] {
		return "os_hash_value is not a hexadecimal value of the size of " + algo + "."
	}
	if _, err := hex.DecodeString(c.checksum); err != nil {
		return "checksum is not a hexadecimal value."
	}
	return ""
}

// mergeExpectedHashes merges the hashes of all locations. It returns nil if they add nothing to the image's record.
func mergeExpectedHashes(m image.Image, all []locationInput, algo string) (*expectedHashes, error) {
	var sum expectedHashes
	for _, a := range all {
		if a.hashes == nil {
			continue
		}
		for _, f := range []struct {
			name     string
			to       *string
			v        string
			recorded *string
		}{
			{"os_hash_algo", &sum.algo, a.hashes.algo, m.HashAlgo},
			{"os_hash_value", &sum.hash, a.hashes.hash, m.HashValue},
			{"checksum", &sum.checksum, a.hashes.checksum, m.Checksum},
		} {
			if *f.to != "" && f.v != "" && *f.to != f.v {
				return nil, image.Errorf(image.Conflict, "Conflicting values for %s", f.name)
			}
			if r := f.recorded; f.v != "" && r != nil && *r != "" && !strings.EqualFold(*r, f.v) {
				return nil, image.Errorf(image.Conflict, "%s is already set with a different value", f.name)
			}
			if f.v != "" {
				*f.to = f.v
			}
		}
	}
	if sum == (expectedHashes{}) || m.HashValue != nil && *m.HashValue != "" && (sum.checksum == "" || m.Checksum != nil && *m.Checksum != "") {
		return nil, nil
	}
	if m.Status != image.Queued {
		return nil, image.Errorf(image.Conflict, "New values for hashes may only be provided when image status is 'queued'")
	}
	if why := sum.validate(algo); why != "" {
		return nil, image.Errorf(image.Conflict, "%s", why)
	}
	return &sum, nil
}

func (c *expectedHashes) applyTo(m *image.Image) {
	if c == nil {
		return
	}
	m.HashAlgo, m.HashValue = &c.algo, &c.hash
	if c.checksum != "" {
		m.Checksum = &c.checksum
	}
}
