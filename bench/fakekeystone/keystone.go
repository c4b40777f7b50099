// Package fakekeystone answers logins and validations like Keystone, for tests that need no real one.
// The package knows the protocol, and each test decides who gets which token. testenv.Keystone starts a real server.
package fakekeystone

import (
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
)

// Keystone is an http.Handler that works below any path. The zero value accepts each login and each token.
// Set the fields before the first request. Requests call the functions in parallel.
type Keystone struct {
	// Issue returns the token for a login, or an HTTP status that refuses the login.
	// nil: the tokens are 1, 2, and so on.
	Issue func(Login) (token string, refusal int)
	// Describe returns the content of a new or a validated token, or an HTTP status.
	// nil: all tokens belong to the user u.
	Describe func(r *http.Request, token string) (content Token, refusal int)
	// EchoLogins repeats a refused login with its secrets in the answer, as some errors of Keystone do.
	EchoLogins bool

	failure, logins atomic.Int64
}

// Login is a request for a token.
type Login struct {
	Request *http.Request
	Number  int            // 1 for the first login
	Auth    map[string]any // the field "auth" of the body
	Text    string         // Auth in JSON, with sorted keys
	User    string         // the name of the user in a login with a password
}

// Token is the field "token" of an answer. A token without "expires_at" lasts until the year 2100.
type Token map[string]any

// Member returns the token of a user with a project. The project has the same id as the user.
func Member(id string, roles ...string) Token {
	named := []any{}
	for _, role := range roles {
		named = append(named, map[string]string{"name": role})
	}
	return Token{"user": map[string]string{"id": id}, "project": map[string]string{"id": id}, "roles": named}
}

// Service returns an entry for the list "catalog" of a token.
func Service(kind, name string, endpoints ...any) any {
	return map[string]any{"id": name, "type": kind, "name": name, "endpoints": endpoints}
}

// Endpoint returns an endpoint for Service. visibility is public, internal or admin.
func Endpoint(region, visibility, url string) any {
	return map[string]string{
		"id": region + "/" + visibility, "region": region, "region_id": region, "interface": visibility, "url": url,
	}
}

// Start serves k on loopback until the end of the test, and returns the URL without a version.
func (k *Keystone) Start(t testing.TB) string {
	server := httptest.NewServer(k)
	t.Cleanup(server.Close)
	return server.URL
}

// FailWith answers all further requests with an HTTP status. 0 ends the failure.
func (k *Keystone) FailWith(status int) { k.failure.Store(int64(status)) }

// Logins returns the number of logins, including those that have failed.
func (k *Keystone) Logins() int { return int(k.logins.Load()) }

// ServeHTTP answers a login, a validation, or a question about the versions of the API.
func (k *Keystone) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	var login Login
	if r.Method == http.MethodPost {
		login = readLogin(r, int(k.logins.Add(1)))
	}
	switch failure := int(k.failure.Load()); {
	case failure != 0:
		k.refuse(w, failure, login)
	case !strings.HasSuffix(r.URL.Path, "/auth/tokens"):
		sendVersions(w, r)
	case r.Method != http.MethodPost:
		k.sendToken(w, r, http.StatusOK, r.Header.Get("X-Subject-Token"))
	case k.Issue == nil:
		k.sendToken(w, r, http.StatusCreated, strconv.Itoa(login.Number))
	default:
		if token, refusal := k.Issue(login); refusal != 0 {
			k.refuse(w, refusal, login)
		} else {
			k.sendToken(w, r, http.StatusCreated, token)
		}
	}
}

// readLogin leaves the fields empty if the body is invalid.
func readLogin(r *http.Request, number int) Login {
	body, _ := io.ReadAll(r.Body)
	var whole struct{ Auth map[string]any }
	var parts struct {
		Auth struct {
			Identity struct {
				Password struct{ User struct{ Name string } }
			}
		}
	}
	_, _ = json.Unmarshal(body, &whole), json.Unmarshal(body, &parts)
	text, _ := json.Marshal(whole.Auth)
	user := parts.Auth.Identity.Password.User.Name
	return Login{Request: r, Number: number, Auth: whole.Auth, Text: string(text), User: user}
}

func (k *Keystone) sendToken(w http.ResponseWriter, r *http.Request, status int, token string) {
	content, refusal := Token{"user": map[string]string{"id": "u"}}, 0
	if k.Describe != nil {
		content, refusal = k.Describe(r, token)
	}
	if refusal != 0 {
		k.refuse(w, refusal, Login{})
		return
	}
	all := Token{"expires_at": "2100-01-01T00:00:00.000000Z", "catalog": []any{}}
	maps.Copy(all, content)
	w.Header().Set("X-Subject-Token", token)
	send(w, status, "token", all)
}

func (k *Keystone) refuse(w http.ResponseWriter, status int, login Login) {
	if k.EchoLogins && login.Text != "" {
		send(w, status, "error", map[string]string{"message": "you sent " + login.Text})
		return
	}
	http.Error(w, "{}", status)
}

func sendVersions(w http.ResponseWriter, r *http.Request) {
	root, _, hasVersion := strings.Cut(strings.TrimRight(r.URL.Path, "/"), "/v")
	link := map[string]string{"rel": "self", "href": Origin(r) + root + "/v3/"}
	version := map[string]any{"id": "v3.14", "status": "stable", "links": []any{link}}
	if hasVersion {
		send(w, http.StatusOK, "version", version)
	} else {
		send(w, http.StatusOK, "versions", map[string]any{"values": []any{version}})
	}
}

// Origin returns the scheme and the host under which a request has reached the server.
func Origin(r *http.Request) string {
	if r.TLS != nil {
		return "https://" + r.Host
	}
	return "http://" + r.Host
}

func send(w http.ResponseWriter, status int, field string, value any) {
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(map[string]any{field: value}) // the client may have left
}
