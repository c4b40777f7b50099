package upstream

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/proxy/access/identity"
)

func TestPermissionBelongsToOneIdentity(t *testing.T) {
	seen := map[[32]byte]string{}
	add := func(name string, id identity.Identity, credentials http.Header) {
		h := identityHash(id, credentials)
		if other, ok := seen[h]; ok {
			t.Errorf("%s has the permissions of %s", name, other)
		}
		seen[h] = name
	}
	add("user", identity.Identity{UserID: "a", ProjectID: "b", Roles: []string{"member"}}, nil)
	add("another user", identity.Identity{UserID: "c", ProjectID: "b", Roles: []string{"member"}}, nil)
	add("another project", identity.Identity{UserID: "a", ProjectID: "c", Roles: []string{"member"}}, nil)
	add("a domain", identity.Identity{UserID: "a", DomainID: "b", Roles: []string{"member"}}, nil)
	add("the system", identity.Identity{UserID: "a", SystemScope: "all", Roles: []string{"member"}}, nil)
	add("no scope", identity.Identity{UserID: "a", Roles: []string{"member"}}, nil)
	add("another role", identity.Identity{UserID: "a", ProjectID: "b", Roles: []string{"reader"}}, nil)
	add("a project that is not the admin project", identity.Identity{UserID: "a", ProjectID: "b", Roles: []string{"member"}, NotAdminProject: true}, nil)
	add("more roles", identity.Identity{UserID: "a", ProjectID: "b", Roles: []string{"member", "admin"}}, nil)
	add("a service role", identity.Identity{UserID: "a", ProjectID: "b", Roles: []string{"member"}, ServiceRoles: []string{"service"}}, nil)
	add("a role with the name of a service role", identity.Identity{UserID: "a", ProjectID: "b", Roles: []string{"member", "service"}}, nil)
	add("a service", identity.Identity{UserID: "a", ProjectID: "b", Roles: []string{"member"}, Service: identity.Service{UserID: "n"}}, nil)
	restricted := identity.Identity{UserID: "a", ProjectID: "b", Roles: []string{"member"}, Restricted: true}
	add("an application credential with access rules", restricted, http.Header{"X-Auth-Token": {"1"}})
	add("another one", restricted, http.Header{"X-Auth-Token": {"2"}})
	anonymous := identity.Identity{Anonymous: true}
	add("no credentials", anonymous, nil)
	add("a name", anonymous, http.Header{"X-A": {"1"}, "X-Roles": {"admin"}})
	add("a value that looks like a name", anonymous, http.Header{"X-A": {"1", "X-Roles", "admin"}})
	first := identityHash(identity.Identity{UserID: "a", Roles: []string{"x", "y"}}, http.Header{"X-Auth-Token": {"1"}})
	if first != identityHash(identity.Identity{UserID: "a", Roles: []string{"y", "x"}}, http.Header{"X-Auth-Token": {"2"}}) {
		t.Error("a new token of the same user has other permissions")
	}
}

func TestOnlyValidatedTokensAreSent(t *testing.T) {
	user, service := identity.Identity{UserID: "u"}, identity.Identity{UserID: "u", Service: identity.Service{UserID: "n"}}
	h := http.Header{"X-Auth-Token": {"a"}, "X-Other": {"c"}, "Cookie": {"d"}, "Remote-User": {"e"}, "X-Forwarded-For": {"f"}, "Accept": {"g"}}
	with := func(name string, values ...string) http.Header {
		other := h.Clone()
		other[name] = values
		return other
	}
	for name, c := range map[string]struct {
		headers http.Header
		caller  identity.Identity
		want    int // number of headers; 0: the upstream service decides about each request
	}{
		"a user":                         {h, user, 1},
		"a user with a valid service":    {with("X-Service-Token", "b"), service, 2},
		"a user with an ignored service": {with("X-Service-Token", "b"), user, 0},
		"two tokens":                     {with("X-Auth-Token", "a", "b"), user, 0},
		"two service tokens":             {with("X-Service-Token", "a", "b"), service, 0},
		"no token":                       {with("X-Auth-Token"), user, 0},
		"a client without a Keystone":    {h, identity.Identity{Anonymous: true}, 4},
		"too many credentials":           {with("X-Other", strings.Repeat("x", maxCredentials)), identity.Identity{Anonymous: true}, 0},
	} {
		got, ok := newSender(c.headers, c.caller)
		if ok != (c.want > 0) || ok && (len(got.credentials) != c.want || got.credentials.Get("X-Auth-Token") != "a") {
			t.Errorf("%s: %v %v", name, ok, got.credentials)
		}
	}
}

type brokenBody struct{}

func (brokenBody) Read([]byte) (int, error) { return 0, errors.New("the client is gone") }
func (brokenBody) Close() error             { return nil }

// Otherwise a client could keep a permission that has ended.
func TestFailedRequestOfClientIsNoOutage(t *testing.T) {
	g := newGlance(t, 1<<20)
	n := newTestNode(t, g, "n1", nil)
	q := Request{Method: "PUT", Target: "/v2/images/x/file", Header: http.Header{"X-Auth-Token": {"good"}}, Body: brokenBody{}, Size: -1}
	resp, err := n.Forwarder.Forward(t.Context(), q)
	if err == nil {
		resp.Body.Close()
		t.Fatal("the request has succeeded")
	}
	if ok, _ := n.Client.Reachable(); !ok {
		t.Error("a broken upload counts as an outage")
	}
	// Without a Keystone, all headers are sent, also those that no server accepts.
	_, ok, err := n.Downloads.File(t.Context(), Download{ImageID: imageID, Caller: identity.Identity{Anonymous: true}, Header: http.Header{"X-Other": {"\x01"}}})
	if ok || err == nil {
		t.Errorf("an invalid header: %v %v", ok, err)
	}
	if ok, _ := n.Client.Reachable(); !ok {
		t.Error("an invalid header counts as an outage")
	}
}

func TestPermissionEndsWithEveryChange(t *testing.T) {
	g := newGlance(t, 1<<20)
	n := newTestNode(t, g, "n1", nil)
	for _, path := range []string{"/v2/images/" + imageID, "/v2.9/images/" + imageID + "/members/p?x=/images/", "//v2/images//" + imageID, "/v2/%69mages/" + strings.ReplaceAll(imageID, "1", "%31")} {
		if _, ok, err := n.file("good"); !ok || err != nil {
			t.Fatal(ok, err)
		}
		n.Responses.noteChange(path)
		if _, _, ok := n.Downloads.permissions.permission(accessKey{imageID, mustClient(t, "good").identity}); ok {
			t.Errorf("the permission outlives a change of %s", path)
		}
	}
	n.images.update("abcdef00-0000-4000-8000-000000000000", func(*imageState) {})
	before := n.images.changed("abcdef00-0000-4000-8000-000000000000")
	n.Responses.noteChange("/v2/images/ABCDEF00-0000-4000-8000-000000000000")
	if n.images.changed("abcdef00-0000-4000-8000-000000000000").Equal(before) {
		t.Error("a change with an id in capital letters is ignored")
	}
	// A request after the change does not wait for the answer to an earlier one.
	gate := make(chan struct{})
	g.hold.Store(&gate)
	began := make(chan error)
	go func() {
		_, _, err := n.file("good")
		began <- err
	}()
	testkit.WaitUntil(t, "a request is held", func() bool { return g.held.Load() > 0 })
	n.Responses.noteChange("/v2/images/" + imageID)
	deactivated := "deactivated"
	g.status.Store(&deactivated)
	g.hold.Store(nil)
	if _, ok, err := n.file("good"); ok || err != nil {
		t.Errorf("a deactivated image: %v %v", ok, err)
	}
	close(gate)
	testkit.Must(t, <-began)
}

func mustClient(t *testing.T, token string) sender {
	t.Helper()
	c, ok := newSender(http.Header{"X-Auth-Token": {token}}, identity.Identity{UserID: token})
	if !ok {
		t.Fatal("no client")
	}
	return c
}

// An administrator purges a deleted image, and a user creates an image with the same id.
func TestRecreatedImageHasItsOwnData(t *testing.T) {
	g, other := newGlance(t, 1<<20), newGlance(t, 1<<19)
	n := newTestNode(t, g, "n1", nil)
	if _, err := n.read("good", 0, -1); err != nil {
		t.Fatal(err)
	}
	n.cfg.MaxStaleness = time.Nanosecond
	g.data, g.hash = other.data, other.hash
	if got, err := n.read("good-other-user", 0, -1); err != nil || got != other.data {
		t.Errorf("%d bytes, %v; the new image has %d", len(got), err, len(other.data))
	}
}

func TestHangingUpstreamIsAway(t *testing.T) {
	g := newGlance(t, 1<<20)
	n := newTestNode(t, g, "n1", nil)
	if _, err := n.read("good", 0, -1); err != nil {
		t.Fatal(err)
	}
	n.cfg.MaxStaleness, n.cfg.checkTimeout = 0, 50*time.Millisecond
	g.hanging.Store(true)
	if got, err := n.read("good", 0, -1); err != nil || got != g.data {
		t.Errorf("%d bytes, %v", len(got), err)
	}
	waitForOutage(n)
}

func TestFaultOfOneImageIsNoOutage(t *testing.T) {
	var log testkit.Log
	glance := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, imageID) {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		w.WriteHeader(http.StatusUnauthorized)
	}))
	defer glance.Close()
	s, err := New(Config{URL: glance.URL, Transport: &http.Transport{}, Log: slog.New(slog.NewTextHandler(&log, nil))})
	testkit.Must(t, err)
	_, ok, _ := s.Downloads.File(t.Context(), Download{ImageID: imageID, Header: http.Header{"X-Auth-Token": {"good"}}})
	if s.Close(); ok || log.Count() > 0 {
		t.Errorf("permitted: %t, log: %s", ok, log.String())
	}
}

func TestRequestsDoNotWaitForUpstreamThatIsAway(t *testing.T) {
	g := newGlance(t, 1<<20)
	n := newTestNode(t, g, "n1", nil)
	if _, err := n.read("good", 0, -1); err != nil {
		t.Fatal(err)
	}
	n.cfg.MaxStaleness, n.cfg.checkTimeout = 0, time.Hour
	g.hanging.Store(true)
	n.Client.recordAnswer(errAway)
	if got, err := n.read("good", 0, -1); err != nil || got != g.data {
		t.Errorf("%d bytes, %v", len(got), err)
	}
	g.hanging.Store(false)
	g.CloseClientConnections()
	waitUntilReachable(n)
}

func TestWrongAddressIsReported(t *testing.T) {
	start := func(c *Client) { c.reportWrongAddress(t.Context()) }
	for when, c := range map[string]struct {
		check func(*Client)
		code  int
	}{
		"at the start":                    {start, http.StatusNotFound},
		"after an outage":                 {(*Client).probe, http.StatusNotFound},
		"a Glance has lost its database":  {start, http.StatusInternalServerError},
		"a Glance waits for its database": {(*Client).probe, http.StatusInternalServerError},
	} {
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(c.code) }))
		defer srv.Close()
		var log bytes.Buffer
		s, err := New(Config{URL: srv.URL, Transport: &http.Transport{}, Log: slog.New(slog.NewTextHandler(&log, nil))})
		testkit.Must(t, err)
		c.check(s.Client)
		s.Close()
		if strings.Contains(log.String(), "registry.url does not lead to an Image service") != (c.code == http.StatusNotFound) {
			t.Errorf("%s, the log has %q", when, log.String())
		}
	}
}

func TestUpstreamWithoutDatabase(t *testing.T) {
	g := newGlance(t, 1<<20)
	n := newTestNode(t, g, "n1", nil)
	if _, err := n.read("good", 0, -1); err != nil {
		t.Fatal(err)
	}
	n.cfg.MaxStaleness = 0
	g.broken.Store(true)
	if got, err := n.read("good", 0, -1); err != nil || got != g.data {
		t.Errorf("an image in use: %d bytes, %v", len(got), err)
	}
	if _, ok, err := n.file("good-other-user"); ok || err != nil {
		t.Errorf("another user: %v %v", ok, err)
	}
}

func TestReaderStaysWhileOthersCanRead(t *testing.T) {
	g := newGlance(t, 1<<20)
	for first := range 3 {
		nodes, _ := newTestCluster(t, g, "n1", "n2", "n3")
		if _, ok, err := nodes[first].file("good"); !ok || err != nil {
			t.Fatal(ok, err)
		}
		for range 2 {
			if reader, err := nodes[0].Readers.chooseReader(t.Context(), question{Image: imageID}); err != nil || reader != nodes[first].id {
				t.Errorf("%s reads instead of %s, %v", reader, nodes[first].id, err)
			}
			for _, n := range nodes {
				if _, ok, err := n.file("good"); !ok || err != nil {
					t.Fatal(ok, err)
				}
			}
		}
	}
}

// A Glance reads nothing from the connection while its store is busy.
func TestUploadSurvivesPauseOfUpstream(t *testing.T) {
	t.Parallel()
	const size = 32 << 20 // more than the buffers of a connection
	var received atomic.Int64
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(5 * time.Second) // longer than the limit for Keystone
		n, _ := io.Copy(io.Discard, r.Body)
		received.Store(n)
		w.WriteHeader(http.StatusNoContent)
	}))
	defer srv.Close()
	transport, err := identity.NewTransport(identity.KeystoneConfig{})
	testkit.Must(t, err)
	s, err := New(Config{URL: srv.URL, Transport: transport})
	testkit.Must(t, err)
	defer s.Close()
	body := io.NopCloser(io.LimitReader(zeros{}, size))
	resp, err := s.Forwarder.Forward(t.Context(), Request{Method: "PUT", Target: "/v2/images/x/file", Header: http.Header{}, Body: body, Size: size})
	testkit.Must(t, err)
	resp.Body.Close()
	if received.Load() != size || resp.StatusCode != http.StatusNoContent {
		t.Errorf("%s, %d bytes", resp.Status, received.Load())
	}
}

func TestResponseToRefusedUploadArrives(t *testing.T) {
	clients := map[string]bool{}
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Close {
			t.Error("a Glance would close the connection before it has read the body")
		}
		clients[r.RemoteAddr] = true
		w.WriteHeader(http.StatusConflict)
	}))
	defer srv.Close()
	s, err := New(Config{URL: srv.URL, Transport: &http.Transport{}})
	testkit.Must(t, err)
	defer s.Close()
	for range 2 {
		resp, err := s.Forwarder.Forward(t.Context(), Request{Method: "PUT", Target: "/v2/images/x/file", Header: http.Header{}, Body: io.NopCloser(strings.NewReader("data")), Size: 4})
		testkit.Must(t, err)
		resp.Body.Close()
	}
	if len(clients) != 2 {
		t.Error("a connection was used again")
	}
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { clear(p); return len(p), nil }

// Kolla-Ansible names the public address of Keystone, which a node may not reach.
func TestNodeWorksWithoutConnectionToKeystone(t *testing.T) {
	var works atomic.Bool
	keystone := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if !works.Load() {
			w.WriteHeader(http.StatusBadGateway)
		}
	}))
	defer keystone.Close()
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("WWW-Authenticate", `Keystone uri="`+keystone.URL+`"`)
		w.WriteHeader(http.StatusUnauthorized)
	}))
	defer srv.Close()
	var log testkit.Log
	s, err := New(Config{URL: srv.URL, Transport: &http.Transport{}, Log: slog.New(slog.NewTextHandler(&log, nil))})
	testkit.Must(t, err)
	defer s.Close()
	auth := s.Client.Authenticator(identity.KeystoneConfig{}).(*authenticator)
	defer auth.Close()
	auth.retryDelay = time.Millisecond
	if id, err := auth.Authenticate(t.Context(), identity.Request{Token: "a", Path: "/v2/images"}); err != nil || !id.Anonymous {
		t.Errorf("%+v %v", id, err)
	}
	if _, err := auth.Authenticate(t.Context(), identity.Request{Token: "a", Path: "/glimpse/v1/nodes"}); err == nil {
		t.Error("an unknown caller may use the API of the node")
	}
	if !strings.Contains(log.String(), "Instant boot and glimpse pull --raw don't work") {
		t.Errorf("the warning does not name the functions that fail: %s", log.String())
	}
	works.Store(true)
	testkit.WaitUntil(t, "the challenge is known", func() bool { return auth.Challenge() != "" })
	if id, err := auth.Authenticate(t.Context(), identity.Request{Token: "a"}); err == nil {
		t.Errorf("Keystone has not validated the token, but the caller is %+v", id)
	}
}

// A proxy in front of a Glance may refuse requests without the header WWW-Authenticate.
func TestRefusalWithoutChallengeMakesNobodyAdmin(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) }))
	defer srv.Close()
	s, err := New(Config{URL: srv.URL, Transport: &http.Transport{}})
	testkit.Must(t, err)
	defer s.Close()
	if id, err := s.Client.Authenticator(identity.KeystoneConfig{}).Authenticate(t.Context(), identity.Request{Path: "/glimpse/v1/nodes"}); err == nil {
		t.Errorf("a caller without a token may use the API of the node: %+v", id)
	}
}

func TestRecordsOfCachedImages(t *testing.T) {
	for record, want := range map[string]error{
		`{"id": "` + imageID + `", "status": "active", "size": 1}`:                   nil,
		`{"id": "` + imageID + `", "status": "active", "size": 0}`:                   errRefused,
		`{"id": "` + imageID + `", "status": "active", "size": 4611686018427387903}`: errRefused,
		`{"id": "` + imageID + `", "status": "queued", "size": 1}`:                   errRefused,
		`{"id": "other", "status": "active", "size": 1}`:                             errRefused,
		`no JSON`: errRefused,
	} {
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, record) }))
		s, err := New(Config{URL: srv.URL, Transport: &http.Transport{}})
		testkit.Must(t, err)
		_, err = s.Downloads.permissions.fetchRecord(t.Context(), imageID, sender{credentials: http.Header{}})
		if !errors.Is(err, want) {
			t.Errorf("%s: %v", record, err)
		}
		s.Close()
		srv.Close()
	}
}
