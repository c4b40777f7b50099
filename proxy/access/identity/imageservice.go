package identity

import (
	"cmp"
	"context"
	"slices"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/identity/v3/tokens"
)

// noteImageService remembers the Image service in the region, or else in the first one.
func (k *client) noteImageService(catalog []tokens.CatalogEntry, region string) {
	found := CatalogService{URLs: map[string]string{}}
	if i := slices.IndexFunc(catalog, func(s tokens.CatalogEntry) bool { return s.Type == serviceType }); i >= 0 {
		found.Name = catalog[i].Name
		for _, e := range catalog[i].Endpoints {
			region = cmp.Or(region, e.Region)
			if e.Region == region || e.RegionID == region {
				found.URLs[e.Interface] = e.URL
			}
		}
	}
	k.imageService.Store(&found)
}

// RefreshImageService updates the result of ImageService, which otherwise is as old as the last login. It validates the
// node's own token, and never logs in. After a failure, the earlier result stays.
func (k *KeystoneAuth) RefreshImageService(ctx context.Context) {
	c := k.client
	token := c.provider.Token()
	if token == "" {
		return
	}
	keystone := &gophercloud.ServiceClient{
		ProviderClient: &gophercloud.ProviderClient{HTTPClient: *c.http, TokenID: token},
		Endpoint:       *c.validationURL.Load() + "/",
	}
	catalog, err := tokens.Get(ctx, keystone, token).ExtractServiceCatalog()
	if err == nil && len(catalog.Entries) > 0 {
		c.noteImageService(catalog.Entries, c.config.Load().RegionName)
	}
}
