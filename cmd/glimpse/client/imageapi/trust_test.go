package imageapi

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"glimpse/bench/testkit"
)

func TestProbeJudgesCertificateAsNovaAfterHandshake(t *testing.T) {
	testkit.CheckServerTrust(t, func(url, caFile string, insecure bool) error {
		conf := fmt.Appendf(nil, "[glance]\nendpoint_override = %s\ncafile = %s\ninsecure = %v\n", url, caFile, insecure)
		all, err := OpenEachAsNova(t.Context(), testkit.TempFile(t, conf))
		if err != nil || len(all) != 1 {
			t.Fatalf("%d sessions, %v", len(all), err)
		}
		defer all[0].Close()
		if _, err = all[0].Identify(t.Context(), url); err != nil && !errors.Is(err, ErrUntrusted) {
			t.Errorf("the handshake has failed: %v", err)
		}
		if _, later := all[0].http.Head(url); (later == nil) != (err == nil) {
			t.Errorf("the probe gets %v, a later request %v", err, later)
		}
		return err
	})
}

func TestProbeSendsNoToken(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Glimpse-Node", "n1"+r.Header.Get("X-Auth-Token"))
	}))
	defer node.Close()
	s, err := (&Session{token: "secret"}).through(route{}, Login{})
	testkit.Must(t, err)
	if id, err := s.Identify(t.Context(), node.URL); id != "n1" || err != nil {
		t.Errorf("%q, %v", id, err)
	}
	if _, err := s.Identify(t.Context(), "https://"+node.Listener.Addr().String()); err == nil || errors.Is(err, ErrUntrusted) {
		t.Errorf("a server without TLS: %v", err)
	}
}

func TestProbeNeedsFilesOfNova(t *testing.T) {
	const glance = "[glance]\nendpoint_override = https://127.0.0.1:1\n"
	for _, conf := range []string{"", glance + "cafile = missing", glance + "certfile = missing\nkeyfile = missing"} {
		if all, err := OpenEachAsNova(t.Context(), testkit.TempFile(t, []byte(conf))); err == nil || len(all) > 0 {
			t.Errorf("%q: %d sessions, %v", conf, len(all), err)
		}
	}
}

func TestVariablesAddOnlyMissingTLSFiles(t *testing.T) {
	variables := settings{"cacert": "ca", "cert": "cert", "key": "key", "insecure": "true"}
	for want, cloud := range map[trust]settings{
		{ca: "ca", caKey: "cacert", cert: "cert", key: "key"}:  {},
		{ca: "own", caKey: "verify", cert: "cert", key: "key"}: {"verify": "own"},
		{ca: "own", caKey: "cacert", cert: "c", key: "k"}:      {"cacert": "own", "cert": "c", "key": "k"},
	} {
		if got := cloud.withMissingTLS(variables).trust(); got != want {
			t.Errorf("%v: %+v", cloud, got)
		}
	}
}

func TestAuthoritiesOfPythonCountOnlyWithoutOwnOnes(t *testing.T) {
	cert := testkit.SelfSigned(t, "server")
	url := cert.Serve(http.NotFoundHandler())
	t.Setenv("REQUESTS_CA_BUNDLE", cert.File())
	for _, own := range []string{"", testkit.SelfSigned(t, "other").File()} {
		s, err := new(Session).through(route{trust: trust{ca: own}}, Login{})
		testkit.Must(t, err)
		if _, err := s.Identify(t.Context(), url); (err == nil) != (own == "") {
			t.Errorf("with the CA file %q: %v", own, err)
		}
	}
}
