package commands

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testkit"
)

// beforeDeletions returns the service behind a proxy. If answer returns true, the request does not reach the service.
func (s testService) beforeDeletions(answer func(w http.ResponseWriter, id string) bool) testService {
	target, err := url.Parse(s.url)
	testkit.Must(s.t, err)
	service := httputil.NewSingleHostReverseProxy(target)
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodDelete || !answer(w, path.Base(r.URL.Path)) {
			service.ServeHTTP(w, r)
		}
	}))
	s.t.Cleanup(front.Close)
	s.url = front.URL
	return s
}

func (s testService) pushMany(n int) (ids []string) {
	for i := range n {
		ids = append(ids, s.push(fmt.Sprint("--name image", i), 1000))
	}
	return ids
}

func deletedLines(ids ...string) string { return "deleted " + strings.Join(ids, "\ndeleted ") + "\n" }

func TestImagesAreDeletedAtOnceAndPrintedInOrder(t *testing.T) {
	s := startTestNode(t)
	ids, allArrived := s.pushMany(8), make(chan struct{})
	var arrived atomic.Int64
	front := s.beforeDeletions(func(http.ResponseWriter, string) bool {
		if arrived.Add(1) == int64(len(ids)) {
			close(allArrived)
		}
		select {
		case <-allArrived:
		case <-time.After(testkit.WaitLimit):
			t.Errorf("only %d requests have arrived", arrived.Load())
		}
		return false
	})
	if out := front.user("image delete "+strings.Join(ids, " "), 0); out != deletedLines(ids...) {
		t.Errorf("got %s", out)
	}
}

func TestParentsAndClonesAreDeletedInAnyOrder(t *testing.T) {
	s := startTestNode(t)
	all := s.pushMany(7)
	withVolume := all[6]
	var mu sync.Mutex
	cloneOf, isGone := map[string]string{withVolume: "volume"}, map[string]bool{}
	cloneOf[all[0]], cloneOf[all[1]], cloneOf[all[4]], cloneOf[all[5]] = all[1], all[2], all[3], all[4]
	front := s.beforeDeletions(func(w http.ResponseWriter, id string) bool {
		mu.Lock()
		defer mu.Unlock()
		if clone := cloneOf[id]; clone != "" && !isGone[clone] {
			http.Error(w, "in use", http.StatusConflict)
			return true
		}
		isGone[id] = true
		return false
	})
	line := "image delete " + strings.Join(slices.Concat(all[:3], all[6:], all[3:6]), " ")
	if out := front.user(line, 1, "image "+withVolume+": ", "in use"); out != deletedLines(all[:6]...) {
		t.Errorf("got %s", out)
	}
}
