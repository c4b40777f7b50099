package swift

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/base/dial"
)

// Keystone can lock an account after a few logins with a wrong password.
func TestRefusedPasswordIsNotRepeatedUntilReload(t *testing.T) {
	var logins atomic.Int32
	keystone := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		logins.Add(1)
		w.WriteHeader(http.StatusUnauthorized)
	}))
	defer keystone.Close()
	own := Credentials{AuthURL: keystone.URL + "/v3", Version: 3, User: "service:glance", Key: secretText}
	own.SetDefaults()
	ofLocation, application := own, own
	ofLocation.Key = "other"
	application.AppID, application.AppSecret = "id", "secret"
	c := config(own)
	s := openStore(t, c)
	defer s.Close()
	for name, test := range map[string]struct {
		account *account
		logins  int32
	}{
		"own account":            {s.ownAccount(), 1},
		"account of a location":  {s.locationAccount(ofLocation), 1},
		"application credential": {s.locationAccount(application), 5}, // has no lockout
	} {
		for reloads := range 2 {
			testkit.Must(t, s.SetAccounts(c.Accounts))
			logins.Store(0)
			for range 5 {
				if _, err := test.account.getSession(t.Context()); !errors.Is(err, dial.NoLogin) {
					t.Fatalf("%s: %v", name, err)
				}
			}
			if n := logins.Load(); n != test.logins {
				t.Errorf("%s: %d logins after %d reloads, want %d", name, n, reloads, test.logins)
			}
		}
	}
}
