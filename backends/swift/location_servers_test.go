//go:build servers

package swift

import (
	"encoding/json"
	"testing"

	"glimpse/backends"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// parseWithGlance runs the driver of Glance. All operations run in one process, because its
// start takes seconds.
func parseWithGlance(t *testing.T, account string, operations ...[]string) [][]string {
	t.Helper()
	testenv.NeedFile(t, "/usr/lib/python3/dist-packages/glance_store/_drivers/swift/store.py")
	testenv.NeedFile(t, "/usr/lib/python3/dist-packages/swiftclient/__init__.py")
	var out [][]string
	in, err := json.Marshal(operations)
	testkit.Must(t, err)
	text := testenv.Run(t, nil, "/usr/bin/python3", "testdata/glance.py", account, string(in))
	if err := json.Unmarshal([]byte(text), &out); err != nil || len(out) != len(operations) {
		t.Fatalf("%v: %s", err, text)
	}
	return out
}

// Glance must parse the locations of the store correctly, and would write the same ones.
func TestGlanceReadsLocations(t *testing.T) {
	const id = "3a1dc2b6-57bb-4a56-a2b5-5d1e9a8f9f3c"
	all := []struct {
		name string
		c    Credentials
	}{
		{"plain", testCredentials("service:glance", "secret")},
		{"v1", Credentials{AuthURL: "http://127.0.0.1:8080/auth/v1.0/", Version: 1, User: "test:tester", Key: "testing"}},
		{"odd", testCredentials("pröject x:gl@nce~.-_", "k?#%&+ =@é]")},
		{"a slash", testCredentials("a:b", "k/y")}, // Glance can read this location, but not the one that it writes itself
	}
	var stores []*Store
	var parse [][]string
	for _, c := range all {
		s := openStore(t, config(c.c))
		stores = append(stores, s)
		parse = append(parse, []string{"parse", s.locatorFor(objectRef{container: s.containerName(id)}, id).Reveal()})
	}
	for i, got := range parseWithGlance(t, "-", parse...) {
		s, name, c, at := stores[i], all[i].name, all[i].c, backends.NewLocator(parse[i][1])
		want := []string{c.User, c.Key.Reveal(), trimSlash(c.AuthURL), s.config.Container, id, at.Reveal()}
		for i := range want {
			if got[i] != want[i] && (i != 5 || name != "a slash") {
				t.Errorf("%s: %q, want %q", name, got[i], want[i])
			}
		}
		p, err := s.resolveLocation(at)
		if err != nil || p.account.credentials() != c || p.container != s.config.Container || p.object != id {
			t.Errorf("%s: the store parses it differently: %v", name, err)
		}
	}
}
