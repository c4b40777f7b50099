//go:build servers

package swift

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/base/secret"
)

// openTenantStore opens a TenantStore with full rights.
func openTenantStore(t *testing.T) TenantStore {
	t.Helper()
	c := config(v3(testenv.SwiftKeystone(t)))
	c.AdminTenants = []string{"0ps"}
	s, err := OpenTenantStore(c)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = s.Close() })
	return s
}

// uploadAsUser uploads an object with the token of a user.
func uploadAsUser(t *testing.T, s TenantStore, token, key string, data []byte) (objectRef, backends.Locator) {
	t.Helper()
	w, err := backends.CreateAsUser(t.Context(), backends.Retry(s, backends.Retries{Max: 1}), secret.Text(token), key, int64(len(data)))
	if err == nil {
		_, err = w.Write(data)
	}
	testkit.Must(t, err)
	at, err := w.Commit(t.Context())
	if err != nil || at != w.Locator() {
		t.Fatal(err)
	}
	p, err := s.resolveLocation(at)
	testkit.Must(t, err)
	return p, at
}

// requestStatus sends a request with the token of a user.
func (s TenantStore) requestStatus(t *testing.T, token string, p objectRef, c request) (int, http.Header) {
	t.Helper()
	resp, err := s.sendWithSession(t.Context(), session{token: token, storage: p.storage}, c)
	testkit.Must(t, err)
	discardBody(resp)
	return resp.StatusCode, resp.Header
}

// The image must be in a container of the user's account, as with Glance. Other projects can
// read it only when it is shared with them. Its deletion must leave nothing.
func TestUploadGoesToAccountOfUser(t *testing.T) {
	s, k := openTenantStore(t), testenv.Keystone(t)
	demo, alt := k.Token(t, "demo", "demopw", "demo"), k.Token(t, "alt", "altpw", "alt")
	data := backendtest.MakeData(2*part + 1)
	p, at := uploadAsUser(t, s, demo, "id", data)
	own, err := s.ownAccount().getSession(t.Context())
	testkit.Must(t, err)
	if want := s.config.Container + "_id"; p.storage == own.storage || p.container != want || at.Reveal() != "swift+"+p.storage+"/"+want+"/id" {
		t.Error("the location has not the format of Glance")
	}
	checkReadable(t, s.Store, at, data)
	get := request{method: http.MethodGet, container: p.container, object: p.object}
	if code, _ := s.requestStatus(t, demo, p, get); code != http.StatusOK {
		t.Errorf("the owner: %d", code)
	}
	q, other := uploadAsUser(t, s, alt, "theirs", data[:10]) // the location contains the id of the other project
	if q.storage == p.storage {
		t.Error("two projects share an account")
	}
	_, project, _ := strings.Cut(q.storage, "AUTH_")
	for _, c := range []struct {
		everybody bool
		projects  []string
		read      string
		code      int
	}{
		{code: http.StatusForbidden},
		{projects: []string{"x", project, "a,*:*"}, read: "x:*," + project + ":*", code: http.StatusOK},
		{code: http.StatusForbidden},
		{everybody: true, read: "*:*", code: http.StatusOK},
	} {
		testkit.Must(t, s.SetReaders(t.Context(), at, c.everybody, c.projects))
		if code, _ := s.requestStatus(t, alt, p, get); code != c.code {
			t.Errorf("shared with %v: %d", c.projects, code)
		}
		_, h := s.requestStatus(t, demo, p, request{method: http.MethodHead, container: p.container})
		if h.Get(headerRead) != c.read || h.Get(headerWrite) != "0ps:*" {
			t.Errorf("the lists are %q and %q", h.Get(headerRead), h.Get(headerWrite))
		}
	}
	for _, at := range []backends.Locator{at, other} {
		if err := s.Delete(t.Context(), at); err != nil {
			t.Error(err)
		}
	}
	if code, _ := s.requestStatus(t, demo, p, request{method: http.MethodHead, container: p.container}); code != http.StatusNotFound {
		t.Errorf("the container still exists: %d", code)
	}
	if err := s.SetReaders(t.Context(), at, true, nil); !errors.Is(err, backends.ErrNotFound) {
		t.Errorf("SetReaders of a missing object: %v", err)
	}
}

// An upload under Glance's name uses Glance's container too. Neither its abort nor its deletion leaves a container.
func TestPublicNameIsInAccountOfUser(t *testing.T) {
	s, demo := openTenantStore(t), testenv.Keystone(t).Token(t, "demo", "demopw", "demo")
	const id = "3b72d9d5-fb48-4646-b385-dfbe4f6efa56"
	data := backendtest.MakeData(part + 1)
	for _, commits := range []bool{false, true} {
		w, err := s.CreateAsUser(t.Context(), secret.Text(demo), id+"-"+strings.Repeat("0f", 16), -1)
		testkit.Must(t, err)
		public := w.(backends.PublicWriter)
		name, err := public.PublicName(t.Context(), id)
		testkit.Must(t, err)
		public.Publish(func(context.Context, backends.PublicName) error { return nil })
		_, err = w.Write(data)
		testkit.Must(t, err)
		if commits {
			at, err := w.Commit(t.Context())
			if err != nil || at != name.At || !strings.HasSuffix(at.Reveal(), "/"+s.config.Container+"_"+id+"/"+id) {
				t.Fatalf("the location has not the format of Glance: %v", err)
			}
		}
		testkit.Must(t, s.Abort(t.Context(), w.Locator()))
		if complete, err := s.AbortPublic(t.Context(), name); err != nil || complete != commits {
			t.Errorf("complete: %v, %v", complete, err)
		}
		if commits {
			checkReadable(t, s.Store, name.At, data)
			testkit.Must(t, s.Delete(t.Context(), name.At))
		}
		p, err := s.resolveLocation(name.At)
		testkit.Must(t, err)
		if code, _ := s.requestStatus(t, demo, p, request{method: http.MethodHead, container: p.container}); code != http.StatusNotFound {
			t.Errorf("the container still exists: %d", code)
		}
	}
}

// A user without write access must not upload with the rights of the store. A failed upload
// must leave no container.
func TestUploadNeedsRightsOfUser(t *testing.T) {
	s, k := openTenantStore(t), testenv.Keystone(t)
	for name, token := range map[string]string{"a reader": k.Token(t, "reader", "demopw", "demo"), "no token": "gAAAAAhush"} {
		w, err := s.CreateAsUser(t.Context(), secret.Text(token), "id", -1)
		if err == nil {
			_, err = w.Write([]byte("x"))
			if cerr := w.Cancel(); cerr != nil {
				t.Logf("%s: %v", name, cerr)
			}
		}
		if err == nil || errors.Is(err, backends.ErrUnavailable) || strings.Contains(err.Error(), token) {
			t.Errorf("%s: %v", name, err)
		}
	}
	demo := k.Token(t, "demo", "demopw", "demo")
	for name, end := range map[string]func(w backends.Writer) error{
		"cancelled": backends.Writer.Cancel,
		"aborted":   func(w backends.Writer) error { return s.Abort(context.Background(), w.Locator()) },
	} {
		w, err := s.CreateAsUser(t.Context(), secret.Text(demo), name, -1)
		if err == nil {
			_, err = w.Write(backendtest.MakeData(2 * part))
		}
		testkit.Must(t, err)
		if err := end(w); err != nil {
			t.Error(name, err)
		}
		if _, err := w.Commit(t.Context()); err == nil {
			t.Error(name, "is committed")
		}
		_ = w.Cancel()
		p := w.(*writer).object
		if code, _ := s.requestStatus(t, demo, p, request{method: http.MethodHead, container: p.container}); code != http.StatusNotFound {
			t.Errorf("%s: the container still exists: %d", name, code)
		}
	}
}

// If the token of the user expires, the upload must continue.
func TestUploadSurvivesEndOfUserToken(t *testing.T) {
	s, k, srv := openTenantStore(t), testenv.Keystone(t), testenv.SwiftKeystone(t)
	demo := k.Token(t, "demo", "demopw", "demo")
	data := backendtest.MakeData(3 * part)
	w, err := s.CreateAsUser(t.Context(), secret.Text(demo), "id", int64(len(data)))
	if err == nil {
		_, err = w.Write(data[:part+1])
	}
	testkit.Must(t, err)
	k.Revoke(t, demo)
	srv.InvalidateTokens(t)
	p := w.(*writer).object
	if code, _ := s.requestStatus(t, demo, p, request{method: http.MethodHead, container: p.container}); code != http.StatusUnauthorized {
		t.Fatalf("the token is still valid: %d", code)
	}
	if _, err := w.Write(data[part+1:]); err != nil {
		t.Fatal(err)
	}
	at, err := w.Commit(t.Context())
	testkit.Must(t, err)
	checkReadable(t, s.Store, at, data)
	if err := s.Delete(t.Context(), at); err != nil {
		t.Error(err)
	}
}
