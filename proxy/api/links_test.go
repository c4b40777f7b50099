package api

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"glimpse/backends/backendtest"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/proxy/access/identity"
	"glimpse/proxy/access/links"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/reports/notifications"
	"glimpse/proxy/sending/direct"
	"glimpse/registry/base/secret"
)

var linkOptions = links.Options{
	Keys: []secret.Text{"for links"}, SwiftKeys: []secret.Text{"for Ironic"}, TempURLLifetime: 5 * time.Minute, MaxLifetime: 2 * time.Hour,
}

// serviceAuth takes the service token for a list of roles.
type serviceAuth struct{ tokenAuth }

func (a serviceAuth) Authenticate(ctx context.Context, r identity.Request) (identity.Identity, error) {
	id, err := a.tokenAuth.Authenticate(ctx, r)
	id.ServiceRoles = strings.Fields(r.ServiceToken)
	return id, err
}

func newNodeWithLinks(t *testing.T, change func(*Config)) *node {
	t.Helper()
	second := origin.Store{ID: "second", Type: "mem", Backend: mem.New("s"), MemoryOnly: true}
	return newNodeWithStores(t, []origin.Store{second}, func(c *Config) {
		c.Auth, c.Links = serviceAuth{}, func() links.Options { return linkOptions }
		if change != nil {
			change(c)
		}
	})
}

func tempURLPath(store, id string) string { return "/v2/stores/" + store + "/" + id + "/tempurl" }

// newLink asks for a link with a service token, and returns the link without the address of the node.
func (n *node) newLink(token, path string, headers ...string) string {
	n.t.Helper()
	r := n.get(token, path, append(headers, "X-Service-Token", "service")...)
	if r.code != 200 {
		n.t.Fatalf("%s: %d %s", path, r.code, r.body)
	}
	return strings.TrimPrefix(r.decodeJSON(n.t)["temp_url"].(string), "http://"+n.addr)
}

func swiftURL(id string) string { return swiftURLUntil(id, time.Now().Add(time.Hour).Unix()) }

func swiftURLUntil(id string, expires int64) string {
	path := "/v1/AUTH_any/glance/" + id
	mac := hmac.New(sha256.New, []byte(linkOptions.SwiftKeys[0]))
	fmt.Fprintf(mac, "GET\n%d\n%s", expires, path)
	return fmt.Sprintf("%s?temp_url_sig=%x&temp_url_expires=%d", path, mac.Sum(nil), expires)
}

func TestTempURLAnswersInOrderOfGlance(t *testing.T) {
	n := newNodeWithLinks(t, nil)
	id, queued := n.newActiveImage(memberToken, `, "visibility": "private"`, []byte("data")), n.newImage(memberToken, "")
	for _, c := range []struct {
		want                              int
		method, token, service, store, id string
	}{
		{200, "GET", memberToken, "service", "main", id},
		{200, "GET", memberToken, "Admin", "main", id},
		{200, "GET", adminToken, "", "main", id},
		{401, "GET", "", "service", "main", id},
		{409, "GET", otherToken, "", "unknown", id},
		{404, "GET", otherToken, "service admin", "main", id},
		{404, "GET", "nova:s:service", "", "main", id},
		{403, "GET", memberToken, "", "main", id},
		{403, "GET", memberToken, "", "second", queued},
		{403, "GET", readerToken, "service member", "main", id},
		{409, "GET", memberToken, "service", "second", queued},
		{404, "GET", memberToken, "service", "second", id},
		{405, "POST", adminToken, "", "main", id},
		{405, "DELETE", adminToken, "", "main", id},
	} {
		if r := n.request(c.token, c.method, tempURLPath(c.store, c.id), "", "X-Service-Token", c.service); r.code != c.want {
			t.Errorf("%+v: %d %s", c, r.code, r.body)
		}
	}
}

func TestSettingsDecideAboutLinks(t *testing.T) {
	rule := func(name, text string) func(*Config) {
		return func(c *Config) { c.Policy = policyWith(t, map[string]string{name: text}) }
	}
	for name, c := range map[string]struct {
		change        func(*Config)
		tempURL, link int
		announced     bool
	}{
		"on":                  {nil, 200, 200, true},
		"off":                 {func(c *Config) { c.Links = nil }, 409, 409, false},
		"single store":        {func(c *Config) { c.SingleStore = true }, 404, 200, false},
		"download_image":      {rule("download_image", "!"), 403, 403, true},
		"download_from_store": {rule("download_from_store", "!"), 403, 200, true},
	} {
		n := newNodeWithLinks(t, c.change)
		id := n.newActiveImage(memberToken, "", []byte("data"))
		tempURL, link := n.get(adminToken, tempURLPath("main", id)).code, n.get(adminToken, "/glimpse/v1/images/"+id+"/link").code
		version := bytes.Contains(n.get("", "/versions").body, []byte("v2.19"))
		field := bytes.Contains(n.get(adminToken, "/v2/info/stores/detail").body, []byte("temp_url_enabled"))
		if tempURL != c.tempURL || link != c.link || version != c.announced || field != c.announced {
			t.Errorf("%s: tempurl %d, link %d, version %t, field %t", name, tempURL, link, version, field)
		}
	}
}

func TestLinksDownloadWithoutToken(t *testing.T) {
	made, sent := make(chan notifications.Link, 10), make(chan notifications.Download, 10)
	n := newNodeWithLinks(t, func(c *Config) {
		c.Observer = channelObserver{links: made, downloads: sent}
	})
	data := backendtest.MakeData(200_000)
	id, other := n.newActiveImage(memberToken, "", data), n.newActiveImage(memberToken, "", data)
	began := time.Now().Truncate(time.Second)
	r := n.get(memberToken, tempURLPath("main", id), "X-Service-Token", "service")
	v := r.decodeJSON(t)
	expires, err := time.Parse("2006-01-02T15:04:05Z", v["expires_at"].(string))
	testkit.Must(t, err)
	if at := expires.Add(-linkOptions.TempURLLifetime); at.Before(began) || at.After(time.Now()) {
		t.Errorf("the link expires at %v", expires)
	}
	if len(v) != 4 || v["image_id"] != id || v["store_id"] != "main" || r.header.Get("Cache-Control") != "no-store" {
		t.Errorf("%v %v", v, r.header)
	}
	if l := <-made; l != (notifications.Link{ImageID: id, Owner: "p", StoreID: "main", ProjectID: "p", UserID: "ann", Expires: expires}) {
		t.Errorf("the notification has %+v", l)
	}
	own := strings.TrimPrefix(v["temp_url"].(string), "http://"+n.addr)
	n.get("", own)
	if d := <-sent; d.ProjectID != "p" || d.UserID != "ann" || !d.Complete {
		t.Errorf("the download is reported as %+v", d)
	}
	for link, refusal := range map[string]int{own: 403, swiftURL(id): 401} {
		r := n.get("", link, "Accept-Encoding", "zstd, gzip")
		if !bytes.Equal(r.body, data) || r.header.Get("Cache-Control") != "no-store" {
			t.Errorf("%s: %d %v", link, r.code, r.header)
		}
		if r := n.get("", link, "Range", "bytes=5-9"); r.code != 206 || !bytes.Equal(r.body, data[5:10]) {
			t.Errorf("a range of %s: %d", link, r.code)
		}
		if r := n.request("", "HEAD", link, ""); r.code != 200 || r.header.Get("Content-Length") != "200000" {
			t.Errorf("HEAD %s: %d %v", link, r.code, r.header)
		}
		path, _, _ := strings.Cut(link, "?")
		for _, changed := range []string{path, strings.Replace(link, id, other, 1)} {
			if r := n.get(adminToken, changed); r.code != refusal {
				t.Errorf("%s: %d", changed, r.code)
			}
		}
	}
}

func TestLinkEndsWithItsImage(t *testing.T) {
	n := newNodeWithLinks(t, nil)
	id := n.newActiveImage(memberToken, `, "visibility": "community"`, []byte("data"))
	path, self := tempURLPath("main", id), "/v2/images/"+id
	all := []string{n.newLink(memberToken, path), n.newLink(otherToken, path), n.newLink(adminToken, path), swiftURL(id)}
	expect := func(step string, change response, want ...int) {
		t.Helper()
		var got []int
		for _, link := range all {
			got = append(got, n.get("", link).code)
		}
		if change.code >= 300 || !slices.Equal(got, want) {
			t.Errorf("%s (%d): %v, want %v", step, change.code, got, want)
		}
	}
	expect("community", response{}, 200, 200, 200, 200)
	expect("shared", n.patch(memberToken, id, `[{"op": "replace", "path": "/visibility", "value": "shared"}]`), 200, 404, 404, 200)
	all[2] = n.newLink(adminToken, path)
	added := n.request(memberToken, "POST", self+"/members", `{"member": "q"}`, "Content-Type", "application/json")
	expect("new member", added, 200, 200, 200, 200)
	expect("no member", n.request(memberToken, "DELETE", self+"/members/q", ""), 200, 404, 200, 200)
	expect("deactivated", n.request(memberToken, "POST", self+"/actions/deactivate", ""), 403, 404, 403, 403)
	expect("reactivated", n.request(memberToken, "POST", self+"/actions/reactivate", ""), 200, 404, 200, 200)
	earlier := linkOptions.Sign(links.Grant{ImageID: id, Created: 1, Expires: time.Now().Add(time.Hour).Unix(), Admin: true})
	for _, link := range []string{"/glimpse/v1/links/" + id + "/image?glimpse_sig=" + earlier, swiftURL(n.newImage(memberToken, ""))} {
		if r := n.get("", link); r.code != 404 {
			t.Errorf("%s: %d", link, r.code)
		}
	}
	expect("deleted", n.request(memberToken, "DELETE", self, ""), 404, 404, 404, 404)
}

func TestLinkLifetimeIsLimited(t *testing.T) {
	n := newNodeWithLinks(t, nil)
	id := n.newActiveImage(memberToken, "", []byte("data"))
	for query, want := range map[string]int{
		"expires_in=7200": 200, "expires_in=7201": 400, "expires_in=0": 400, "expires_in=-1": 400, "expires_in=": 400,
		"expires_in=9223372036854775807": 400, "raw=true": 200, "raw=perhaps": 400,
	} {
		if r := n.get(adminToken, "/glimpse/v1/images/"+id+"/link?"+query); r.code != want {
			t.Errorf("%s: %d %s", query, r.code, r.body)
		}
	}
}

func TestNodeRefusesExpiredLinks(t *testing.T) {
	n := newNodeWithLinks(t, nil)
	id := n.newActiveImage(memberToken, "", []byte("data"))
	m, err := n.registry.Get(t.Context(), id)
	testkit.Must(t, err)
	for left, want := range map[time.Duration][]int{time.Hour: {200, 200, 200}, -time.Second: {403, 403, 401}} {
		expires := time.Now().Add(left).Unix()
		file := linkRequest{image: m}
		file.grant = links.Grant{ImageID: id, Created: m.CreatedAt.Unix(), Expires: expires, Project: "p"}
		disk := file
		disk.grant.Raw = true
		for i, link := range []string{file.target(linkOptions), disk.target(linkOptions), swiftURLUntil(id, expires)} {
			for _, method := range []string{"GET", "HEAD"} {
				if r := n.request("", method, link, ""); r.code != want[i] {
					t.Errorf("%s %s, %v before its end: %d", method, link, left, r.code)
				}
			}
		}
	}
}

func TestLinkIsSignedForItsLifetime(t *testing.T) {
	for _, longest := range []time.Duration{2 * time.Hour, time.Minute} {
		options := linkOptions
		options.MaxLifetime = longest
		n := newNodeWithLinks(t, func(c *Config) { c.Links = func() links.Options { return options } })
		id := n.newActiveImage(memberToken, "", []byte("data"))
		link := "/glimpse/v1/images/" + id + "/link"
		for path, lifetime := range map[string]time.Duration{
			link: min(time.Hour, longest), link + "?expires_in=30": 30 * time.Second, tempURLPath("main", id): min(5*time.Minute, longest),
		} {
			began := time.Now()
			_, signature, _ := strings.Cut(n.newLink(adminToken, path), links.Parameter+"=")
			_, atEnd := options.Check(id, signature, began.Add(lifetime))
			_, afterEnd := options.Check(id, signature, time.Now().Add(lifetime+time.Second))
			if atEnd != nil || afterEnd == nil {
				t.Errorf("%s with the limit %v: %v after %v, and %v a second later", path, longest, atEnd, lifetime, afterEnd)
			}
		}
	}
}

func TestOnlyPermittedCallersGetLinks(t *testing.T) {
	n := newNodeWithLinks(t, nil)
	id := n.newActiveImage(memberToken, `, "visibility": "private"`, []byte("data"))
	withdrawn := n.newActiveImage(memberToken, "", []byte("data"))
	n.request(adminToken, "POST", "/v2/images/"+withdrawn+"/actions/deactivate", "")
	for _, c := range []struct {
		want               int
		token, service, id string
	}{
		{200, memberToken, "service", id},
		{401, "", "service", id},
		{403, memberToken, "", id},
		{403, readerToken, "service", id},
		{404, otherToken, "service", id},
		{409, adminToken, "", withdrawn},
	} {
		if r := n.get(c.token, "/glimpse/v1/images/"+c.id+"/link", "X-Service-Token", c.service); r.code != c.want {
			t.Errorf("%+v: %d %s", c, r.code, r.body)
		}
	}
}

func TestLinksChangeNothing(t *testing.T) {
	n := newNodeWithLinks(t, nil)
	id := n.newActiveImage(memberToken, "", []byte("data"))
	link := n.newLink(adminToken, "/glimpse/v1/images/"+id+"/link")
	_, query, _ := strings.Cut(link, "?")
	for _, target := range []string{link, swiftURL(id), "/v2/images/" + id + "?" + query, "/v2/images/" + id + "/file?" + query} {
		for _, method := range []string{"PUT", "POST", "DELETE"} {
			if r := n.request("", method, target, ""); r.code < 300 || r.code >= 500 { // paths below /v1 get the list of versions
				t.Errorf("%s %s: %d", method, target, r.code)
			}
		}
	}
	if r := n.request("", "GET", link, ""); r.code != 200 || string(r.body) != "data" {
		t.Errorf("the link gives %d %s", r.code, r.body)
	}
}

func TestTempURLNamesNodeOfCallersZone(t *testing.T) {
	local := []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}
	n := newNodeWithLinks(t, func(c *Config) {
		c.TrustedProxies, c.Direct = local, direct.New(direct.Config{
			Networks: []direct.Network{{Prefix: netip.MustParsePrefix("192.0.2.0/24")}}, Clients: []string{"agent"},
			Self: "n1", Auth: "keystone",
			Nodes: func() []direct.Node { return []direct.Node{{ID: "n1"}} },
			Sends: func(string) bool { return false },
			Offer: func() direct.Offer { return direct.Offer{Auth: "keystone", HTTPS: "n1.example.org:443", Issuer: "ca"} },
		})
	})
	id := n.newActiveImage(memberToken, "", []byte("data"))
	const node = "https://n1.example.org:443"
	inZone := []string{"X-Forwarded-For", "192.0.2.1", "User-Agent", "agent", "X-Forwarded-Proto", "https"}
	link, ok := strings.CutPrefix(n.newLink(memberToken, tempURLPath("main", id), inZone...), node)
	if r := n.get("", link, inZone...); !ok || r.code != 200 {
		t.Errorf("%s: %d", link, r.code)
	}
	for _, link := range []string{
		n.newLink(memberToken, tempURLPath("main", id), "X-Forwarded-For", "198.51.100.1"),
		n.newLink(memberToken, "/glimpse/v1/images/"+id+"/link", inZone...), swiftURL(id),
	} {
		target, ok := strings.CutPrefix(n.get("", link, inZone...).header.Get("Location"), node)
		if !ok || n.get("", target, inZone...).code != 200 || n.get("", link, inZone[:2]...).code != 200 {
			t.Errorf("%s leads to %q", link, target)
		}
	}
}

// recorder collects texts from several goroutines.
type recorder struct {
	mu   sync.Mutex
	text []byte
}

func (r *recorder) Write(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.text = append(r.text, b...)
	return len(b), nil
}

func TestSignaturesReachNoLog(t *testing.T) {
	var all recorder
	var secrets []string
	t.Cleanup(func() { // after the node has stopped
		text := string(all.text)
		if slices.ContainsFunc(secrets, func(s string) bool { return strings.Contains(text, s) }) || !strings.Contains(text, "_sig=***") {
			t.Errorf("%v in %s", secrets, text)
		}
	})
	n := newNodeWithLinks(t, func(c *Config) {
		c.Log = slog.New(slog.NewTextHandler(&all, &slog.HandlerOptions{Level: slog.LevelDebug}))
		c.Audit = func(a notifications.AuditedRequest) { fmt.Fprintln(&all, a) }
		c.StartTrace = func(ctx context.Context, route string, _ func(string) string) (context.Context, func([]slog.Attr)) {
			return ctx, func(attrs []slog.Attr) { fmt.Fprintln(&all, route, attrs) }
		}
	})
	id := n.newActiveImage(memberToken, "", []byte("data"))
	for _, link := range []string{n.newLink(memberToken, tempURLPath("main", id)), swiftURL(id)} {
		_, signature, _ := strings.Cut(link, "_sig=")
		signature, _, _ = strings.Cut(signature, "&")
		secrets = append(secrets, signature[len(signature)-20:], signature[:20])
		for _, variant := range []string{
			link, strings.Replace(link, id, "x/y", 1), strings.NewReplacer("?", "%3F", "=", "%3D", "&", "%26").Replace(link),
			strings.Replace(link, "_sig", "%5Fsig", 1),
		} {
			for _, method := range []string{"GET", "HEAD", "PUT"} {
				n.request("", method, variant, "")
			}
		}
	}
}
