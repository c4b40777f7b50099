package systest

// withRole returns the API with a project and roles.
func (a api) withRole(project, roles string) api {
	a.headers = []string{"X-User-Id", "u", "X-Project-Id", project, "X-Roles", roles}
	return a
}
