package identity

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"glimpse/registry/base/dial"
	"glimpse/registry/image"
)

func TestInvalidKeystoneResponseMeansUnavailable(t *testing.T) {
	for name, h := range map[string]http.HandlerFunc{
		"500":      func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(500) },
		"403":      func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(403) },
		"401":      func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(401) },
		"429":      func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(429) },
		"redirect": func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/elsewhere", http.StatusFound) },
		"garbage":  func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "<html>") },
		"empty":    func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "{}") },
		"no user": func(w http.ResponseWriter, _ *http.Request) {
			io.WriteString(w, `{"token":{"expires_at":"2100-01-01T00:00:00Z","roles":[{"name":"admin"}]}}`)
		},
		"no expiry": func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, `{"token":{"user":{"id":"u"}}}`) },
		"huge": func(w http.ResponseWriter, _ *http.Request) {
			io.WriteString(w, `{"x":"`)
			io.CopyN(w, endlessReader{}, 2*maxResponseBody)
			io.WriteString(w, `","token":{"expires_at":"2100-01-01T00:00:00Z","user":{"id":"u"}}}`)
		},
		"huge error": func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(500)
			io.CopyN(w, endlessReader{}, 64<<20)
		},
		"hang up": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFakeKeystone(t)
			f.addToken("tok", time.Hour, nil, "member")
			k := newAuth(t, f.config())
			f.setHandler(h)
			_, err := authenticate(t, k, Request{Token: "tok"})
			checkKind(t, err, image.Unavailable)
			f.setHandler(nil)
			if _, err := authenticate(t, k, Request{Token: "tok"}); err != nil {
				t.Errorf("it does not recover: %v", err)
			}
		})
	}
}

type endlessReader struct{}

func (endlessReader) Read(p []byte) (int, error) {
	return copy(p, bytes.Repeat([]byte("x"), len(p))), nil
}

func TestHangingValidationEndsWithItsRequest(t *testing.T) {
	f := newFakeKeystone(t)
	k := newAuth(t, f.config())
	release := make(chan struct{})
	defer close(release)
	f.setHandler(func(_ http.ResponseWriter, r *http.Request) {
		select {
		case <-release:
		case <-r.Context().Done():
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := k.Authenticate(ctx, Request{Token: "tok"}); !errors.Is(err, context.DeadlineExceeded) {
		t.Error(err)
	}
	k.Close() // must cancel the validation
}

func TestNodeStartsWithoutKeystone(t *testing.T) {
	f := newFakeKeystone(t)
	c := f.config()
	f.Close()
	_, err := authenticate(t, newAuth(t, c), Request{Token: "tok"})
	checkKind(t, err, image.Unavailable)
}

func TestConcurrentRequestsShareOneValidation(t *testing.T) {
	f := newFakeKeystone(t)
	f.addToken("tok", time.Hour, nil, "member")
	k := newAuth(t, f.config())
	first, leave := context.WithCancel(t.Context())
	entered, release := make(chan struct{}), make(chan struct{})
	var once sync.Once
	f.setHandler(func(w http.ResponseWriter, r *http.Request) {
		once.Do(func() { close(entered) })
		<-release
		f.protocol.ServeHTTP(w, r)
	})
	left := make(chan error)
	go func() {
		_, err := k.Authenticate(first, Request{Token: "tok"})
		left <- err
	}()
	<-entered
	leave()
	if err := <-left; !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	var wg sync.WaitGroup
	for range 30 {
		wg.Go(func() {
			if _, err := k.Authenticate(t.Context(), Request{Token: "tok"}); err != nil {
				t.Error(err)
			}
		})
	}
	close(release)
	wg.Wait()
	if n := f.validationCount(); n != 1 {
		t.Errorf("%d validations", n)
	}
}

func TestRefusedLoginIsNotRepeatedForEachRequest(t *testing.T) {
	f := newFakeKeystone(t)
	c := f.config()
	c.Password = "wr0ng"
	k := newAuth(t, c)
	for i := range 20 {
		_, err := authenticate(t, k, Request{Token: fmt.Sprint("tok", i)})
		checkKind(t, err, image.Unavailable)
	}
	if f.protocol.Logins() > 5 {
		t.Errorf("%d logins", f.protocol.Logins())
	}
}

// Some error responses of Keystone repeat the request, which contains tokens and passwords.
func TestSecretsStayOutOfLogsAndErrors(t *testing.T) {
	var log bytes.Buffer
	f := newFakeKeystone(t)
	c := f.config()
	c.Password = "wr0ng-pa55"
	c.Log = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	k := newAuth(t, c)
	output := fmt.Sprintf("%v %+v %#v", c, c, c)
	note := func(err error) { output += fmt.Sprintf(" %v %+v", err, err) }
	_, err := authenticate(t, k, Request{Token: "t0ken-of-user", ServiceToken: "t0ken-of-service"})
	note(err)
	f.password = "wr0ng-pa55"
	ageCache(k, time.Hour, "t0ken-of-user", "t0ken-of-service")
	way := dial.NewTransport(&http.Transport{})
	k.validator.requestValidation = func(ctx context.Context, token, service string) (tokenInfo, error) {
		cl := newClient(c, &http.Client{Transport: limitedTransport{way}})
		return cl.validateToken(ctx, token, service)
	}
	f.setHandler(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(500)
		fmt.Fprint(w, r.Header)
	})
	_, err = authenticate(t, k, Request{Token: "t0ken-of-user"})
	note(err)
	f.Close()
	_, err = authenticate(t, k, Request{Token: "t0ken-of-other"})
	note(err)
	way.CloseIdleConnections()
	for _, secret := range []string{"wr0ng-pa55", "t0ken-of", "service-1"} {
		if strings.Contains(output+log.String(), secret) {
			t.Errorf("%q appears in:\n%s\n%s", secret, output, log.String())
		}
	}
	if !strings.Contains(log.String(), "keystone can't validate tokens") || !strings.Contains(log.String(), "refuses the login") {
		t.Errorf("the log does not contain the cause: %s", log.String())
	}
}

func TestTokenIsNotSentToRedirectTarget(t *testing.T) {
	f, other := newFakeKeystone(t), newFakeKeystone(t)
	reached := false
	other.setHandler(func(w http.ResponseWriter, _ *http.Request) {
		reached = true
		io.WriteString(w, `{"token":{"expires_at":"2100-01-01T00:00:00Z","user":{"id":"u"},"roles":[{"name":"admin"}]}}`)
	})
	k := newAuth(t, f.config())
	f.setHandler(func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, other.URL+r.URL.Path, http.StatusFound)
	})
	_, err := authenticate(t, k, Request{Token: "tok"})
	checkKind(t, err, image.Unavailable)
	other.Close()
	if reached {
		t.Error("another server got the token")
	}
}
