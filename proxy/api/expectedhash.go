package api

import (
	"fmt"
	"slices"

	"glimpse/proxy/access/policy"
	"glimpse/registry/image"

	"github.com/valyala/fasthttp"
)

// listFeatures names the extensions that a client can't detect, because Glance accepts their requests too.
// A node in front of another Image service forwards the request, as it forwards uploads and imports.
func listFeatures(r *request) error {
	return r.respondJSON(fasthttp.StatusOK, map[string]any{
		"features": []string{image.ExpectedHashProperty}, "image_size_cap": r.server.cfg.Limits.SizeCap,
		"import_plugins": r.server.cfg.Import != nil && r.server.cfg.Import.HasPlugins(),
	})
}

// dropInheritedHash removes the expected hash from a new snapshot of Nova. The image of the server still has the property if
// a Glance on the same database has made it active. Snapshots inherit no tags.
func (r *request) dropInheritedHash(m *image.Image) {
	if !m.InheritsExpectedHash() {
		return
	}
	text := m.Properties[image.ExpectedHashProperty]
	delete(m.Properties, image.ExpectedHashProperty)
	r.server.cfg.Log.Info("dropped glimpse_expected_hash from a new snapshot, which has inherited it from the image of its server",
		"request_id", r.id, "image", m.ID, "server", truncate(m.Properties["instance_uuid"]), "hash", fmt.Sprintf("%.140s", text))
}

// servesVerification reports whether a client needs an action on a property to have its file verified. Property
// protections don't cover these actions: a Glance's file knows none of these names, and would forbid them by its rule
// for all other properties. An expected hash can only refuse a file, and the other hashes reveal no secret.
func servesVerification(name string, action policy.PropertyAction) bool {
	isResult := name == image.VerifiedHashProperty || name == image.UploadedHashProperty
	return name == image.ExpectedHashProperty || isResult && action == policy.ReadProperty
}

const setHashEarlier = "Set " + image.ExpectedHashProperty + " before the file arrives. With Ansible, use the tag " +
	image.ExpectedHashProperty + "=HASH."

// settleExpectedHash judges a patch that sets the expected hash after the file has begun to arrive. Tools such as Ansible and
// Terraform set the property again, because the activation has removed it. That succeeds if the file had this hash.
func settleExpectedHash(before image.Image, m *image.Image) error {
	text, isSet := m.Properties[image.ExpectedHashProperty]
	if !isSet || text == before.Properties[image.ExpectedHashProperty] || m.AwaitsFile() {
		return nil
	}
	expected, err := m.ExpectedHash()
	if err != nil {
		return err
	}
	if !m.HasData() {
		if running, _ := before.ExpectedHash(); running == expected { // another spelling, while an import runs
			return nil
		}
		return image.Errorf(image.Conflict, "%s can't be set while the image is %s. %s", image.ExpectedHashProperty, m.Status, setHashEarlier)
	}
	delete(m.Properties, image.ExpectedHashProperty)
	known := []image.FileHash{m.VerifiedHash(), image.FileHash(m.Properties[image.UploadedHashProperty]), m.DataHash()}
	//mutate:true TestExpectedHashIsNeverInherited
	if slices.Contains(known, expected) {
		return nil
	}
	algorithm, _ := expected.Split()
	for _, h := range known {
		if a, _ := h.Split(); a == algorithm {
			return image.Errorf(image.Conflict, "The image has a file already. Its hash is %s, and not %s. %s", h, expected, setHashEarlier)
		}
	}
	return image.Errorf(image.Conflict, "The image has a file already, whose %s is not known. %s", algorithm, setHashEarlier)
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
