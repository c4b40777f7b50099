//go:build servers

package api

import (
	"bytes"
	"encoding/json"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// corsRequest is a request of a web page.
type corsRequest struct {
	Method  string            `json:"method"`
	Path    string            `json:"path"`
	Headers map[string]string `json:"headers"`
}

type corsAnswer struct {
	Code    int               `json:"code"`
	Headers map[string]string `json:"headers"`
}

func corsRequests() (all []corsRequest) {
	for _, origin := range []string{"", "https://horizon.example.org", "https://other.example.org", "null"} {
		for _, method := range []string{"GET", "OPTIONS"} {
			for _, announced := range []string{"", "PUT", "TRACE"} {
				for _, headers := range []string{"", "x-auth-token, Content-Type", "X-Other"} {
					for _, path := range []string{"/v2/schemas/image", "/v2/nothing"} {
						r := corsRequest{Method: method, Path: path, Headers: map[string]string{}}
						for name, v := range map[string]string{"Origin": origin, "Access-Control-Request-Method": announced, "Access-Control-Request-Headers": headers} {
							if v != "" {
								r.Headers[name] = v
							}
						}
						all = append(all, r)
					}
				}
			}
		}
	}
	return all
}

func TestCORSHeadersEqualOslo(t *testing.T) {
	testenv.NeedFile(t, "/usr/lib/python3/dist-packages/oslo_middleware/cors.py")
	for _, origins := range [][]string{nil, {"https://horizon.example.org"}, {"https://other.example.org", "*"}} {
		c := CORS{
			AllowedOrigin: origins, AllowCredentials: len(origins) < 2, MaxAge: time.Hour, AllowMethods: []string{"GET", "PUT"},
			AllowHeaders: []string{"X-Auth-Token"}, ExposeHeaders: []string{"X-OpenStack-Request-ID", "X-Auth-Token"},
		}
		in, err := json.Marshal(map[string]any{"requests": corsRequests(), "options": map[string]any{
			"allowed_origin": origins, "allow_credentials": c.AllowCredentials, "max_age": 3600, "allow_methods": c.AllowMethods,
			"allow_headers": c.AllowHeaders, "expose_headers": c.ExposeHeaders,
		}})
		testkit.Must(t, err)
		cmd := exec.CommandContext(t.Context(), "/usr/bin/python3", "testdata/cors.py")
		cmd.Env = testenv.Environ()
		var complaints bytes.Buffer
		cmd.Stdin, cmd.Stderr = bytes.NewReader(in), &complaints
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%v: %s", err, &complaints)
		}
		var want []corsAnswer
		testkit.Must(t, json.Unmarshal(out, &want))
		n := newNode(t, func(cfg *Config) { cfg.CORS = c })
		for i, r := range corsRequests() {
			var headers []string
			for name, v := range r.Headers {
				headers = append(headers, name, v)
			}
			token := memberToken
			if r.Method == "OPTIONS" {
				token = "" // browsers send none
			}
			resp := n.request(token, r.Method, r.Path, "", headers...)
			got := corsAnswer{resp.code, map[string]string{}}
			for name := range resp.header {
				if strings.HasPrefix(name, "Access-Control-") {
					got.Headers[name] = resp.header.Get(name)
				}
			}
			if got.Code != want[i].Code || !maps.Equal(got.Headers, want[i].Headers) {
				t.Errorf("origins %v, %+v: %+v, want %+v", origins, r, got, want[i])
			}
			if slices.Contains(resp.header.Values("Vary"), "Origin") != (origins != nil) {
				t.Errorf("origins %v, %+v: the header Vary is %q", origins, r, resp.header.Values("Vary"))
			}
		}
	}
}
