package config

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"glimpse/backends/httpread"

	"go.yaml.in/yaml/v3"
)

// warnOfHostsAndProxies finds values without the expected effect. They are no errors, because earlier versions start with them.
func (c *Config) warnOfHostsAndProxies() {
	c.warnOfProxy("import.proxy", c.Import.Proxy)
	for _, id := range slices.Sorted(maps.Keys(c.Stores)) {
		if proxy, ok := c.Stores[id]["proxy"].(string); ok {
			c.warnOfProxy("stores."+id+".proxy", httpread.Proxy(proxy))
		}
		var hosts []string
		if list, ok := c.Stores[id]["allowed_hosts"].(*yaml.Node); ok && list.Decode(&hosts) == nil {
			c.warnOfHosts("stores."+id+".allowed_hosts", hosts)
		}
	}
	c.warnOfHosts("import.allowed_hosts", c.Import.AllowedHosts)
	c.warnOfHosts("import.disallowed_hosts", slices.DeleteFunc(slices.Clone(c.Import.DisallowedHosts), func(entry string) bool {
		_, err := netip.ParsePrefix(entry)
		return err == nil
	}))
}

func (c *Config) warnOfProxy(key string, p httpread.Proxy) {
	if cause, remedy := p.Doubt(); cause != "" {
		c.warn(key+" "+cause, remedy)
	}
}

func (c *Config) warnOfHosts(key string, entries []string) {
	for _, entry := range entries {
		if _, err := netip.ParseAddr(entry); err == nil || httpread.IsHostName(entry) || httpread.IsHostPattern(entry) {
			continue
		}
		withoutLogin := entry[strings.LastIndexByte(entry, '@')+1:]
		c.warn(fmt.Sprintf("%s has the entry %.100q, which matches no host", key, withoutLogin),
			"write a name, an address, or a pattern such as *.example.org")
	}
}
