package identity

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry/base/dial"
)

func TestRefusedLoginChangesOverToWaitingPassword(t *testing.T) {
	f := newFakeKeystone(t)
	c := f.config()
	k := newAuth(t, c)
	testkit.Must(t, k.CheckLogin(t.Context()))
	if tryNew, _ := k.PrepareCredentials(c); tryNew != nil {
		t.Error("the same password gets a trial")
	}
	c.Password = "n3xt"
	tryNew, tryOld := k.PrepareCredentials(c)
	if err := tryNew(t.Context()); !errors.Is(err, dial.NoLogin) {
		t.Fatalf("the new password: %v", err)
	}
	testkit.Must(t, errors.Join(k.CheckLogin(t.Context()), tryOld(t.Context())))
	f.mu.Lock()
	f.password, f.serviceToken = "n3xt", ""
	f.mu.Unlock()
	testkit.Must(t, k.CheckLogin(t.Context()))
	if err := tryOld(t.Context()); !errors.Is(err, dial.NoLogin) {
		t.Errorf("the old password: %v", err)
	}
}

// Otherwise each later login would try two wrong passwords, and Keystone would soon lock the user.
func TestTrialNoticesThatBothPasswordsAreRefused(t *testing.T) {
	f := newFakeKeystone(t)
	c := f.config()
	k := newAuth(t, c)
	testkit.Must(t, k.CheckLogin(t.Context()))
	f.mu.Lock()
	f.password, f.serviceToken = "n3xt", ""
	f.mu.Unlock()
	c.Password = "mistyped"
	tryNew, tryOld := k.PrepareCredentials(c)
	for _, err := range []error{tryNew(t.Context()), tryOld(t.Context())} {
		if !errors.Is(err, dial.NoLogin) {
			t.Errorf("got %v, want a refusal", err)
		}
	}
}

func TestNodeWithoutRequestsLogsInSoonAfterShortRefusal(t *testing.T) {
	for seconds := 1; seconds <= 30; seconds++ {
		synctest.Test(t, func(t *testing.T) {
			end := time.Now().Add(time.Duration(seconds) * time.Second)
			keystone := roundTripFunc(func(r *http.Request) (*http.Response, error) {
				resp := &http.Response{StatusCode: 201, Body: io.NopCloser(strings.NewReader("{}")), Request: r}
				if time.Now().Before(end) {
					resp.StatusCode = 401
				}
				return resp, nil
			})
			c := KeystoneConfig{AuthURL: "http://keystone", Username: "glance", Password: "x", UserDomainID: "d"}
			c.ProjectName, c.ProjectDomainID = "service", "d"
			k := &KeystoneAuth{client: newClient(c, &http.Client{Transport: keystone})}
			k.ShareAccountWith(func() int { return 3 })
			for k.client.reauthenticate(t.Context()) != nil {
				if time.Sleep(time.Second); time.Since(end) > 30*time.Second {
					t.Fatalf("no login after a refusal of %d s", seconds)
				}
			}
		})
	}
}
