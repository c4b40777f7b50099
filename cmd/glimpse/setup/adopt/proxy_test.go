package adopt

import (
	"strings"
	"testing"
)

func TestProxyOfEnvironmentIsSuggested(t *testing.T) {
	const conf = "[DEFAULT]\nenabled_backends = a:s3, b:swift, c:file\n[glimpse]\nstores.b.proxy = environment\n"
	for value, want := range map[string]bool{"": false, "http://user:sesame@127.0.0.1:1": true} {
		for _, name := range []string{"http_proxy", "https_proxy", "HTTP_PROXY", "HTTPS_PROXY"} {
			t.Setenv(name, value)
		}
		r, text := convert(t, conf)
		var report string
		for _, e := range r.Report.entries {
			report += e.text
		}
		if strings.Contains(report, "set import.proxy, stores.a.proxy to") != want || strings.Contains(report+text, "sesame") {
			t.Errorf("%q: %s", value, report)
		}
	}
}
