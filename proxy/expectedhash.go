package proxy

import (
	"slices"

	"glimpse/registry"
	"glimpse/registry/image"

	"github.com/valyala/fasthttp"
)

// listFeatures names the extensions that a client can't detect, because Glance accepts their requests too.
// A node in front of another Image service forwards the request, as it forwards uploads and imports.
func listFeatures(r *request) error {
	return r.respondJSON(fasthttp.StatusOK, map[string]any{"features": []string{image.ExpectedHashProperty}})
}

// dropInheritedHash removes the expected hash from a new snapshot of Nova. The image of the server still has the property if
// a Glance on the same database has made it active.
func dropInheritedHash(m *image.Image) {
	if m.Properties["instance_uuid"] != "" && m.Properties["image_type"] != "" {
		delete(m.Properties, image.ExpectedHashProperty)
	}
}

// settleExpectedHash judges a patch that sets the expected hash after the file has begun to arrive. Tools such as Ansible and
// Terraform set the property again, because the activation has removed it. That succeeds if the file had this hash.
func settleExpectedHash(before image.Image, m *image.Image) error {
	text, isSet := m.Properties[image.ExpectedHashProperty]
	if !isSet || text == before.Properties[image.ExpectedHashProperty] || m.Status == image.Queued || m.Status == image.Uploading {
		return nil
	}
	expected, err := m.ExpectedHash()
	if err != nil {
		return err
	}
	if !m.HasData() {
		return image.Errorf(image.Conflict, "%s can't be set while the image is %s.", image.ExpectedHashProperty, m.Status)
	}
	delete(m.Properties, image.ExpectedHashProperty)
	known := []image.FileHash{m.VerifiedHash(), image.FileHash(m.Properties[registry.UploadedHashProperty]), m.DataHash()}
	//mutate:true TestExpectedHashIsNeverInherited
	if slices.Contains(known, expected) {
		return nil
	}
	algorithm, _ := expected.Split()
	for _, h := range known {
		if a, _ := h.Split(); a == algorithm {
			return image.Errorf(image.Conflict, "The image has a file already. Its hash is %s, and not %s.", h, expected)
		}
	}
	return image.Errorf(image.Conflict, "The image has a file already, whose %s is not known. Set %s before the file arrives.",
		algorithm, image.ExpectedHashProperty)
}

// withExpectedHash returns the hashes that the data at a new location must have. stated are those of the request, or nil.
func withExpectedHash(m image.Image, stated *expectedHashes) (*expectedHashes, error) {
	expected, err := m.ExpectedHash()
	if err != nil || expected == "" {
		return stated, err
	}
	algorithm, digits := expected.Split()
	//mutate:false TestLocationIsComparedWithExpectedHash
	if stated != nil && (stated.algo != algorithm || stated.hash != digits) {
		return nil, image.Errorf(image.Invalid, "validation_data has the hash %s:%s, but the image expects %s. Name only one hash.",
			stated.algo, stated.hash, expected)
	}
	return &expectedHashes{algo: algorithm, hash: digits}, nil
}
