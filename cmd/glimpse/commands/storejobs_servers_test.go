//go:build servers

package commands

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// meeting holds the requests that match a pattern until enough of them wait together.
type meeting struct {
	pattern *regexp.Regexp // for "METHOD PATH"
	missing atomic.Int64
	all     chan struct{}
}

func (m *meeting) attend(t *testing.T, r *http.Request) {
	if m == nil || !m.pattern.MatchString(r.Method+" "+r.URL.Path) {
		return
	}
	if m.missing.Add(-1) == 0 {
		close(m.all)
	}
	select {
	case <-m.all:
	case <-time.After(testkit.WaitLimit):
		t.Errorf("too few requests run beside %s %s", r.Method, r.URL.Path)
	}
}

func TestStoreCommandsWorkOnSeveralImagesAtOnce(t *testing.T) {
	store := testenv.NewVersitygw(t)
	at, err := url.Parse(store.URL)
	testkit.Must(t, err)
	var current atomic.Pointer[meeting]
	forward := httputil.NewSingleHostReverseProxy(at)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		current.Load().attend(t, r)
		forward.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	sets := []string{"default_store=old", "registry.max_staleness=0s", "audit.store_period=0s"}
	for _, id := range []string{"old", "new"} {
		testkit.Must(t, os.Mkdir(filepath.Join(store.Data, id), 0o700))
		for _, key := range []string{
			"type=s3", "endpoint=" + server.URL, "bucket=" + id,
			"access_key=" + store.Access, "secret_key=" + store.Secret,
			"part_size=5MiB", "timeout=" + testkit.WaitLimit.String(),
		} {
			sets = append(sets, "stores."+id+"."+key)
		}
	}
	s := startTestNode(t, sets...)
	var ids []string
	for i := range 5 {
		ids = append(ids, s.push(fmt.Sprint("--name image", i), 3000+i))
	}
	slices.Sort(ids)
	together := func(requests, command string, want ...string) {
		t.Helper()
		m := &meeting{pattern: regexp.MustCompile(requests + "/(" + strings.Join(ids, "|") + ")")}
		m.all = make(chan struct{})
		m.missing.Store(int64(len(ids)))
		current.Store(m)
		if s.operator(command, 0, want...); m.missing.Load() > 0 {
			t.Errorf("%s has sent too few requests %s", command, requests)
		}
	}
	together("GET /old", "store verify old", "5 images read, 0 damaged")
	together("PUT /new", "store copy --all --to new", "5 copied")
	var lines string
	for i, id := range ids {
		lines += fmt.Sprintf("[%d/5] %s: moved\n", i+1, id)
	}
	together("DELETE /old", "store copy --all --from old --to new --move", lines+"5 moved")
	together("PUT /old", "store copy --all --from new --to old --move", lines+"5 moved")
}
