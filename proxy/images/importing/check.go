package importing

import (
	"cmp"
	"context"
	"slices"
	"uuid"

	"glimpse/proxy/access/quota"
	"glimpse/proxy/images/signature"
	"glimpse/registry/image"
)

// checkMethod checks the method and its parameters.
func (s *Service) checkMethod(r *Request) error {
	if !slices.Contains(s.cfg.Methods, r.Method) {
		return image.Errorf(image.Invalid, "Import method '%.64s' is not enabled.", string(r.Method))
	}
	switch r.Method {
	case WebDownload:
		if r.URI == "" {
			return image.Errorf(image.Invalid, "'uri' needs to be set for web-download import method")
		}
		return s.cfg.Fetcher.Check(r.URI)
	case GlanceDownload:
		if r.Remote.Region == "" {
			return image.Errorf(image.Invalid, "'glance_region' needs to be set for glance-download import method")
		}
		if _, err := uuid.Parse(r.Remote.ImageID); err != nil {
			return image.Errorf(image.Invalid, "Remote image id does not look like a UUID: %.64s", r.Remote.ImageID)
		}
		r.Remote.Interface = cmp.Or(r.Remote.Interface, "public")
	}
	return nil
}

// CheckImage returns Glance's Conflict error if the image does not have the state that the method needs.
func CheckImage(m image.Image, method Method) error {
	switch {
	case m.Status == image.Active && method != CopyImage:
		return image.Errorf(image.Conflict, "Image with status active cannot be target for import")
	case m.Status != image.Active && method == CopyImage:
		return image.Errorf(image.Conflict, "Only images with status active can be targeted for copying")
	case m.Status != image.Queued && (method == WebDownload || method == GlanceDownload):
		return image.Errorf(image.Conflict, "Image needs to be in 'queued' state to use '%s' method", method)
	case m.Status != image.Uploading && method == GlanceDirect:
		return image.Errorf(image.Conflict, "Image needs to be staged before 'glance-direct' method can be used")
	case m.ContainerFormat == nil:
		return image.Errorf(image.Conflict, "'container_format' needs to be set before import")
	case m.DiskFormat == nil:
		return image.Errorf(image.Conflict, "'disk_format' needs to be set before import")
	}
	return nil
}

// destinations returns the stores that get the image, and the requested stores that can't get it. Without
// an error, no stores mean that nothing is to be done.
func (s *Service) destinations(r Request) (stores, refused []string, err error) {
	all := s.cfg.Stores
	if !r.AllStores {
		stores = slices.Clone(r.Stores)
		if len(stores) == 0 {
			if r.Method == CopyImage && stores != nil {
				return nil, nil, nil
			}
			stores = []string{all.DefaultID()}
		}
		for i, id := range stores {
			st := all.ByID(id)
			switch {
			case st == nil:
				return nil, nil, image.Errorf(image.Conflict, "Store '%.64s' is not configured.", id)
			case slices.Contains(stores[:i], id):
				return nil, nil, image.Errorf(image.Invalid, "Store %s is in the request twice.", id)
			case r.Method == CopyImage && len(all.In(r.Image, id)) > 0:
				return nil, nil, image.Errorf(image.Invalid, "Image is already present at store '%s'", id)
			case st.ReadOnly:
				refused = append(refused, id)
			}
		}
		if len(refused) > 0 && (r.MustSucceed || len(refused) == len(stores)) {
			return nil, nil, image.Errorf(image.Conflict, "Store %s takes no images.", refused[0])
		}
		return slices.DeleteFunc(stores, func(id string) bool { return slices.Contains(refused, id) }), refused, nil
	}
	if len(r.Stores) > 0 {
		return nil, nil, image.Errorf(image.Invalid, "All_stores parameter can't be used with x-image-meta-store header or stores parameter")
	}
	for _, st := range all.All() {
		if !st.ReadOnly && (r.Method != CopyImage || len(all.In(r.Image, st.ID)) == 0) {
			stores = append(stores, st.ID)
		}
	}
	if len(stores) == 0 && r.Method != CopyImage {
		return nil, nil, image.Errorf(image.Conflict, "No store takes images.")
	}
	if i := slices.Index(stores, all.DefaultID()); i > 0 { // staged data is there already
		stores[0], stores[i] = stores[i], stores[0]
	}
	return stores, nil, nil
}

// needsToken reports whether a task writes to the account of its user or, with verify, reads a certificate.
func (s *Service) needsToken(m image.Image, stores []string, verify bool) bool {
	return slices.ContainsFunc(stores, s.isTenantStore) || verify && signature.IsSigned(m.Properties)
}

// checkQuota checks Keystone's limits. The size of data that is still to be downloaded is not known.
func (s *Service) checkQuota(ctx context.Context, m image.Image, method Method) error {
	var size int64
	if m.Size != nil && m.Properties[importingProperty] == "" { // otherwise the usage contains the image already
		size = *m.Size
	}
	operation := quota.Download
	if method == GlanceDirect {
		operation = quota.Import
	}
	return s.cfg.Quotas.Check(ctx, m.OwnerID(), operation, size)
}
