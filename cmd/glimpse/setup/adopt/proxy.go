package adopt

import (
	"os"
	"slices"
	"strings"

	"glimpse/registry/base/osloconfig"
)

// suggestProxies names the keys that make a node use a proxy, if the site seems to need one. Glance takes the proxy for imports,
// S3 and Swift from its environment, which no file shows. So the keys are not set.
func (c *converter) suggestProxies() {
	var keys []string
	var signs []osloconfig.Name
	for _, name := range []string{"http_proxy", "https_proxy", "HTTP_PROXY", "HTTPS_PROXY"} {
		if os.Getenv(name) != "" {
			signs = append(signs, osloconfig.Name{Section: "environment", Option: name})
		}
	}
	if len(signs) == 0 {
		signs = c.proxySettings
	}
	for _, section := range append([]string{"import"}, c.proxyUsers...) {
		keys = append(keys, section+".proxy")
	}
	keys = slices.DeleteFunc(keys, func(key string) bool { return c.document.index(key) >= 0 })
	if len(keys) == 0 {
		return
	}
	for _, sign := range signs {
		c.Report.add(Check, sign, "Glimpse uses a proxy only where a key names it. If Glance has one in its environment, set "+
			strings.Join(keys, ", ")+" to environment, or to the URL of the proxy")
	}
}
