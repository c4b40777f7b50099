package config

import (
	"fmt"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

func TestUselessHostsAndProxiesStartWithWarning(t *testing.T) {
	for set, want := range map[string]string{
		"import.proxy=http://user:sesame@proxy:3128":                       "",
		"import.proxy=socks5://proxy:1080":                                 "",
		"import.proxy=environment":                                         "",
		"import.proxy=ftp://user:sesame@proxy:3128":                        `import.proxy has the unsupported scheme "ftp"`,
		"import.proxy=http://user:1/sesame@proxy:3128":                     "%2F",
		`import.allowed_hosts=["*.example.org", a_b.org., "::1", 1.2.3.4]`: "",
		`import.allowed_hosts=["example.*"]`:                               `"example.*", which matches no host`,
		`import.allowed_hosts=["10.0.0.0/8"]`:                              "matches no host",
		`import.allowed_hosts=["http://user:sesame@example.org"]`:          "matches no host",
		`import.disallowed_hosts=["10.0.0.0/8", "*.example.org"]`:          "",
		`stores.web.allowed_hosts=["*example.org"]`:                        "stores.web.allowed_hosts has the entry",
		`import.disallowed_hosts=[".example.org"]`:                         "import.disallowed_hosts has the entry",
	} {
		c, err := Load("", nil, []string{"default_store=main", "stores.main.type=file", "stores.main.path=images", "stores.web.type=http", set})
		testkit.Must(t, err)
		got := fmt.Sprint(c.Warnings)
		if (len(c.Warnings) == 0) != (want == "") || !strings.Contains(got, want) ||
			strings.Contains(got+c.Import.Proxy.String(), "sesame") {
			t.Errorf("%s: got %q and the proxy %s", set, got, c.Import.Proxy)
		}
	}
}
