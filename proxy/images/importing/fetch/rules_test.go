package fetch

import (
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/image"
)

type ruleCase struct {
	Rules Rules
	URI   string
	Allow bool
}

// ruleCases use addresses and localhost only, so that the results need no DNS server.
var ruleCases = []ruleCase{
	{Rules{}, "http://10.0.0.1/image", true},
	{Rules{}, "http://192.168.1.1:9000/", true},
	{Rules{}, "", false},
	{Rules{}, "image", false},
	{Rules{}, "http:///image", false},
	{Rules{}, "http://127.0.0.1/", false},
	{Rules{}, "http://localhost/", false},
	{Rules{}, "http://169.254.169.254/latest/meta-data", false},
	{Rules{}, "http://[::1]/", false},
	{Rules{}, "http://[::ffff:127.0.0.1]/", false},
	{Rules{}, "http://[::ffff:a9fe:a9fe]/", false},
	{Rules{}, "http://[fe80::1]/", false},
	{Rules{}, "http://2130706433/", false},
	{Rules{}, "http://127.1/", false},
	{Rules{}, "http://10.1/", false},
	{Rules{}, "http://0177.0.0.1/", false},
	{Rules{}, "http://0x7f000001/", false},
	{Rules{AllowedHosts: []string{"127.0.0.1"}}, "http://127.0.0.1:8080/", true},
	{Rules{AllowedHosts: []string{"127.0.0.1"}}, "http://2130706433/", false},
	{Rules{AllowedHosts: []string{"127.0.0.1"}}, "http://10.0.0.1/", false},
	{Rules{AllowedHosts: []string{"localhost"}}, "http://LOCALHOST/", true},
	{Rules{AllowedHosts: []string{"10.0.0.1"}, DisallowedHosts: []string{"10.0.0.1"}}, "http://10.0.0.1/", true},
	{Rules{DisallowedHosts: []string{"10.0.0.1"}}, "http://10.0.0.1/", false},
	{Rules{DisallowedHosts: []string{"10.0.0.1"}}, "http://10.0.0.2/", true},
	{Rules{AllowedSchemes: []string{"https"}}, "http://10.0.0.1/", false},
	{Rules{AllowedSchemes: []string{"https"}}, "HTTPS://10.0.0.1/", true},
	{Rules{DisallowedSchemes: []string{"http"}}, "http://10.0.0.1/", false},
	{Rules{AllowedSchemes: []string{"http"}, DisallowedSchemes: []string{"http"}}, "http://10.0.0.1/", true},
	{Rules{AllowedSchemes: []string{"http", "https"}}, "file:///etc/passwd", false},
	{Rules{AllowedPorts: []int{80, 443}}, "http://10.0.0.1:80/", true},
	{Rules{AllowedPorts: []int{80, 443}}, "http://10.0.0.1:9292/", false},
	{Rules{AllowedPorts: []int{9292}}, "http://10.0.0.1/", true},
	{Rules{DisallowedPorts: []int{22}}, "http://10.0.0.1:22/", false},
	{Rules{DisallowedPorts: []int{22}}, "http://10.0.0.1:23/", true},
	{Rules{AllowedPorts: []int{22}, DisallowedPorts: []int{22}}, "http://10.0.0.1:22/", true},
}

func TestRulesHaveMeaningOfGlance(t *testing.T) {
	for _, c := range ruleCases {
		client := New(c.Rules, Limits{})
		if err := client.Check(c.URI); (err == nil) != c.Allow || err != nil && image.KindOf(err) != image.Invalid {
			t.Errorf("%q with %+v: %v", c.URI, c.Rules, err)
		}
	}
}

func TestRulesApplyToRedirects(t *testing.T) {
	var target atomic.Pointer[string]
	secret := serve(t, 10, func(s *fileServer, w http.ResponseWriter, r *http.Request, _ int) { s.send(w, r, -1) })
	s := serve(t, 10, func(_ *fileServer, w http.ResponseWriter, r *http.Request, _ int) {
		http.Redirect(w, r, *target.Load(), http.StatusFound)
	})
	port := func(raw string) int {
		u, _ := url.Parse(raw)
		n, _ := net.LookupPort("tcp", u.Port())
		return n
	}
	c := New(Rules{AllowedHosts: []string{"127.0.0.1"}, AllowedPorts: []int{port(s.URL)}}, Limits{})
	defer c.Close()
	for to, want := range map[string]string{
		secret.URL + "/sesame":     "forbids this port",
		"http://localhost/sesame":  `forbids the host "localhost"`,
		"http://2130706433/sesame": `forbids the host "2130706433"`,
		"file:///etc/sesame":       "not lead to an HTTP URL",
		s.URL + "/sesame":          "more than 10",
	} {
		target.Store(&to)
		_, err := read(t, c, s.URL)
		if problem := checkError(err, want); problem != "" {
			t.Errorf("%s: %s", to, problem)
		}
	}
	if secret.requests() > 0 {
		t.Error("a request reached a server with a forbidden port")
	}
}

func TestHeadersStayWithFirstServer(t *testing.T) {
	other := serve(t, 10, func(s *fileServer, w http.ResponseWriter, r *http.Request, _ int) { s.send(w, r, -1) })
	s := serve(t, 10, func(_ *fileServer, w http.ResponseWriter, r *http.Request, _ int) {
		http.Redirect(w, r, other.URL, http.StatusFound)
	})
	body, _, err := newClient(t, Limits{}).Open(t.Context(), secretURL(s.URL), http.Header{"X-Auth-Token": {"sesame"}})
	testkit.Must(t, err)
	body.Close()
	if s.headers[0].Get("X-Auth-Token") != "sesame" {
		t.Error("the first server got no token")
	}
	for name, values := range other.headers[0] {
		if strings.Contains(strings.Join(values, " "), "sesame") || strings.HasPrefix(strings.Join(values, " "), "Basic") {
			t.Errorf("the second server got %s", name)
		}
	}
}
