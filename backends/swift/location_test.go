package swift

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/backends"
	"glimpse/bench/testkit"
	"glimpse/registry/base/secret"
)

func testCredentials(user, key string) Credentials {
	return Credentials{AuthURL: "https://keystone:5000/v3", Version: 3, User: user, Key: secret.Text(key), UserDomainID: "default", ProjectDomainID: "default"}
}

func TestLocationsAreParsed(t *testing.T) {
	for at, want := range map[string]location{
		"swift://p:u:k@host/glance/id":                         {"swift", "p:u", "k", "host", "glance", "id"},
		"swift+http://a:b@host:5000/v2.0/glance/id":            {"swift+http", "a", "b", "host:5000/v2.0", "glance", "id"},
		"swift+https://p%3Au:k%2F%40%3A%25@host/v3/c/o":        {"swift+https", "p:u", "k/@:%", "host/v3", "c", "o"},
		"swift+https://host/v1/AUTH_x/glance_id/id":            {"swift+https", "", "", "host/v1/AUTH_x", "glance_id", "id"},
		"swift+config://ref1/glance/id":                        {"swift+config", "", "", "ref1", "glance", "id"},
		"swift://p:u:k@http://host/glance/id":                  {},
		"swift://u@host/glance/id":                             {},
		"swift://:k@host/glance/id":                            {},
		"swift://u:k@host@evil/glance/id":                      {},
		"swift://u:k@host/id":                                  {},
		"swift://u:k@host/glance/":                             {},
		"swift://u:k@host/../id":                               {},
		"swift://u:k@host/glance/id?x":                         {},
		"swift://u:%zz@host/glance/id":                         {},
		"http://u:k@host/glance/id":                            {},
		"swift+config://":                                      {},
		"swift:/p:u:k@host/glance/id":                          {},
		"swift://u:k@/glance/id":                               {},
		"swift://u:k@host/gl\nance/id":                         {},
		"swift://u:k@host/" + strings.Repeat("x", 500) + "/id": {},
	} {
		l, err := parseLocation(backends.NewLocator(at))
		if (err == nil) != (want.object != "") || err == nil && l != want {
			t.Errorf("%s: %+v, %v", at, l, err)
		}
		if err != nil && strings.Contains(err.Error(), "host") {
			t.Errorf("%s: the error contains the URL: %v", at, err)
		}
	}
}

// The store opens its own objects with its current credentials, whatever their URLs contain.
// It opens the locations of users only with the credentials in them, and never sends
// credentials to another server.
func TestCredentialsForLocation(t *testing.T) {
	own, second := testCredentials("service:glance", "own-key"), testCredentials("p:second", "second-key")
	second.UserDomainID = "other"
	cfg := config(own)
	cfg.Container = "glance"
	cfg.Accounts["ref2"] = second
	cfg.OtherAuthURLs = []string{"http://old:5000/v3/"}
	s := openStore(t, cfg)
	guest := second
	guest.Key = "k"
	none := Credentials{}
	for at, want := range map[string]struct{ own, user Credentials }{
		"swift+https://service%3Aglance:old-key@keystone:5000/v3/glance/id": {own, testCredentials("service:glance", "old-key")},
		"swift+https://service%3Aformer:old-key@keystone:5000/v3/glance/id": {own, testCredentials("service:former", "old-key")}, // another user replaced this one
		"swift+https://p%3Asecond:k@keystone:5000/v3/glance/id":             {second, guest},
		"swift+https://q%3Au:k@keystone:5000/v3/glance/id":                  {testCredentials("q:u", "k"), testCredentials("q:u", "k")}, // the project is not configured
		"swift+https://p%3Asecond:k@keystone:5000/v3/other/id":              {guest, guest},
		"swift+https://p%3Asecond:k@keystone:5000/other/id":                 {guest, guest}, // without the version of the API
		"swift+config://ref1/other/id":                                      {},
		"swift+http://p%3Au:k@old:5000/v3/glance/id": {
			Credentials{"http://old:5000/v3/", 3, "p:u", "k", "default", "", "default", "", "", ""},
			Credentials{"http://old:5000/v3/", 3, "p:u", "k", "default", "", "default", "", "", ""},
		},
		"swift+config://ref1/glance/id":                     {own, none},
		"swift+config://ref2/glance/id":                     {second, none},
		"swift+config://ref3/glance/id":                     {},
		"swift+config://keystone:5000/v3/glance/id":         {},
		"swift+http://p%3Au:k@keystone:5000/v2.0/glance/id": {second, none}, // the key of a user is never sent without TLS
		"swift+https://p%3Au:k@evil/v3/glance/id":           {},
		"swift+https://keystone:5000/v3/glance/id":          {}, // no credentials
		"swift+https://u:k@keystone:5000/v3/glance/id":      {}, // no project
	} {
		for at, want := range map[backends.Locator]Credentials{backends.NewLocator(at).AsOwn(): want.own, backends.NewLocator(at): want.user} {
			p, err := s.resolveLocation(at)
			if (err == nil) != (want.User != "") || err == nil && p.account.credentials() != want {
				t.Errorf("%s, own=%t: %v", at.Reveal(), at.IsOwn(), err)
			}
		}
	}
	for range 2 * maxAccounts { // the number of cached credentials is limited
		s.locationAccount(testCredentials("p:u", newUploadID()))
	}
	if n := len(s.mu.accounts); n > maxAccounts {
		t.Errorf("%d accounts are cached", n)
	}
}

func TestStoreRecognizesItsLocations(t *testing.T) {
	cfg := config(testCredentials("service:glance", "own-key"))
	cfg.Container = "glance"
	seeded, tenants := cfg, cfg
	seeded.Seed, tenants.MultiTenant = 2, true
	for at, want := range map[string][3]bool{
		"swift+https://service%3Aglance:own-key@keystone:5000/v3/glance/id": {true, true, true},
		"swift://service:glance:old-key@keystone:5000/v3//glance/id":        {true, true, true},
		"swift+config://" + cfg.Reference + "/glance/id":                    {true, true, true},
		"swift+config://" + cfg.Reference + "/glance_1a/1a":                 {false, true, true},
		"swift+config://another/glance/id":                                  {},
		"swift+config://" + cfg.Reference + "/glance2/id":                   {},
		"swift+http://service%3Aglance:own-key@keystone/v2.0/glance/id":     {true, true, true}, // from the time before the server had TLS
		"swift+https://service%3Aglance:own-key@other:5000/v3/glance/id":    {},
		"swift+https://storage/v1/AUTH_x/glance_id/id":                      {false, false, true},
		"s3://host/glance/id": {},
	} {
		l := backends.NewLocator(at)
		if got := [3]bool{cfg.Owns(l), seeded.Owns(l), tenants.Owns(l)}; got != want {
			t.Errorf("%s: %v", at, got)
		}
	}
}

func TestContainerNamesWithSeed(t *testing.T) {
	const id = "3A1dc2b6-57bb-4a56-a2b5-5d1e9a8f9f3c"
	for seed, want := range map[int]string{0: "glance", 3: "glance_3a1", 8: "glance_3a1dc2b6", 9: "glance_3a1dc2b6-5", 13: "glance_3a1dc2b6-57bb-", 32: "glance_" + strings.ToLower(id)} {
		s := &Store{config: Config{Container: "glance", Seed: seed}}
		if got := s.containerName(id); got != want {
			t.Errorf("seed %d: %s, want %s", seed, got, want)
		}
	}
}

func TestAccountsFileIsParsed(t *testing.T) {
	path := filepath.Join(t.TempDir(), "swift.conf")
	text := "[DEFAULT]\nauth_address = https://keystone:5000/v3\n[ref1]\nuser = service:glance\nkey = \"se#cr;et%%\"\nauth_version = 3\n\n[ref2]\nuser: a:b\nkey: k\nauth_address = http://x/auth\nauth_version = 1\nuser_domain_name = D\n"
	write := func(s string) {
		testkit.Must(t, os.WriteFile(path, []byte(s), 0o600))
	}
	write(text)
	all, err := ReadAccounts(path, 2)
	if err != nil || len(all) != 2 {
		t.Fatalf("%v, %v", all, err)
	}
	if want := testCredentials("service:glance", "se#cr;et%"); all["ref1"] != want {
		t.Errorf("%+v", all["ref1"])
	}
	if c := all["ref2"]; c.AuthURL != "http://x/auth" || c.Version != 1 || c.User != "a:b" || c.UserDomainName != "D" || c.UserDomainID != "" {
		t.Errorf("%+v", c)
	}
	cfg := config(all["ref1"])
	cfg.HideCredentials = true
	if at := openStore(t, cfg).locatorFor(objectRef{container: "glance"}, "id"); at.Reveal() != "swift+config://ref1/glance/id" {
		t.Error(at.Reveal())
	}
	for _, bad := range []string{"", "hush hush", "[r]\nauth_version = hush\n", "[hush"} {
		write(bad)
		if _, err := ReadAccounts(path, 3); err == nil || strings.Contains(err.Error(), "hush hush") {
			t.Errorf("%q: %v", bad, err)
		}
	}
}

func TestInvalidConfigurationsAreRefused(t *testing.T) {
	for name, change := range map[string]func(*Config){
		"reference": func(c *Config) { c.Reference = "ref2" },
		"container": func(c *Config) { c.Container = "a/b" },
		"seed":      func(c *Config) { c.Seed = 33 },
		"part":      func(c *Config) { c.PartSize = 0 },
		"endpoint":  func(c *Config) { c.EndpointType = "front" },
		"url": func(c *Config) {
			c.Accounts["ref1"] = Credentials{AuthURL: "ftp://x", Version: 3, User: "a:b", Key: "k"}
		},
		"user":       func(c *Config) { c.Accounts["ref1"] = testCredentials("b", "k") },
		"key":        func(c *Config) { c.Accounts["ref1"] = testCredentials("a:b", "") },
		"version":    func(c *Config) { a := testCredentials("a:b", "k"); a.Version = 4; c.Accounts["ref1"] = a },
		"credential": func(c *Config) { c.Accounts["ref1"] = Credentials{AuthURL: "http://x", Version: 3, AppID: "x"} },
		"ca":         func(c *Config) { c.CAFile = "nowhere" },
	} {
		c := config(testCredentials("a:b", "k"))
		change(&c)
		if _, err := Open(c); err == nil {
			t.Errorf("%s: it runs", name)
		}
	}
}

// The expected values are those of Glance, keystoneauth and python-swiftclient.
func TestLoginURLContainsVersionOfKeystone(t *testing.T) {
	for _, c := range []struct {
		address string
		version int
		want    string
	}{
		{"http://keystone:5000", 3, "http://keystone:5000/v3"},
		{"http://keystone/identity/", 3, "http://keystone/identity/v3"},
		{"https://keystone:5000/v3", 3, "https://keystone:5000/v3"},
		{"https://keystone:5000/v3/", 3, "https://keystone:5000/v3/"},
		{"keystone:5000", 3, "https://keystone:5000/v3"},
		{"http://keystone:5000", 2, "http://keystone:5000/v2.0"},
		{"http://swift:8080/auth/v1.0", 1, "http://swift:8080/auth/v1.0"},
	} {
		cred := Credentials{AuthURL: c.address}
		cred.SetDefaults()
		if got := loginURL(cred.AuthURL, c.version); got != c.want {
			t.Errorf("%s, version %d: %s", c.address, c.version, got)
		}
	}
}

func FuzzLocation(f *testing.F) {
	f.Add("swift+https://p%3Au:k%2F@host:5000/v3/container/object")
	f.Add("swift+config://ref1/container/object")
	f.Fuzz(func(t *testing.T, text string) {
		if l, err := parseLocation(backends.NewLocator(text)); err == nil && (!isValidName(l.container) || !isValidName(l.object) || l.address == "") {
			t.Errorf("%q: %+v", text, l)
		}
	})
}
