//go:build servers

package swift

import (
	"errors"
	"net/http"
	"testing"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/base/secret"
)

var caps = backends.Caps{Ranged: true, UnknownSize: true, Validators: true, NoReplace: true, Pending: true, PartSize: part}

// openStoreWithContainer opens a store, creates its container, and closes the store after
// the test.
func openStoreWithContainer(t *testing.T, c Config) *Store {
	t.Helper()
	s := openStore(t, c)
	t.Cleanup(func() { _ = s.Close() })
	createContainer(t, s)
	return s
}

func createContainer(t *testing.T, s *Store) {
	t.Helper()
	if _, err := s.retryRequest(t.Context(), objectRef{account: s.ownAccount()}, request{method: http.MethodPut, container: s.config.Container}); err != nil {
		t.Fatal(err)
	}
}

func v1(s *testenv.SwiftServer) Credentials {
	return Credentials{AuthURL: s.AuthURL, Version: 1, User: s.User, Key: secret.Text(s.Key)}
}

func v3(s *testenv.SwiftServer) Credentials {
	return Credentials{AuthURL: s.AuthURL, Version: 3, User: s.User, Key: secret.Text(s.Key), UserDomainID: "default", ProjectDomainID: "default"}
}

// replaceObject overwrites an object, which the driver never does.
func replaceObject(t *testing.T, s *Store, at backends.Locator, data []byte) {
	t.Helper()
	p, err := s.resolveLocation(at)
	testkit.Must(t, err)
	c := request{method: http.MethodPut, container: p.container, object: p.object, body: [][]byte{data}}
	if _, err := s.retryRequest(t.Context(), p, c); err != nil {
		t.Fatal(err)
	}
}

func runSuite(t *testing.T, c Credentials, o backendtest.Options, change func(*Config)) {
	t.Helper()
	var s *Store
	o.PartSize = part
	o.ReplaceObject = func(t *testing.T, at backends.Locator, data []byte) { t.Helper(); replaceObject(t, s, at, data) }
	backendtest.RunSuite(t, func(t *testing.T) backends.Store {
		cfg := config(c)
		if change != nil {
			change(&cfg)
		}
		s = openStore(t, cfg)
		createContainer(t, s)
		return s
	}, o)
}

func TestStoreSuite(t *testing.T) {
	runSuite(t, v1(testenv.Swift(t)), backendtest.Options{Caps: caps, SeveralCommitsSucceed: true}, nil)
}

// listNames returns the names in a container.
func listNames(t *testing.T, s *Store, container string) (all []string) {
	t.Helper()
	err := s.forEachPage(t.Context(), objectRef{account: s.ownAccount(), container: container}, "", func(page []entry) error {
		for _, e := range page {
			all = append(all, e.Name)
		}
		return nil
	})
	if err != nil && !errors.Is(err, backends.ErrNotFound) {
		t.Fatal(err)
	}
	return all
}

// After a change of the key, the store can read and delete older objects, whose locations
// contain the former key. A running upload completes too.
func TestNewKeyOpensOlderObjects(t *testing.T) {
	current := v1(testenv.Swift(t))
	former := current
	former.Key = "former"
	s := openStore(t, config(former))
	defer s.Close()
	older := s.locatorFor(objectRef{container: s.config.Container}, "older")
	if _, err := s.Stat(t.Context(), older); err == nil || errors.Is(err, backends.ErrNotFound) {
		t.Fatalf("the server accepts the former key: %v", err)
	}
	w, err := s.Create(t.Context(), "older", 3)
	testkit.Must(t, err)
	testkit.Must(t, s.SetAccounts(map[string]Credentials{"ref1": current}))
	if _, err := w.Write([]byte("old")); err != nil {
		t.Fatal(err)
	}
	if at, err := w.Commit(t.Context()); err != nil || at != older {
		t.Fatalf("the upload: %v", err)
	}
	checkReadable(t, s, older, []byte("old"))
	if err := s.Delete(t.Context(), older); err != nil {
		t.Errorf("delete: %v", err)
	}
}
