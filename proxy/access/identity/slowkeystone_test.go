package identity

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"glimpse/bench/testkit"
	"glimpse/registry/image"
)

// slowKeystone is a validator with a simulated Keystone, which does not respond while
// hanging is true.
type slowKeystone struct {
	*validator
	t        *testing.T
	hanging  atomic.Bool
	revoked  atomic.Bool // true: all tokens are invalid
	requests atomic.Int64
}

func newSlowKeystone(t *testing.T) *slowKeystone {
	s := &slowKeystone{t: t}
	c := KeystoneConfig{TokenCacheTime: time.Minute, OutageGrace: time.Hour, Log: slog.New(slog.DiscardHandler)}
	s.validator = newValidator(t.Context(), c, nil)
	s.requestValidation = func(ctx context.Context, _, _ string) (tokenInfo, error) {
		s.requests.Add(1)
		if s.hanging.Load() {
			<-ctx.Done()
			return tokenInfo{}, ctx.Err()
		}
		if s.revoked.Load() {
			return tokenInfo{}, errUnknownToken
		}
		return tokenInfo{identity: Identity{Expires: time.Now().Add(24 * time.Hour)}}, nil
	}
	return s
}

// timeValidation validates a token and returns the time that this took.
func (s *slowKeystone) timeValidation(token string) (time.Duration, error) {
	begun := time.Now()
	_, err := s.validate(s.t.Context(), token, "")
	return time.Since(begun), err
}

func (s *slowKeystone) checkAccepted(what, token string, most time.Duration) {
	s.t.Helper()
	if took, err := s.timeValidation(token); err != nil || took != most {
		s.t.Errorf("%s: %v after %v, want it after %v", what, err, took, most)
	}
}

// The first request with a cached token waits two seconds for a hanging Keystone. Further
// requests with cached tokens don't wait for a while. Requests with new tokens always wait.
func TestCachedTokenWaitsBrieflyForSlowKeystone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlowKeystone(t)
		defer s.close()
		for _, token := range []string{"one", "other", "third"} {
			s.checkAccepted("at first", token, 0)
		}
		time.Sleep(2 * time.Minute)
		s.hanging.Store(true)
		s.checkAccepted("the first to meet it", "one", cachedTokenTimeout)
		s.checkAccepted("again", "one", 0)
		s.checkAccepted("the next", "other", 0)
		time.Sleep(skipWaitTime)
		s.checkAccepted("later, while nothing has failed", "third", cachedTokenTimeout)
		if took, err := s.timeValidation("new"); took != validationTimeout || image.KindOf(err) != image.Unavailable {
			t.Errorf("an unknown token: %v after %v", err, took)
		}
		s.checkAccepted("it has failed", "one", 0)
		time.Sleep(validationTimeout + skipWaitTime) // no requests in this time
		s.checkAccepted("long after it failed", "one", outageTimeout)

		s.hanging.Store(false)
		s.checkAccepted("it is back, but nobody waits yet", "other", 0)
		synctest.Wait()
		before := s.requests.Load()
		s.checkAccepted("the answer came behind it", "other", 0)
		if s.requests.Load() != before {
			t.Error("the token was validated again")
		}
		s.hanging.Store(true)
		s.checkAccepted("it is silent again", "third", cachedTokenTimeout)
		s.hanging.Store(false)
		time.Sleep(2 * time.Minute)
		s.checkAccepted("it is back", "third", 0)
	})
}

// A response after the waiting time applies to the next request.
func TestLateResponseAppliesToNextRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlowKeystone(t)
		defer s.close()
		s.checkAccepted("at first", "one", 0)
		time.Sleep(2 * time.Minute)
		s.revoked.Store(true)
		answer := s.requestValidation
		s.requestValidation = func(ctx context.Context, token, service string) (tokenInfo, error) {
			time.Sleep(3 * time.Second)
			return answer(ctx, token, service)
		}
		s.checkAccepted("before the answer", "one", cachedTokenTimeout)
		synctest.Sleep(time.Second)
		if took, err := s.timeValidation("one"); took != 0 || image.KindOf(err) != image.Unauthenticated {
			t.Errorf("a token that is revoked: %v after %v", err, took)
		}
	})
}

// Without a grace, all requests wait for Keystone.
func TestWithoutGraceRequestsWaitForSlowKeystone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlowKeystone(t)
		defer s.close()
		s.grace = 0
		s.checkAccepted("at first", "one", 0)
		time.Sleep(2 * time.Minute)
		s.hanging.Store(true)
		for range 2 {
			if took, err := s.timeValidation("one"); took != validationTimeout || image.KindOf(err) != image.Unavailable {
				t.Errorf("%v after %v", err, took)
			}
		}
	})
}

// The kernel closes a connection to a server that has vanished within seconds.
func TestConnectionToVanishedKeystoneTimesOut(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer l.Close()
	transport, err := NewTransport(KeystoneConfig{})
	testkit.Must(t, err)
	c, err := transport.DialContext(t.Context(), "tcp", l.Addr().String())
	testkit.Must(t, err)
	defer c.Close()
	raw, err := c.(*net.TCPConn).SyscallConn()
	testkit.Must(t, err)
	if e := raw.Control(func(fd uintptr) {
		ms, err := unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT)
		if err != nil || ms != 3000 {
			t.Errorf("%d ms, %v", ms, err)
		}
	}); e != nil {
		t.Fatal(e)
	}
}

// A cached token is accepted while its validation is still running.
func TestCachedTokenIsAcceptedWhileKeystoneHangs(t *testing.T) {
	f := newFakeKeystone(t)
	f.addToken("tok", time.Hour, nil, "member")
	k := newAuth(t, f.config())
	if _, err := authenticate(t, k, Request{Token: "tok"}); err != nil {
		t.Fatal(err)
	}
	release := make(chan struct{})
	defer close(release)
	f.setHandler(func(_ http.ResponseWriter, r *http.Request) {
		select {
		case <-release:
		case <-r.Context().Done():
		}
	})
	ageCache(k, 6*time.Minute, "tok")
	k.validator.cachedTokenTimeout = 50 * time.Millisecond
	for range 3 {
		if _, err := authenticate(t, k, Request{Token: "tok"}); err != nil {
			t.Error(err)
		}
		k.validator.mu.Lock()
		if n := len(k.validator.validations); n != 1 {
			t.Errorf("%d validations are running", n)
		}
		k.validator.mu.Unlock()
	}
	k.Close() // cancels the validation
}
