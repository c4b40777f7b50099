package api

import (
	"cmp"
	"slices"

	"glimpse/proxy/images/importing"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"

	"github.com/valyala/fasthttp"
)

// importMethods returns the names of the enabled import methods.
func importMethods(c Config) []string {
	names := []string{}
	if c.Import != nil {
		for _, m := range c.Import.Methods() {
			names = append(names, string(m))
		}
	}
	return names
}

// importRequest is a request that starts an import, by the import API or as a task.
type importRequest struct {
	request *request
	job     importing.Request
}

// importImage starts a task that imports the data of an image.
func importImage(r *request) error {
	body, err := r.readJSONObject()
	if err != nil {
		return err
	}
	imp := importRequest{request: r}
	if err := imp.parse(body); err != nil {
		return err
	}
	if err := imp.loadImage(); err != nil {
		return err
	}
	if imp.job.Method == importing.GlanceDirect {
		address, err := r.server.cfg.Import.StageHost(r.ctx, imp.job.Image)
		if err != nil {
			return err
		}
		if address != "" {
			call := stageCall{request: r, address: address}
			if !call.forward(imp.job.Image, body) {
				return errNotForwarded
			}
			return call.respond()
		}
	}
	imp.job.IgnoresTask = true
	if _, err := imp.start(); err != nil {
		return err
	}
	return r.respondEmpty(fasthttp.StatusAccepted)
}

// loadImage reads the image of the path if the caller may import data with the method. If it also has the
// wrong status, Glance reports only that. Else the status is checked later: this record may come from a cache.
func (imp *importRequest) loadImage() error {
	r := imp.request
	m, err := r.loadVisibleImage()
	if err != nil {
		return err
	}
	if imp.job.Method == importing.CopyImage {
		err = r.caller.authorize("copy_image", m)
	} else if err = r.caller.authorize("modify_image", m); err == nil {
		err = r.caller.checkOwner(m)
	}
	if err != nil {
		return cmp.Or(importing.CheckImage(m, imp.job.Method), err)
	}
	imp.job.Image = m
	return nil
}

func (imp *importRequest) start() (registry.Task, error) {
	r := imp.request
	imp.job.Caller = importing.Caller{
		UserID: r.caller.UserID, ProjectID: r.caller.ProjectID, Roles: r.caller.Roles,
		RequestID: r.id, Token: secret.Text(r.header("X-Auth-Token")),
	}
	return r.server.cfg.Import.Import(r.ctx, imp.job)
}

// parse converts the body of an import request.
func (imp *importRequest) parse(body map[string]any) (err error) {
	q := &imp.job
	method, ok := body["method"].(map[string]any)
	if !ok {
		return image.Errorf(image.Invalid, "Import request requires a 'method' field.")
	}
	name, ok := method["name"].(string)
	if !ok {
		return image.Errorf(image.Invalid, "Import request requires a 'name' field.")
	}
	if !slices.Contains(imp.request.server.documents.importMethods, name) {
		return image.Errorf(image.Invalid, "Unknown import method name '%s'.", truncate(name))
	}
	q.Method, q.MustSucceed = importing.Method(name), true
	for field, to := range map[string]*bool{"all_stores_must_succeed": &q.MustSucceed, "all_stores": &q.AllStores} {
		if v, ok := body[field]; ok {
			if *to, ok = v.(bool); !ok {
				return image.Errorf(image.Invalid, "'%s' must be boolean value only", field)
			}
		}
	}
	for field, to := range map[string]*string{
		"uri": &q.URI, "glance_region": &q.Remote.Region, "glance_image_id": &q.Remote.ImageID, "glance_service_interface": &q.Remote.Interface,
		image.CheckFileField: &q.CheckedName,
	} {
		if v := method[field]; v != nil {
			if *to, err = asString(field, v); err != nil {
				return err
			}
		}
	}
	return imp.parseStores(body)
}

// parseStores reads the target stores of an import from the body and the header.
func (imp *importRequest) parseStores(body map[string]any) error {
	q := &imp.job
	if !imp.request.server.isMultiStore() {
		q.AllStores = false // as in Glance, the stores have no effect
		if !q.MustSucceed {
			return image.Errorf(image.Invalid, "All_stores_must_succeed can only be set at a site with several stores.")
		}
		return nil
	}
	header := imp.request.header("X-Image-Meta-Store")
	v, inBody := body["stores"]
	switch {
	case q.AllStores && (inBody || header != ""):
		return image.Errorf(image.Invalid, "All_stores parameter can't be used with x-image-meta-store header or stores parameter")
	case inBody && header != "":
		return image.Errorf(image.Invalid, "Stores parameter and x-image-meta-store header can't be both specified")
	case header != "":
		q.Stores = []string{header}
	case inBody:
		list, ok := v.([]any)
		if !ok {
			return invalidValue("stores", "a list of store ids")
		}
		if err := image.CheckValues("stores", len(list)); err != nil {
			return err
		}
		q.Stores = []string{}
		for _, item := range list {
			id, err := asString("stores", item)
			if err != nil {
				return err
			}
			if !slices.Contains(q.Stores, id) {
				q.Stores = append(q.Stores, id)
			}
		}
	}
	return nil
}
