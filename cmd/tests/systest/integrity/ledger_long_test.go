//go:build long

package integrity

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// ledger sends the requests of clients to several servers, and records what the answers promise.
type ledger struct {
	workload           // the images; an image is unsure if the answer to the last change said too little
	servers   []string // addresses of the Image APIs; the last one is a Glance
	targets   []copyTarget
	removable []string     // stores from which clients remove copies
	changes   []sentChange // guarded by mu

	quiet  sync.RWMutex // locked while no client may send requests
	glance sync.RWMutex // locked while no client may use the Glance

	uploading                                             atomic.Int32
	uploads, imports, copies, removals, deletes, download atomic.Int64
}

// sentChange is a request that may have changed an image, with its answer.
type sentChange struct {
	at           time.Time
	method, path string
	byGlance     bool
	code         int
}

// copyTarget is a store that gets copies, and the server that clients ask for them.
type copyTarget struct{ server, store string }

func newLedger(t *testing.T, servers ...string) *ledger {
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: testenv.Limit}
	return &ledger{t: t, rest: client, servers: servers}
}

// useImages sends random requests until ctx ends.
func (l *ledger) useImages(ctx context.Context, r *rand.Rand) {
	for ctx.Err() == nil {
		l.quiet.RLock()
		switch n, active := r.IntN(10+2*len(l.removable)), l.count("active"); {
		case active < 8, n < 4 && active < 30:
			l.addImage(r)
		case n < 6:
			l.deleteImage(r)
		case n == 6, n >= 10+len(l.removable):
			l.copyImage(r)
		case n >= 10:
			l.removeCopies(r)
		default:
			l.readImage(r)
		}
		l.quiet.RUnlock()
	}
}

func (l *ledger) count(status string) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, v := range l.images {
		if v.status == status && !v.unsure {
			n++
		}
	}
	return n
}

// send sends a request to a random server. It returns 0 without a complete answer.
func (l *ledger) send(r *rand.Rand, method, path string, body []byte, kind string) (int, []byte) {
	return l.sendTo(l.servers[r.IntN(len(l.servers))], method, path, body, kind)
}

func (l *ledger) sendTo(server, method, path string, body []byte, kind string) (int, []byte) {
	byGlance := server == l.servers[len(l.servers)-1]
	if byGlance {
		l.glance.RLock()
		defer l.glance.RUnlock()
	}
	code, answer := l.ask(l.t.Context(), method, "http://"+server+path, body, kind)
	if method != "GET" {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.changes = append(l.changes, sentChange{time.Now(), method, path, byGlance, code})
	}
	return code, answer
}

// history lists the changes of an image. The events are random, so a failure may not come back in another run.
func (l *ledger) history(id string) (text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.changes {
		if strings.Contains(c.path, id) {
			at := c.at.Format(time.TimeOnly)
			text += fmt.Sprintf("\n%s %s %s: %d, by Glance: %t", at, c.method, c.path, c.code, c.byGlance)
		}
	}
	return text
}

// isHalfDeleted reports whether the Glance has failed to delete an image. A Glance deletes the data before the record,
// so the image can stay active without data. A node deletes the record first.
func (l *ledger) isHalfDeleted(id string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.changes, func(c sentChange) bool {
		return c.byGlance && c.method == "DELETE" && c.path == "/v2/images/"+id && c.code >= 500
	})
}

// settle records the result of a change.
func (l *ledger) settle(v *trackedImage, status string, sure bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	v.working, v.unsure = false, !sure
	if sure {
		v.status = status
	}
}

// status returns the status of an image that a server shows, or "".
func (l *ledger) status(r *rand.Rand, id string) string {
	code, b := l.send(r, "GET", "/v2/images/"+id, nil, "")
	var m struct{ Status string }
	if code != http.StatusOK || json.Unmarshal(b, &m) != nil {
		return ""
	}
	return m.Status
}

// addImage creates an image. If the upload fails, the client repeats it, often on another server.
func (l *ledger) addImage(r *rand.Rand) {
	code, b := l.send(r, "POST", "/v2/images", []byte(`{"disk_format": "raw", "container_format": "bare"}`), "application/json")
	var m struct{ ID string }
	if code != http.StatusCreated || json.Unmarshal(b, &m) != nil {
		return
	}
	v := &trackedImage{id: m.ID, status: "queued", working: true, data: make([]byte, 1+r.IntN(6<<20))}
	_, _ = testkit.RawDisk([32]byte{byte(r.Uint32()), byte(r.Uint32()), byte(r.Uint32())}).Read(v.data) // never fails
	l.mu.Lock()
	l.images = append(l.images, v)
	l.mu.Unlock()
	l.uploading.Add(1)
	defer l.uploading.Add(-1)
	for range 3 {
		if r.IntN(3) == 0 && l.importData(r, v) {
			l.imports.Add(1)
			l.settle(v, "active", true)
			return
		}
		if code, _ := l.send(r, "PUT", "/v2/images/"+v.id+"/file", v.data, "application/octet-stream"); code == http.StatusNoContent {
			l.uploads.Add(1)
			l.settle(v, "active", true)
			return
		}
	}
	l.settle(v, "", false)
}

// importData stages the data on a node and imports it through the same or another one.
func (l *ledger) importData(r *rand.Rand, v *trackedImage) bool {
	node := func() string { return l.servers[r.IntN(len(l.servers)-1)] }
	if code, _ := l.sendTo(node(), "PUT", "/v2/images/"+v.id+"/stage", v.data, "application/octet-stream"); code != http.StatusNoContent {
		return false
	}
	if code, _ := l.sendTo(node(), "POST", "/v2/images/"+v.id+"/import", []byte(`{"method": {"name": "glance-direct"}}`), "application/json"); code != http.StatusAccepted {
		return false
	}
	for range 20 {
		if l.status(r, v.id) == "active" {
			return true
		}
		time.Sleep(50 * time.Millisecond)
	}
	return false
}

func (l *ledger) deleteImage(r *rand.Rand) {
	if v := l.pick(r, "active"); v != nil {
		code, _ := l.send(r, "DELETE", "/v2/images/"+v.id, nil, "")
		if code == http.StatusNoContent {
			l.deletes.Add(1)
		}
		l.settle(v, "deleted", code == http.StatusNoContent)
	}
}

// copyImage requests a copy in another store. The image may be deleted while the copy is made.
func (l *ledger) copyImage(r *rand.Rand) {
	if v := l.pick(r, "active"); v != nil {
		to := l.targets[r.IntN(len(l.targets))]
		body := fmt.Appendf(nil, `{"method": {"name": "copy-image"}, "stores": [%q]}`, to.store)
		if code, _ := l.sendTo(to.server, "POST", "/v2/images/"+v.id+"/import", body, "application/json"); code == http.StatusAccepted {
			l.copies.Add(1)
		}
		l.settle(v, "active", true)
	}
}

// removeCopies asks different nodes at once to remove an image from all removable stores. One copy must remain.
func (l *ledger) removeCopies(r *rand.Rand) {
	v := l.pick(r, "active")
	if v == nil {
		return
	}
	var wg sync.WaitGroup
	for _, store := range l.removable {
		node := l.servers[r.IntN(len(l.servers)-1)]
		wg.Go(func() {
			if code, _ := l.sendTo(node, "DELETE", "/v2/stores/"+store+"/"+v.id, nil, ""); code == http.StatusNoContent {
				l.removals.Add(1)
			}
		})
	}
	wg.Wait()
	l.settle(v, "active", true)
}

// readImage accepts that a server is unavailable, but no other answer than the data.
func (l *ledger) readImage(r *rand.Rand) {
	v := l.pick(r, "active")
	if v == nil {
		return
	}
	defer l.settle(v, "active", true)
	server := l.servers[r.IntN(len(l.servers))]
	const maxLag = 30 * time.Second // nodes notice the changes of a Glance later
	for end := time.Now().Add(maxLag); ; time.Sleep(100 * time.Millisecond) {
		err := l.compareData(server, v)
		if err == nil {
			l.download.Add(1)
			return
		}
		if time.Now().After(end) {
			l.t.Error(err)
			return
		}
	}
}

// compareData returns an error if the server denies that the image has its data.
func (l *ledger) compareData(server string, v *trackedImage) error {
	code, b := l.sendTo(server, "GET", "/v2/images/"+v.id+"/file", nil, "")
	if code == 0 || code >= 500 || code == http.StatusOK && bytes.Equal(b, v.data) {
		return nil
	}
	return fmt.Errorf("image %s on %s: %d, %d bytes of %d: %.200s", v.id, server, code, len(b), len(v.data), b)
}

// deleteUnsure deletes the queued images, and the images with an unknown state after an unclear answer. If such an image is
// active, its data must be complete.
func (l *ledger) deleteUnsure() {
	l.t.Helper()
	for _, v := range l.images {
		if !v.unsure && v.status != "queued" {
			continue
		}
		code, b := l.sendTo(l.servers[0], "GET", "/v2/images/"+v.id, nil, "")
		if code == http.StatusOK && strings.Contains(string(b), `"status":"active"`) && !l.isHalfDeleted(v.id) {
			if code, b := l.sendTo(l.servers[0], "GET", "/v2/images/"+v.id+"/file", nil, ""); code != http.StatusOK || !bytes.Equal(b, v.data) {
				l.t.Errorf("image %s is active after an unclear answer: %d, %d bytes of %d: %.200q%s",
					v.id, code, len(b), len(v.data), b, l.history(v.id))
			}
		}
		if code, b := l.sendTo(l.servers[0], "DELETE", "/v2/images/"+v.id, nil, ""); code != http.StatusNoContent && code != http.StatusNotFound {
			l.t.Errorf("delete %s: %d %s", v.id, code, b)
		}
		v.status, v.unsure = "deleted", false
	}
}

// checkAll compares all images on all servers with the ledger.
func (l *ledger) checkAll() {
	l.t.Helper()
	for _, server := range l.servers {
		for _, v := range l.images {
			code, b := l.sendTo(server, "GET", "/v2/images/"+v.id, nil, "")
			if v.status == "deleted" {
				if code != http.StatusNotFound {
					l.t.Errorf("%s shows the deleted image %s: %d %s", server, v.id, code, b)
				}
				continue
			}
			var m struct{ Status string }
			if code != http.StatusOK || json.Unmarshal(b, &m) != nil || m.Status != "active" {
				l.t.Errorf("%s does not show the image %s: %d %s", server, v.id, code, b)
			}
			if code, b := l.sendTo(server, "GET", "/v2/images/"+v.id+"/file", nil, ""); code != http.StatusOK || !bytes.Equal(b, v.data) {
				l.t.Errorf("image %s on %s: %d, %d bytes of %d: %.200s", v.id, server, code, len(b), len(v.data), b[:min(len(b), 200)])
			}
		}
	}
}

// deleteAll deletes the remaining images.
func (l *ledger) deleteAll() {
	l.t.Helper()
	for _, v := range slices.Clone(l.images) {
		v.unsure = v.status != "deleted"
	}
	l.deleteUnsure()
}
