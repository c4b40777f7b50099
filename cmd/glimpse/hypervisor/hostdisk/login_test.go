package hostdisk_test

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/fakekeystone"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/hypervisor/hostdisk"
)

// changingCloud has the nodes a:1 and b:1, which don't know each other, and another service at other:1.
type changingCloud struct {
	*hostdisk.Nodes
	*network
	endpoint atomic.Value // in the catalog; "" if Keystone refuses the password
	logins   atomic.Int32
	failing  atomic.Bool // the node a answers 503
	replaced atomic.Bool // another service answers at a:1
}

func newChangingCloud(t *testing.T) *changingCloud {
	c := &changingCloud{network: newNetwork()}
	node := func(id string) http.Handler {
		return (&fakeNode{}).handler(id, newContent(1), func() string { return "" })
	}
	a := node("a")
	c.start(t, "a:1", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case c.failing.Load():
			w.WriteHeader(http.StatusServiceUnavailable)
		case c.replaced.Load():
			w.WriteHeader(http.StatusNotFound)
		default:
			a.ServeHTTP(w, r)
		}
	}))
	c.start(t, "b:1", node("b"))
	c.start(t, "other:1", http.NotFoundHandler())
	c.endpoint.Store("http://a:1")
	c.Nodes = &hostdisk.Nodes{Host: "h", Login: func(ctx context.Context) (*imageapi.Session, error) {
		c.logins.Add(1)
		if endpoint := c.endpoint.Load().(string); endpoint != "" {
			return imageapi.Open(ctx, imageapi.Login{Endpoint: endpoint, Token: "t", Dial: c.dial})
		}
		return nil, imageapi.Errorf(imageapi.NotAllowed, "Keystone rejects the credentials")
	}}
	t.Cleanup(c.Close)
	if !c.readsWithin(t, time.Second) {
		t.Fatal("the first read fails")
	}
	return c
}

func (c *changingCloud) readsWithin(t *testing.T, limit time.Duration) bool {
	image := hostdisk.Image{ID: imageID, Size: int64(len(newContent(1)))}
	for end := time.Now().Add(limit); time.Now().Before(end); time.Sleep(time.Second) {
		if c.ReadBlocks(t.Context(), image, []uint32{0}, nil, func(uint32, []byte) error { return nil }) == nil {
			return true
		}
	}
	return false
}

func TestReadsAndHoldsFollowNewEndpoint(t *testing.T) {
	for name, retire := range map[string]func(*changingCloud){
		"dead":                   func(c *changingCloud) { c.kill("a:1") },
		"balancer without nodes": func(c *changingCloud) { c.failing.Store(true) },
		"another service":        func(c *changingCloud) { c.replaced.Store(true) },
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newChangingCloud(t)
			retire(c)
			c.readsWithin(t, 100*time.Second)
			c.endpoint.Store("http://b:1")
			if !c.readsWithin(t, time.Minute) {
				t.Fatalf("%s: reads still fail", name)
			}
			if _, err := c.Hold(t.Context(), hostdisk.Image{ID: imageID}); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}

// No guest reads, and the answer 404 is usually normal.
func TestHoldsLeaveAddressOfAnotherService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newChangingCloud(t)
		c.replaced.Store(true)
		c.endpoint.Store("http://b:1")
		var err error
		for range 20 {
			time.Sleep(time.Minute)
			_, err = c.Hold(t.Context(), hostdisk.Image{ID: imageID})
		}
		if err != nil || c.logins.Load() != 2 {
			t.Errorf("after %d logins: %v", c.logins.Load(), err)
		}
	})
}

func TestWrongLoginDoesNotReplaceSession(t *testing.T) {
	for _, endpoint := range []string{"", "http://dead:1", "http://other:1"} {
		synctest.Test(t, func(t *testing.T) {
			c := newChangingCloud(t)
			c.endpoint.Store(endpoint)
			c.failing.Store(true)
			c.readsWithin(t, time.Minute)
			c.failing.Store(false)
			s, err := c.Session(t.Context())
			if err != nil || s.Endpoint != "http://a:1" || !c.readsWithin(t, time.Second) {
				t.Errorf("with the endpoint %q, the session is lost: %v", endpoint, err)
			}
		})
	}
}

func TestLoginsAreRareDuringOutage(t *testing.T) {
	for _, endpoint := range []string{"http://a:1", ""} {
		synctest.Test(t, func(t *testing.T) {
			c := newChangingCloud(t)
			for range 20 {
				time.Sleep(time.Minute)
				c.readsWithin(t, time.Second)
			}
			if n := c.logins.Swap(0); n != 1 {
				t.Errorf("%d logins without a failure", n)
			}
			c.endpoint.Store(endpoint)
			c.failing.Store(true)
			c.readsWithin(t, 2*time.Minute)
			if n := c.logins.Load(); n > 5 {
				t.Errorf("%d logins in 2 minutes with the endpoint %q", n, endpoint)
			}
		})
	}
}

func TestBusyKeystoneGetsFewLogins(t *testing.T) {
	keystone := fakekeystone.Keystone{Issue: func(l fakekeystone.Login) (string, int) {
		if l.Number > 1 {
			return "", http.StatusTooManyRequests
		}
		return "expired", 0
	}}
	cloud := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Header.Get("X-Auth-Token") == "expired":
			w.WriteHeader(http.StatusUnauthorized)
		case r.URL.Path == "/v3/auth/tokens":
			keystone.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(cloud.Close)
	file := filepath.Join(t.TempDir(), "nova.conf")
	text := "[service_user]\nauth_type = v3password\nuser_id = u\npassword = p\nproject_id = p\nauth_url = URL/v3\n" +
		"[glance]\nendpoint_override = URL\n"
	testkit.Must(t, os.WriteFile(file, []byte(strings.ReplaceAll(text, "URL", cloud.URL)), 0o600))
	nodes := &hostdisk.Nodes{Login: func(ctx context.Context) (*imageapi.Session, error) {
		return imageapi.OpenAsNova(ctx, file, imageapi.Login{})
	}}
	t.Cleanup(nodes.Close)
	const requests = 40
	for range requests {
		if _, err := nodes.FindDisk(t.Context(), diskName); !errors.Is(err, imageapi.ErrKeystoneBusy) {
			t.Fatal(err)
		}
	}
	if n := keystone.Logins(); n > requests/4 {
		t.Errorf("%d logins", n)
	}
}

func TestNewEndpointWithTLSEndsPlainRequests(t *testing.T) {
	var plainRequests atomic.Int32
	plain := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { plainRequests.Add(1) }))
	t.Cleanup(plain.Close)
	var nodes hostdisk.Nodes
	t.Cleanup(nodes.Close)
	nodes.Login = func(context.Context) (*imageapi.Session, error) { return nil, imageapi.ErrNoLogin }
	for _, endpoint := range []string{plain.URL, "https://gone:1"} {
		login := imageapi.Login{Endpoint: endpoint, Token: "t"}
		login.Dial = func(ctx context.Context, _, address string) (net.Conn, error) {
			if address == "gone:1" {
				return nil, net.ErrClosed
			}
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
		s, err := imageapi.Open(t.Context(), login)
		testkit.Must(t, err)
		nodes.Use(s)
	}
	for range 3 {
		_, _ = nodes.FindDisk(t.Context(), diskName)
	}
	if n := plainRequests.Load(); n > 0 {
		t.Errorf("%d requests without TLS", n)
	}
}
