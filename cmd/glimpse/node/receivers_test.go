package node

import (
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"sync/atomic"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/image"
)

func TestEventsContainNoSecrets(t *testing.T) {
	var events testkit.Log
	var redirected atomic.Bool
	webhook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/hidden-path" {
			t.Error("the node has followed a redirect with the token of the webhook")
		}
		if !redirected.Swap(true) {
			http.Redirect(w, r, "/elsewhere", http.StatusTemporaryRedirect)
			return
		}
		event, _ := io.ReadAll(r.Body)
		_, _ = events.Write(append(event, '\n'))
	}))
	t.Cleanup(webhook.Close)
	mirror, folder := startFileServer(t, "disk"), t.TempDir()
	n := startNode(t, discardLog(), trustHeaders, withWebStore, "stores.main.type=file", "stores.main.path="+folder,
		"import.allowed_hosts=[127.0.0.1]", "import.allowed_ports=[]", "notifications.audit.driver=messagingv2",
		"notifications.webhook_url="+webhook.URL+"/hidden-path", "notifications.webhook_token=hidden-bearer")
	u := n.user().as("p", memberRoles).with("X-Auth-Token", "hidden-token")

	signed := strings.Replace(mirror.url, "://", "://user:hidden-password@", 1) + "/disk?signature=hidden-query"
	img := u.create("")
	u.runImport(img, webDownload(signed))
	u.expect(202, "POST", u.create("")+"/locations", newLocation(signed))
	u.expect(200, "GET", img+"/file", "")
	u.expect(204, "DELETE", img, "")
	for _, kind := range []string{"task.success", "image.activate", "image.send", "image.delete", "audit.http.response"} {
		testkit.WaitUntil(t, kind+" arrives", func() bool { return strings.Contains(events.String(), kind) })
	}
	for event := range strings.Lines(events.String()) {
		if strings.Contains(event, "hidden-") || strings.Contains(event, folder) {
			t.Errorf("an event has a secret or a location: %s", event)
		}
	}
}

func TestTokenOfUserReachesOnlyConfiguredGlance(t *testing.T) {
	var tokens testkit.Log
	glance := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(&tokens, r.Header.Get("X-Auth-Token"))
		w.WriteHeader(http.StatusAccepted)
	}))
	t.Cleanup(glance.Close)
	other := startFileServer(t, "")
	n := startNode(t, discardLog(), "import.glance_urls=["+glance.URL+"]", "registry.max_staleness=0s")
	u := n.user().with("X-Auth-Token", "token")
	for address, want := range map[string]int{glance.URL: 202, other.url: 409} {
		img := u.create("")
		_, err := n.db.Images.Update(t.Context(), path.Base(img), func(m *image.Image) error {
			m.Status, m.Properties = image.Uploading, map[string]string{"os_glance_stage_host": address}
			return nil
		})
		testkit.Must(t, err)
		u.expect(want, "POST", img+"/import", `{"method": {"name": "glance-direct"}}`)
	}
	if tokens.String() != "token" || other.requests.Load() > 0 {
		t.Errorf("the Glance got %q, and the other server got %d requests", tokens.String(), other.requests.Load())
	}
}
