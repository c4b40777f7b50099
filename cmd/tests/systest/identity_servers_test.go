//go:build servers

package systest

// v21 is the media type of PATCH requests.
const v21 = "application/openstack-images-v2.1-json-patch"

// glancePipeline makes Glance read the identity of clients from the same headers as Glimpse
// with auth.mode=trusted-headers.
const glancePipeline = `[pipeline:glance-api]
pipeline = context rootapp
[filter:context]
paste.filter_factory = glance.api.middleware.context:ContextMiddleware.factory
[composite:rootapp]
paste.composite_factory = glance.api:root_app_factory
/v2: apiv2app
[app:apiv2app]
paste.app_factory = glance.api.v2.router:API.factory
`

// withIdentity returns the API with identity headers for both services.
func withIdentity(a api, project, roles string) api {
	a = a.withRole(project, roles)
	a.headers = append(a.headers, "X-Identity-Status", "Confirmed")
	return a
}
