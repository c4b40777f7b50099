package api

import (
	"mime"
	"slices"
	"strings"
	"uuid"

	"github.com/valyala/fasthttp"

	"glimpse/proxy/access/policy"
	"glimpse/proxy/access/quota"
	"glimpse/registry/image"
)

// mediaType returns the request's Content-Type without parameters.
func (r *request) mediaType() string {
	t, _, err := mime.ParseMediaType(r.header("Content-Type"))
	if err != nil {
		return strings.TrimSpace(strings.SplitN(r.header("Content-Type"), ";", 2)[0])
	}
	return t
}

// createImage creates a queued image. Like Glance, it ignores the Content-Type: curl -d sends that of an HTML form.
func createImage(r *request) error {
	body, err := r.readJSONObject()
	if err != nil {
		return err
	}
	m, err := r.parseNewImage(body)
	if err != nil {
		return err
	}
	if err := r.server.cfg.Quotas.Check(r.ctx, m.OwnerID(), quota.Create, 0); err != nil {
		return err
	}
	created, err := r.server.cfg.Images.Create(r.ctx, m)
	if err != nil {
		return err
	}
	r.setLocation(r.publicEndpoint() + "/v2/images/" + created.ID)
	if methods := r.server.documents.importMethods; len(methods) > 0 {
		r.http.Response.Header.Set("OpenStack-image-import-methods", strings.Join(methods, ","))
	}
	if r.server.isMultiStore() {
		r.http.Response.Header.Set("OpenStack-image-store-ids", strings.Join(r.server.storeIDs(), ","))
	}
	return r.respondJSON(fasthttp.StatusCreated, r.renderImage(created))
}

// parseNewImage converts and checks the body of a create request.
func (r *request) parseNewImage(body map[string]any) (image.Image, error) {
	m := image.Image{ID: uuid.New().String(), Status: image.Queued, Visibility: image.Shared}
	if p := r.caller.ProjectID; p != "" {
		m.Owner = &p
	}
	for name, v := range body {
		//mutate:false TestCreateIgnoresWhatDescribesTheOriginal
		if slices.Contains(ignoredInCreate, name) {
			if _, err := asNullableString(name, v); err != nil {
				return m, err
			}
			continue
		}
		if err := checkWritable(name); err != nil {
			return m, err
		}
		switch name {
		case "id":
			s, err := asString(name, v)
			if err != nil || !image.IsID(s) {
				return m, image.Errorf(image.Invalid, "The image id must be a UUID.")
			}
			m.ID = s
		case "locations":
			return m, image.Errorf(image.Forbidden, "Attribute 'locations' can't be set at this site.")
		default:
			if err := r.server.setAttribute(&m, name, v); err != nil {
				return m, err
			}
		}
	}
	r.dropInheritedHash(&m)
	if err := m.ApplyHashTags(image.Image{}); err != nil {
		return m, err
	}
	//mutate:delete TestOperatorRequiresImageProperties
	if err := r.server.cfg.Properties.CheckRequired(func(name string) bool { _, ok := body[name]; return ok }); err != nil {
		return m, err
	}
	return m, r.checkNewImage(m)
}

func (r *request) checkNewImage(m image.Image) error {
	if err := image.Validate(m, r.server.cfg.Limits); err != nil {
		return err
	}
	if !r.caller.isAdmin && (m.Owner == nil || *m.Owner != r.caller.ProjectID) {
		return image.Errorf(image.Forbidden, "You are not permitted to create images owned by another project.")
	}
	owner := policyString(m.Owner)
	t := policy.Attributes{"project_id": owner, "owner": owner, "visibility": string(m.Visibility)}
	if err := r.caller.checkPolicyOnTarget("add_image", t); err != nil {
		return err
	}
	if err := r.caller.authorizeVisibility(m.Visibility, t); err != nil {
		return err
	}
	for name := range m.Properties {
		if err := r.caller.checkProperty(name, policy.CreateProperty); err != nil {
			return err
		}
	}
	if err := checkQuota("properties", len(m.Properties), r.server.cfg.Limits.Properties); err != nil {
		return err
	}
	return checkQuota("tags", len(m.Tags), r.server.cfg.Limits.Tags)
}
