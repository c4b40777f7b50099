package diagnosis

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

func TestEndpointIsJudgedByWhatHasWorkedBefore(t *testing.T) {
	forYear := func(c *x509.Certificate) { c.NotAfter = time.Now().AddDate(1, 0, 0) }
	ca := testkit.SelfSigned(t, "ca", testkit.AsCA, forYear)
	good, roots := ca.Issue("good", forYear), x509.NewCertPool()
	roots.AppendCertsFromPEM(ca.Cert)
	answer := func(node string, health, versions int) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("X-Auth-Token")+r.Header.Get("Authorization") != "" {
				t.Errorf("the probe has a secret: %v", r.Header)
			}
			w.Header().Set("X-Glimpse-Node", node)
			w.WriteHeader(map[string]int{"/healthcheck": health, "/versions": versions}[r.URL.Path])
		}
	}
	own, middle := answer("own", 200, 200), ca.Issue("middle", testkit.AsCA, forYear)
	aged := func(days, left int) string {
		return ca.Issue("aged", func(c *x509.Certificate) {
			c.NotBefore, c.NotAfter = time.Now().AddDate(0, 0, left-days), time.Now().AddDate(0, 0, left)
		}).Serve(own)
	}
	const badName, badTime, soon = "not valid for this name", "has expired or", "expires on"
	for _, c := range []struct{ name, url, first, later string }{
		{"sound", good.Serve(own), "", ""},
		{"URL with a version", good.Serve(own) + "/v2/", "", ""},
		{"URL with a password", strings.Replace(good.Serve(own), "//", "//u:p@", 1), "", ""},
		{"intermediate CA", middle.Issue("leaf", forYear).With(middle).Serve(own), "", ""},
		{"disabled node", good.Serve(answer("own", 503, 200)), "", ""},
		{"Glance", good.Serve(answer("", 200, 200)), "", ""},
		{"hidden health check", good.Serve(answer("", 404, 200)), "", ""},
		{"dead", "http://" + testenv.FreeAddress(t), "", "no connection"},
		{"no backend", good.Serve(answer("", 503, 503)), "", "status 503"},
		{"wrong backend", good.Serve(answer("", 200, 404)), "", "status 404"},
		{"other cluster", ca.Issue("old", testkit.Expired).Serve(answer("other", 200, 200)), "", badTime},
		{"unknown CA", testkit.SelfSigned(t, "self", forYear).Serve(own), "", "CA that is unknown"},
		{"other name", ca.Issue("other", forYear, testkit.ForOtherHost).Serve(own), badName, badName},
		{"expired", ca.Issue("old", testkit.Expired).Serve(own), badTime, badTime},
		{"ends tomorrow", ca.Issue("short").Serve(own), soon, soon},
		{"90 days, not renewed", aged(90, 27), soon, soon},
		{"45 days, before its renewal", aged(45, 15), "", ""},
		{"45 days, not renewed", aged(45, 11), soon, soon},
		{"6 days, before its renewal", aged(6, 3), "", ""},
	} {
		way := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
		p := NewEndpointProber(way, func(id string) bool { return id == "own" })
		for hasWorked, want := range map[bool]string{false: c.first, true: c.later} {
			before := Endpoint{URL: c.url, IsOwn: hasWorked, WasTrusted: hasWorked}
			got := Texts(p.Probe(t.Context(), before).Problems(0))
			if (len(got) == 0) != (want == "") || !strings.Contains(fmt.Sprint(got), want) {
				t.Errorf("%s, has worked %v: got %q, want %q", c.name, hasWorked, got, want)
			}
		}
	}
}

func TestOnlyLastingFaultOfEndpointIsProblem(t *testing.T) {
	p := NewEndpointProber(&http.Transport{TLSClientConfig: &tls.Config{}}, nil)
	e := Endpoint{URL: "http://" + testenv.FreeAddress(t), IsOwn: true, Since: time.Now().Add(-24 * time.Hour)}
	if e = p.Probe(t.Context(), e); !e.Fails() || len(e.Problems(time.Hour)) > 0 {
		t.Errorf("a new fault: %+v", e)
	}
	e.Since = e.Since.Add(-time.Hour)
	if e = p.Probe(t.Context(), e); len(e.Problems(time.Hour)) != 1 {
		t.Errorf("an old fault: %+v", e)
	}
}
