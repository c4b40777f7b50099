package config

// NeedsLogin reports whether the commands of users need an OpenStack login for this node.
func (c Config) NeedsLogin() bool {
	return c.Auth.Mode != "none" && c.Auth.Mode != "local" || c.Registry.Upstream != ""
}
