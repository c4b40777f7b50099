package identity

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/fakekeystone"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

// tokenFault is the answer of Keystone for all tokens that begin with "bad".
type tokenFault struct {
	status int
	body   string
	delay  time.Duration
	want   image.Kind
}

func (f tokenFault) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	if !strings.HasPrefix(r.Header.Get("X-Subject-Token"), "bad") {
		new(fakekeystone.Keystone).ServeHTTP(w, r)
		return w.Result(), nil
	}
	if err := pause.For(r.Context(), f.delay); err != nil {
		return nil, err
	}
	w.WriteHeader(f.status)
	io.WriteString(w, f.body)
	return w.Result(), nil
}

func (f tokenFault) start(t *testing.T, ownTokens bool) *KeystoneAuth {
	k := newAuth(t, KeystoneConfig{
		AuthURL: "http://keystone.invalid", OwnTokens: ownTokens,
		ApplicationCredentialID: "a", ApplicationCredentialSecret: "b",
	})
	k.client.http.Transport, k.client.provider.HTTPClient.Transport = f, f
	startWatchLogin(t, k)
	time.Sleep(1100 * time.Millisecond)
	return k
}

func (f tokenFault) expectHealthyKeystone(t *testing.T, ownTokens bool) {
	k, errs := f.start(t, ownTokens), make(chan error, 1)
	for range 2 * slowAnswers {
		go func() {
			_, err := k.Authenticate(t.Context(), Request{Token: "bad"})
			errs <- err
		}()
		for range 120 {
			time.Sleep(validationTimeout / 100)
			if ok, reason := k.Ready(); !ok || k.Condition() != (Condition{}) {
				t.Fatalf("ready: %t, %q, %+v", ok, reason, k.Condition())
			}
		}
		checkKind(t, <-errs, f.want)
	}
}

func TestTroubleWithOneTokenSaysNothingAboutKeystone(t *testing.T) {
	for _, f := range []tokenFault{
		{status: 403, want: image.Unauthenticated},
		{status: 403, delay: validationTimeout * 3 / 4, want: image.Unauthenticated},
		{status: 401, want: image.Unauthenticated},
		{status: 404, delay: 5 * time.Second, want: image.Unauthenticated},
		{status: 500, want: image.Unavailable},
		{status: 200, body: "{}", want: image.Unavailable},
		{delay: time.Hour, want: image.Unavailable},
	} {
		for _, own := range []bool{false, true} {
			t.Run(fmt.Sprint(f.status, f.delay, own), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { f.expectHealthyKeystone(t, own) })
			})
		}
	}
}

func TestFaultsThatProbesMissAreNamed(t *testing.T) {
	for ownTokens, f := range map[bool]tokenFault{
		false: {status: 403, body: "You are not authorized to perform the requested action: identity:validate_token."},
		true:  {status: 500}, // Keystone has lost its database
	} {
		synctest.Test(t, func(t *testing.T) {
			k := f.start(t, ownTokens)
			for _, token := range []string{"bad-1", "bad-2"} {
				_, err := k.Authenticate(t.Context(), Request{Token: token})
				checkKind(t, err, image.Unavailable)
			}
			time.Sleep(validationTrialDelay / 2)
			if k.Condition().Failure.String() == "" {
				t.Errorf("no failure after %+v", f)
			}
		})
	}
}
