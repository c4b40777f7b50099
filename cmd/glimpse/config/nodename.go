package config

import (
	"cmp"
	"os"
)

// NodeName returns the name that operators see, or "" without a name and a host name.
func (c *Config) NodeName() string {
	host, _ := os.Hostname()
	return cmp.Or(c.Node.Name, host)
}
