package api

import (
	"fmt"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry/image"
)

// createLargeImages creates images with megabytes of properties.
func (n *node) createLargeImages(count int, project string) map[string]bool {
	n.t.Helper()
	ids := map[string]bool{}
	for i := range count {
		properties := map[string]string{}
		for p := range 20 {
			properties["p"+strconv.Itoa(p)] = strings.Repeat("x", 60_000)
		}
		id := "00000000-0000-4000-8000-00000000000" + strconv.Itoa(i)
		_, err := n.registry.Create(n.t.Context(), image.Image{ID: id, Owner: &project, Status: image.Queued, Visibility: image.Private, Properties: properties})
		testkit.Must(n.t, err)
		ids[id] = true
	}
	return ids
}

// waitForFreeMemory waits until no response uses memory. The memory is released only after
// the client has read the response.
func (n *node) waitForFreeMemory() {
	n.t.Helper()
	testkit.Eventually(n.t, func() (bool, string) {
		n.server.jsonMemory.mu.Lock()
		defer n.server.jsonMemory.mu.Unlock()
		used, projects := n.server.jsonMemory.used, len(n.server.jsonMemory.projects)
		return used == 0 && projects == 0, fmt.Sprintf("%d bytes of %d projects are released", used, projects)
	})
}

func TestListPageEndsAtMaximumSize(t *testing.T) {
	n := newNode(t, nil)
	want := n.createLargeImages(9, "p")
	pages := 0
	for path := "/v2/images?limit=1000"; path != ""; pages++ {
		r := n.get(memberToken, path)
		if r.code != 200 || len(r.body) > maxPageSize+1300_000 {
			t.Fatalf("%d with %d bytes", r.code, len(r.body))
		}
		page := r.decodeJSON(t)
		for _, m := range page["images"].([]any) {
			id := m.(map[string]any)["id"].(string)
			if !want[id] {
				t.Errorf("%s is not one that is missing", id)
			}
			delete(want, id)
		}
		path, _ = page["next"].(string)
	}
	if len(want) > 0 || pages != 3 {
		t.Errorf("%d images are missing from %d pages", len(want), pages)
	}
	n.waitForFreeMemory()
}

func TestResponseMemoryIsReleasedWhenClientsDisconnect(t *testing.T) {
	n := newNode(t, nil)
	n.createLargeImages(4, "p")
	for range 5 {
		conn, err := net.Dial("tcp", n.addr)
		testkit.Must(t, err)
		_, err = conn.Write([]byte("GET /v2/images HTTP/1.1\r\nHost: x\r\nX-Auth-Token: " + memberToken + "\r\n\r\n"))
		testkit.Must(t, err)
		_, err = conn.Read(make([]byte, 1))
		testkit.Must(t, err)
		testkit.Must(t, conn.Close())
	}
	n.waitForFreeMemory()
}

func TestLargeJSONBodyNeedsFreeMemory(t *testing.T) {
	n := newNode(t, nil)
	id := n.newImage(memberToken, "")
	document := `[{"op": "add", "path": "/p", "value": "` + strings.Repeat("x", 60_000) + `"}, {"op": "add", "path": "/q", "value": "` + strings.Repeat("x", 60_000) + `"}]`
	all := &reservation{limit: &n.server.jsonMemory, project: "q"}
	testkit.Must(t, all.grow(maxJSONMemory))
	if r := n.patch(memberToken, id, document); r.code != 503 || r.header.Get("Retry-After") == "" {
		t.Errorf("without memory: %d", r.code)
	}
	all.release()
	if r := n.patch(memberToken, id, document); r.code != 200 {
		t.Errorf("with memory: %d", r.code)
	}
	n.waitForFreeMemory()
}

func TestSlowJSONBodiesReserveNoMemory(t *testing.T) {
	n := newNode(t, nil)
	id := n.newImage(memberToken, "")
	for range 5 {
		for _, token := range []string{adminToken, otherToken} {
			n.sendRaw(formatRequest("POST", "/v2/images", token, "Content-Type: application/json", "Transfer-Encoding: chunked") + "100000\r\n{")
		}
	}
	time.Sleep(100 * time.Millisecond) // time for the server to start reading all of them
	if r := n.patch(memberToken, id, `[{"op": "add", "path": "/p", "value": "`+strings.Repeat("x", 60_000)+`"}, {"op": "add", "path": "/q", "value": "`+strings.Repeat("x", 60_000)+`"}]`); r.code != 200 {
		t.Errorf("%d %s", r.code, r.body)
	}
}

func TestLargeResponsesShareBoundedMemory(t *testing.T) {
	l := &memoryLimiter{projects: map[string]*projectMemory{}}
	reserve := func(project string, size int64) *reservation {
		r := &reservation{limit: l, project: project}
		if err := r.grow(size); err != nil {
			if image.KindOf(err) != image.Unavailable {
				t.Error(err)
			}
			return nil
		}
		return r
	}
	whole := reserve("a", maxJSONMemory)
	if whole == nil || reserve("b", 1) != nil {
		t.Fatal("one response must be able to use all memory, and no more")
	}
	whole.release()
	whole.release()
	first := reserve("a", maxJSONMemory/2)
	if reserve("a", 1) != nil {
		t.Error("several responses of one project use more than half of the memory")
	}
	second := reserve("b", maxJSONMemory/2)
	if first == nil || second == nil {
		t.Fatal("another project gets nothing")
	}
	first.release()
	second.release()
	if l.used != 0 || len(l.projects) != 0 {
		t.Errorf("%d bytes are still reserved", l.used)
	}
}
