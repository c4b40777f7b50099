package api

import (
	"slices"

	"glimpse/proxy/api/view"
	"glimpse/proxy/images/origin"
	"glimpse/registry/image"

	"github.com/valyala/fasthttp"
)

var errSingleStore = image.Errorf(image.NotFound, "Multi backend is not supported at this site.")

// isMultiStore reports whether the API shows stores.
func (s *Server) isMultiStore() bool { return !s.cfg.SingleStore }

// storeIDs returns the ids of all stores, the default store first.
func (s *Server) storeIDs() []string {
	var ids []string
	if id := s.cfg.Stores.DefaultID(); id != "" {
		ids = append(ids, id)
	}
	for _, st := range s.cfg.Stores.All() {
		if !slices.Contains(ids, st.ID) {
			ids = append(ids, st.ID)
		}
	}
	return ids
}

// listStores lists the stores. In single-store mode, the route does not exist.
func listStores(r *request) error {
	if !r.server.isMultiStore() {
		return errSingleStore
	}
	list := []view.StoreInfo{}
	for _, st := range r.server.cfg.Stores.All() {
		list = append(list, r.server.storeInfo(st))
	}
	return r.respondJSON(fasthttp.StatusOK, map[string]any{"stores": list})
}

// listStoreDetails lists the stores with the settings that only admins and services may see.
func listStoreDetails(r *request) error {
	if !r.server.isMultiStore() {
		return errSingleStore
	}
	if err := r.caller.checkPolicyOnTarget("stores_info_detail", nil); err != nil {
		return err
	}
	list := []view.StoreDetail{}
	for _, st := range r.server.cfg.Stores.All() {
		d := view.StoreDetail{StoreInfo: r.server.storeInfo(st), Type: st.Type, Weight: st.Weight, Properties: st.Properties}
		d.TempURL = r.server.cfg.Links().Enabled()
		if d.Properties == nil {
			d.Properties = map[string]any{}
		}
		list = append(list, d)
	}
	return r.respondJSON(fasthttp.StatusOK, map[string]any{"stores": list})
}

func (s *Server) storeInfo(st origin.Store) view.StoreInfo {
	info := view.StoreInfo{ID: st.ID, Description: st.Description}
	if st.ID == s.cfg.Stores.DefaultID() {
		info.Default = "true"
	}
	if st.ReadOnly {
		info.ReadOnly = "true"
	}
	return info
}

// storeOfPath returns the id of the store in the path, if this node knows the store.
func (r *request) storeOfPath() (string, error) {
	store, err := r.pathParam("store")
	if err == nil && r.server.cfg.Stores.ByID(store) == nil {
		err = image.Errorf(image.Conflict, "The selected store %s is not available on this node.", truncate(store))
	}
	return store, err
}

// deleteFromStore deletes an image's copy in one store. As in Glance, the store is checked before the image.
func deleteFromStore(r *request) error {
	if !r.server.isMultiStore() {
		return errResourceNotFound
	}
	store, err := r.storeOfPath()
	if err != nil {
		return err
	}
	m, err := r.loadImage("get_image_location")
	if err != nil {
		return err
	}
	if err := r.caller.authorize("delete_image_location", m); err != nil {
		return err
	}
	if err := r.caller.checkOwner(m); err != nil {
		return err
	}
	return r.respondNoContent(r.server.cfg.Deleter.DeleteFromStore(r.ctx, m, store))
}

// requestedStore returns the store that an upload selects. In single-store mode, the header has no effect.
func (r *request) requestedStore() string {
	if !r.server.isMultiStore() {
		return ""
	}
	return r.header("X-Image-Meta-Store")
}

// getUsage returns the usage and the limits of the caller's project. As in Glance, only Keystone's limits count.
func getUsage(r *request) error {
	all, err := r.server.cfg.Quotas.Usage(r.ctx, r.caller.ProjectID)
	if err != nil {
		return err
	}
	return r.respondJSON(fasthttp.StatusOK, map[string]any{"usage": all})
}
