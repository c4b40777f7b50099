package api

import (
	"bufio"
	"bytes"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testkit"
)

const testPartSize = 64 << 10

// newPartedNode returns a node with small parts, a new image, and data for it. An upload may pause
// for the given time. At the end of the test, no upload may occupy memory.
func newPartedNode(t *testing.T, pause time.Duration) (n *node, id string, data []byte) {
	t.Helper()
	n = newNode(t, func(c *Config) { c.PauseTimeout = pause })
	n.server.partedUploads.partSize = testPartSize
	data = make([]byte, 10*testPartSize+123)
	rand.NewChaCha8([32]byte{1}).Read(data)
	t.Cleanup(func() {
		testkit.WaitUntil(t, "the memory of the uploads is free", func() bool { return n.freePartBuffers() == maxPartBuffers })
	})
	return n, n.newImage(memberToken, ""), data
}

func (n *node) freePartBuffers() int64 {
	u := n.server.partedUploads
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.buffers
}

func partPath(id string, i int) string {
	path := "/glimpse/v1/images/" + id + "/parts"
	if i > 0 {
		path += "/" + strconv.Itoa(i)
	}
	return path
}

// sendPart sends part i of the data, or begins the upload with part 0.
func (n *node) sendPart(token, id string, data []byte, i int, headers ...string) response {
	part := data[i*testPartSize : min(len(data), (i+1)*testPartSize)]
	return n.request(token, "PUT", partPath(id, i), string(part),
		append([]string{"Content-Type", "application/octet-stream", "X-Glimpse-Upload", "key", "X-Glimpse-Image-Size", strconv.Itoa(len(data))}, headers...)...)
}

// beginPart sends the first bytes of a part on its own connection.
func (n *node) beginPart(id string, data []byte, i, sent int) (net.Conn, *bufio.Reader) {
	c, r := n.sendRaw(formatRequest("PUT", partPath(id, i), memberToken, "Content-Type: application/octet-stream", "X-Glimpse-Upload: key",
		fmt.Sprint("X-Glimpse-Image-Size: ", len(data)), fmt.Sprint("Content-Length: ", testPartSize)))
	_, err := c.Write(data[i*testPartSize:][:sent])
	testkit.Must(n.t, err)
	return c, r
}

// waitForPart waits until the node receives a part.
func (n *node) waitForPart(id string, i int64) {
	n.t.Helper()
	testkit.WaitUntil(n.t, "the node receives the part", func() bool {
		u := n.server.partedUploads
		u.mu.Lock()
		b := u.running[id]
		u.mu.Unlock()
		if b == nil {
			return false
		}
		b.mu.Lock()
		defer b.mu.Unlock()
		return i == 0 || b.receiving[i]
	})
}

func TestPartsArriveInAnyOrder(t *testing.T) {
	n, id, data := newPartedNode(t, time.Hour)
	var all sync.WaitGroup
	for i := 10; i >= 0; i-- {
		all.Go(func() {
			if r := n.sendPart(memberToken, id, data, i); r.code != 204 {
				t.Errorf("part %d: %d %s", i, r.code, r.body)
			}
		})
	}
	all.Wait()
	if r := n.get(memberToken, "/v2/images/"+id+"/file"); !bytes.Equal(r.body, data) {
		t.Errorf("download: %d, %d bytes, want %d", r.code, len(r.body), len(data))
	}
	if r := n.sendPart(memberToken, id, data, 1); r.code != 409 {
		t.Errorf("a part after the upload: %d, want 409", r.code)
	}
}

func TestOnlyTheUploaderSendsParts(t *testing.T) {
	n, id, data := newPartedNode(t, time.Hour)
	done := make(chan response, 1)
	go func() { done <- n.sendPart(memberToken, id, data, 0) }()
	wrong := make([]byte, len(data))
	for _, c := range []struct {
		token, key string
		body       []byte
		code       int
	}{
		{adminToken, "key", wrong, 409},
		{"dan:p:member,reader", "key", wrong, 409},
		{"ann:q:member,reader", "key", wrong, 404},
		{otherToken, "key", wrong, 404},
		{"", "key", wrong, 401},
		{memberToken, "other", wrong, 409},
		{memberToken, "", wrong, 409},
		{memberToken, "key", data[:100<<10], 400}, // shorter than the part should be
	} {
		if r := n.sendPart(c.token, id, c.body, 1, "X-Glimpse-Upload", c.key); r.code != c.code {
			t.Errorf("part 1 with %d bytes from %q with key %q: %d %s, want %d", len(c.body), c.token, c.key, r.code, r.body, c.code)
		}
	}
	for i := 1; i <= 10; i++ {
		if r := n.sendPart(memberToken, id, data, i); r.code != 204 {
			t.Errorf("part %d: %d %s", i, r.code, r.body)
		}
	}
	if r := <-done; r.code != 204 {
		t.Errorf("upload: %d %s", r.code, r.body)
	}
	if r := n.get(memberToken, "/v2/images/"+id+"/file"); !bytes.Equal(r.body, data) {
		t.Errorf("download: %d, %d bytes, want %d", r.code, len(r.body), len(data))
	}
}

func TestBrokenPartIsReceivedAgain(t *testing.T) {
	n, id, data := newPartedNode(t, time.Hour)
	done := make(chan response, 1)
	go func() { done <- n.sendPart(memberToken, id, data, 0) }()
	broken, _ := n.beginPart(id, data, 2, 1000)
	n.waitForPart(id, 2)
	broken.Close()
	// The node does not notice that the client has given up these requests. Part 10 waits for
	// its turn.
	_, stalled := n.beginPart(id, data, 3, 1000)
	n.waitForPart(id, 3)
	for _, i := range []int{3, 3, 2, 1, 1, 4, 5, 6, 7, 8, 9, 10} {
		if r := n.sendPart(memberToken, id, data, i); r.code != 204 {
			t.Errorf("part %d: %d %s", i, r.code, r.body)
		}
	}
	if r := readResponse(t, stalled); r.code != 409 {
		t.Errorf("replaced request: %d %s", r.code, r.body)
	}
	if r := <-done; r.code != 204 {
		t.Errorf("upload: %d %s", r.code, r.body)
	}
	if r := n.get(memberToken, "/v2/images/"+id+"/file"); !bytes.Equal(r.body, data) {
		t.Errorf("download: %d, %d bytes, want %d", r.code, len(r.body), len(data))
	}
}

func TestCancelledUploadInPartsLeavesNothing(t *testing.T) {
	n, id, data := newPartedNode(t, time.Hour)
	first, _ := n.beginPart(id, data, 0, testPartSize)
	n.waitForPart(id, 0)
	if r := n.sendPart(memberToken, id, data, 2); r.code != 204 {
		t.Errorf("part 2: %d %s", r.code, r.body)
	}
	_, half := n.beginPart(id, data, 3, 1000)
	n.waitForPart(id, 3)
	first.Close()
	if r := readResponse(t, half); r.code != 409 {
		t.Errorf("part 3: %d %s", r.code, r.body)
	}
	n.checkNothingLeft(id)
	if r := n.upload(memberToken, id, data); r.code != 204 {
		t.Errorf("the next upload: %d %s", r.code, r.body)
	}
}

func TestUploadWithMissingPartTimesOut(t *testing.T) {
	n, id, data := newPartedNode(t, 300*time.Millisecond)
	done := make(chan response, 1)
	go func() { done <- n.sendPart(memberToken, id, data, 0) }()
	if r := n.sendPart(memberToken, id, data, 2); r.code != 204 && r.code != 409 { // 409: it arrived too late
		t.Errorf("part 2: %d %s", r.code, r.body)
	}
	if r := <-done; r.code != 408 {
		t.Errorf("%d %s, want 408", r.code, r.body)
	}
	n.checkNothingLeft(id)
}

// The memory of all uploads is limited, so the fourth one must use a single request. A part that
// has no place in memory waits.
func TestUploadsInPartsShareMemory(t *testing.T) {
	n, _, data := newPartedNode(t, time.Hour)
	var open []net.Conn
	var last string
	for range 3 {
		last = n.newImage(memberToken, "")
		c, _ := n.beginPart(last, data, 0, testPartSize)
		n.waitForPart(last, 0)
		open = append(open, c)
	}
	id := n.newImage(memberToken, "")
	if r := n.sendPart(memberToken, id, data, 0); r.code != 503 {
		t.Errorf("fourth upload: %d %s, want 503", r.code, r.body)
	}
	if r := n.upload(memberToken, id, data); r.code != 204 {
		t.Errorf("ordinary upload: %d %s", r.code, r.body)
	}
	// The last upload has memory for 2 parts.
	waiting, _ := n.beginPart(last, data, 3, testPartSize)
	if r := n.sendPart(memberToken, last, data, 2); r.code != 204 {
		t.Errorf("part 2: %d %s", r.code, r.body)
	}
	u := n.server.partedUploads
	u.mu.Lock()
	b := u.running[last]
	u.mu.Unlock()
	testkit.WaitUntil(t, "part 3 waits", func() bool { b.mu.Lock(); defer b.mu.Unlock(); return b.senders[3] != nil })
	b.mu.Lock()
	if b.receiving[3] || b.arrived[3] != nil {
		t.Error("the node receives more parts than it has memory for")
	}
	b.mu.Unlock()
	waiting.Close()
	for _, c := range open {
		c.Close()
	}
}
