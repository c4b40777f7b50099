//go:build servers

package openstack

import "glimpse/cmd/tests/systest/nodetest"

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
func withIdentity(a nodetest.API, project, roles string) nodetest.API {
	a = a.WithRole(project, roles)
	a.Headers = append(a.Headers, "X-Identity-Status", "Confirmed")
	return a
}
