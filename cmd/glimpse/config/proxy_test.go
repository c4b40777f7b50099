package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestOverriddenProxyIsChecked(t *testing.T) {
	for value, isValid := range map[string]bool{"": true, "environment": true, "http://u:sesame@p:3128": true, "u:sesame@p": false} {
		var c Config
		err := c.set("import.proxy", value)
		if (err == nil) != isValid || isValid && strings.Contains(c.Import.Proxy.String(), "sesame") || strings.Contains(fmt.Sprint(err), "sesame") {
			t.Errorf("%q: %v", value, err)
		}
	}
}
