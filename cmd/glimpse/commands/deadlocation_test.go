package commands

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testkit"
)

func TestDeadLocationCountsOnlyForPublicImage(t *testing.T) {
	var status atomic.Int64
	vendor := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && r.Header.Get("Range") != "bytes=0-0" { // only the size can be found
			w.WriteHeader(int(status.Load()))
			return
		}
		http.ServeContent(w, r, "", time.Unix(1, 0), strings.NewReader(strings.Repeat("x", 1000)))
	}))
	defer vendor.Close()
	s := startTestNode(t, "stores.main.type=file", "stores.main.path="+t.TempDir(), "default_store=main",
		"stores.web.type=http", "stores.web.allowed_hosts=[127.0.0.1]")
	download := func(visibility string, code int64, want string) (id string) {
		status.Store(code)
		id = s.create(map[string]any{
			"disk_format": "raw", "container_format": "bare", "owner": "project", "visibility": visibility,
		})
		s.post("/v2/images/"+id+"/locations", `{"url": "`+vendor.URL+"/"+id+`"}`, http.StatusAccepted)
		s.get(s.url + "/v2/images/" + id + "/file")
		if got := s.transfer("--kind download --image " + id); got.Outcome != want {
			t.Errorf("the download of a %s image after %d is %+v", visibility, code, got)
		}
		s.post("/v2/images/"+id+"/import", `{"method": {"name": "copy-image"}, "stores": ["main"]}`,
			http.StatusAccepted)
		testkit.Eventually(t, func() (bool, string) { // a copy can have several attempts
			text := s.operator("transfers --json --kind copy --image "+id, 0)
			return strings.Contains(text, `"`+want+`"`), text
		})
		return id
	}
	for _, code := range []int64{500, 403, 404} {
		download("private", code, "refused")
	}
	s.operator("service run store-auditor", 0)
	s.operator("top --check", 0, "The node works")
	s.operator("store check", 0)

	id := download("public", 403, "failed")
	s.operator("store check", 1)
	testkit.Eventually(t, func() (bool, string) {
		text := s.operator("top --json", 0)
		return strings.Contains(text, "reads of the store web fail") && strings.Contains(text, id), text
	})
}
