package open

import (
	"context"
	"io"
	"maps"
	"net"
	"net/url"
	"slices"
	"testing"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/backends/driver"
	"glimpse/backends/mem"
)

// sampleConfigs contains a configuration for each type that accepts locations from users.
var sampleConfigs = map[string]map[string]any{
	"http":  {},
	"s3":    {"endpoint": "https://s3.example.org", "bucket": "container", "access_key": "AK", "secret_key": "hush"},
	"swift": {"auth_url": "https://keystone.example.org:5000/v3", "user": "project:user", "key": "hush", "container": "container"},
	"rbd":   nil, // the URLs contain no address
}

// A user must not be able to connect a node to its own machine, with any type of store. The
// test fails for a new type without a sample configuration.
func TestUserLocationsReachNoLocalServer(t *testing.T) {
	for name, k := range storeTypes {
		for _, scheme := range k.userSchemes {
			if !slices.Contains(k.schemes, scheme) {
				t.Errorf("type %s opens the scheme %s, which it does not have", name, scheme)
			}
		}
		keys, ok := sampleConfigs[name]
		switch {
		case len(k.userSchemes) == 0:
			continue
		case !ok:
			t.Errorf("type %s opens URLs to users: add a sample of its configuration, so that this test can try them", name)
			continue
		case keys == nil:
			continue
		}
		all := map[string]any{"type": name, "retries": 0, "timeout": "1s"}
		maps.Copy(all, keys)
		c, err := Decode("x", all, driver.Dirs{})
		if err != nil {
			t.Fatal(err)
		}
		s, err := Open(t.Context(), "x", c)
		if err != nil {
			t.Fatal(err)
		}
		if urls := backendtest.FindReachedURLs(t, s, k.schemes); len(urls) > 0 {
			t.Errorf("type %s connects to this machine for %q", name, urls)
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}
}

// unguardedStore connects to any address in a location.
type unguardedStore struct{ *mem.Store }

func (unguardedStore) Open(ctx context.Context, at backends.Locator, _ string, _, _ int64) (io.ReadCloser, error) {
	u, err := url.Parse(at.Reveal())
	if err != nil {
		return nil, err
	}
	return (&net.Dialer{}).DialContext(ctx, "tcp", u.Host)
}

// This proves that the test above can fail, and that users can't use the schemes of a new
// type by default.
func TestStoreWithoutGuardIsDetected(t *testing.T) {
	if urls := backendtest.FindReachedURLs(t, unguardedStore{mem.New("m")}, []string{"trial"}); len(urls) == 0 {
		t.Error("the unguarded store is not detected")
	}
	storeTypes["trial"] = storeType{schemes: []string{"trial"}}
	defer delete(storeTypes, "trial")
	if s := UserSchemes("trial"); len(s) > 0 {
		t.Errorf("users may use the schemes %v of a new type", s)
	}
}
