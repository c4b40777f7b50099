package imageapi

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/fakekeystone"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// fakeCloud is a Keystone and the Image APIs of two regions, over HTTP and over HTTPS. A token is the text of its login,
// and the only image has the endpoint and the token as its name. So a client can tell how it has arrived.
type fakeCloud struct {
	dir   string // the current folder and the home folder
	names *strings.Replacer
}

func newFakeCloud(t *testing.T) *fakeCloud {
	t.Helper()
	cert, key := testenv.Certificate(t)
	otherCert, otherKey := testenv.Certificate(t)
	pair, err := tls.LoadX509KeyPair(cert, key)
	testkit.Must(t, err)
	plain, secure := httptest.NewServer(http.HandlerFunc(serveFakeCloud)), httptest.NewUnstartedServer(http.HandlerFunc(serveFakeCloud))
	secure.Config.ErrorLog = log.New(io.Discard, "", 0)
	secure.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequestClientCert}
	secure.StartTLS()
	for _, s := range []*httptest.Server{plain, secure} {
		s.Config.SetKeepAlivesEnabled(false) // the client of Keystone keeps its connections
	}
	t.Cleanup(plain.Close)
	t.Cleanup(secure.Close)
	c := &fakeCloud{dir: t.TempDir(), names: strings.NewReplacer("HTTPS", secure.URL, "HTTP", plain.URL,
		"DEAD", "http://127.0.0.1:1", "RIGHT_CA", cert, "OTHER_CA", otherCert, "OTHER_KEY", otherKey)}
	t.Chdir(c.dir)
	t.Setenv("HOME", c.dir)
	for _, name := range []string{"XDG_CONFIG_HOME", "SNAP_REAL_HOME", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE"} {
		t.Setenv(name, "")
	}
	return c
}

func serveFakeCloud(w http.ResponseWriter, r *http.Request) {
	base := fakekeystone.Origin(r)
	w.Header().Set("Content-Type", "application/json")
	path := strings.TrimRight(r.URL.Path, "/")
	switch root, rest, _ := strings.Cut(path, "/v"); {
	case strings.HasSuffix(path, "/v3/auth/tokens") || strings.HasPrefix(path, "/identity"):
		(&fakekeystone.Keystone{Issue: issueFakeToken, Describe: describeFakeToken}).ServeHTTP(w, r)
	case strings.HasSuffix(path, "/healthcheck") && !strings.HasPrefix(path, "/glance"):
		w.Header().Set("X-Glimpse-Node", "n")
	case rest == "1/nodes" && !strings.HasPrefix(path, "/glance"):
		fmt.Fprint(w, "{}")
	case rest == "2/images":
		name := root + " " + strings.TrimPrefix(r.Header.Get("X-Auth-Token"), "notused") // the token of auth_type none
		if r.TLS != nil {
			name += fmt.Sprintf(" over TLS with %d certificates", len(r.TLS.PeerCertificates))
		}
		_ = json.NewEncoder(w).Encode(map[string]any{"images": []any{map[string]string{"id": "i", "name": name}}})
	case rest == "" || rest == "2":
		fmt.Fprintf(w, `{"versions": [{"id": "v2.9", "status": "CURRENT", "links": [{"rel": "self", "href": "%s/v2/"}]}]}`, base+root)
	default:
		http.NotFound(w, r)
	}
}

func issueFakeToken(l fakekeystone.Login) (string, int) {
	// Keystone refuses users and projects without a domain, and a scope for an application credential.
	names := strings.Count(l.Text, `"name":"user`) + strings.Count(l.Text, `"name":"project`)
	if names > strings.Count(l.Text, `"domain":`) || strings.Contains(l.Text, "wrong") ||
		strings.Contains(l.Text, "application_credential") && l.Auth["scope"] != nil {
		return "", http.StatusUnauthorized
	}
	return strings.TrimSuffix(l.Request.URL.Path, "/v3/auth/tokens") + strings.ReplaceAll(l.Text, `"`, ""), 0
}

func describeFakeToken(r *http.Request, _ string) (fakekeystone.Token, int) {
	var services []any
	for _, s := range [][3]string{{"image", "glance", ""}, {"image", "cache", "/cache"}, {"pictures", "other", "/pictures"}} {
		var endpoints []any
		for e := range strings.FieldsSeq("one/public one/internal one/admin two/public two/internal three/public split/public split/internal") {
			region, name, _ := strings.Cut(e, "/")
			url := fakekeystone.Origin(r) + s[2] + "/" + e
			if e == "split/internal" {
				url = "http://127.0.0.1:1"
			}
			endpoints = append(endpoints, fakekeystone.Endpoint(region, name, url))
		}
		services = append(services, fakekeystone.Service(s[0], s[1], endpoints...))
	}
	domain := map[string]string{"id": "d", "name": "d"}
	return fakekeystone.Token{
		"catalog": services,
		"user":    map[string]any{"id": "u", "name": "u", "domain": domain},
		"project": map[string]any{"id": "p", "name": "p", "domain": domain},
	}, 0
}

// loginCase contains the files and the variables of a login. Their texts can contain the names of fakeCloud.
type loginCase struct {
	Files     map[string]string
	Variables []string
}

// filled returns the case with the addresses and paths of the cloud, and with all files that a client looks for.
func (c *fakeCloud) filled(l loginCase) loginCase {
	all := loginCase{Files: map[string]string{"clouds.yaml": "clouds: {}", "secure.yaml": "{}", "clouds-public.yaml": "{}"}}
	for name, text := range l.Files {
		all.Files[name] = c.names.Replace(text)
	}
	for _, v := range l.Variables {
		all.Variables = append(all.Variables, c.names.Replace(v))
	}
	return all
}

// arrive logs in, as Nova if the case has a nova.conf. It returns the name of the image, and the warnings.
func (c *fakeCloud) arrive(t *testing.T, input loginCase, l Login) (name, warnings string, err error) {
	t.Helper()
	input = c.filled(input)
	for file, text := range input.Files {
		testkit.Must(t, os.MkdirAll(filepath.Dir(file), 0o700))
		testkit.Must(t, os.WriteFile(file, []byte(text), 0o600))
	}
	for _, v := range input.Variables {
		variable, value, _ := strings.Cut(v, "=")
		t.Setenv(variable, value)
		defer os.Unsetenv(variable)
	}
	l.Warn = func(text string) { warnings += text + "\n" }
	var s *Session
	if input.Files["nova.conf"] != "" {
		s, err = OpenAsNova(t.Context(), "nova.conf", l)
	} else {
		s, err = Open(t.Context(), l)
	}
	if err != nil {
		return "", warnings, err
	}
	defer s.Close()
	var list struct{ Images []struct{ Name string } }
	if err = s.callJSON(t.Context(), request{method: http.MethodGet, base: s.Endpoint, path: "/v2/images"}, http.StatusOK, &list); err != nil {
		return "", warnings, err
	}
	return list.Images[0].Name, warnings, nil
}
