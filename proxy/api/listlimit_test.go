package api

import (
	"context"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
)

// blockingImages blocks each list query until release is closed or the query's context ends.
type blockingImages struct {
	registry.Images
	started chan string // project of each query
	release chan struct{}
}

func (h blockingImages) List(ctx context.Context, q registry.Query) ([]image.Image, error) {
	h.started <- q.Project
	select {
	case <-h.release:
		return h.Images.List(ctx, q)
	case <-ctx.Done():
		return nil, image.Errorf(image.Unavailable, "The query was cancelled.")
	}
}

func blockLists(c *Config) blockingImages {
	h := blockingImages{Images: c.Images, started: make(chan string, 1000), release: make(chan struct{})}
	c.Images = h
	return h
}

func TestListQueryIsCancelledWhenClientDisconnects(t *testing.T) {
	var h blockingImages
	codes := make(chan int, 100)
	n := newNode(t, func(c *Config) {
		h, c.MaxLists = blockLists(c), 1
		c.Observer = channelObserver{codes: codes}
	})
	conn, err := net.Dial("tcp", n.addr)
	testkit.Must(t, err)
	_, err = conn.Write([]byte("GET /v2/images HTTP/1.1\r\nHost: x\r\nX-Auth-Token: " + memberToken + "\r\n\r\n"))
	testkit.Must(t, err)
	<-h.started
	testkit.Must(t, conn.Close())
	if code := <-codes; code != http.StatusRequestTimeout {
		t.Errorf("the request ended with %d", code)
	}

	// The database still executes the query, so the next list must wait.
	next := make(chan int)
	go func() { next <- n.get(memberToken, "/v2/images").code }()
	select {
	case <-h.started:
		t.Error("a new query began although the cancelled one still runs")
	case <-time.After(300 * time.Millisecond):
	}
	close(h.release)
	if code := <-next; code != http.StatusOK {
		t.Errorf("the next list: %d", code)
	}
}

func TestExcessListsGet503WithoutBlockingOtherRequests(t *testing.T) {
	var h blockingImages
	n := newNode(t, func(c *Config) { h = blockLists(c); c.MaxLists = 2 })
	id := n.newImage(memberToken, "")
	var wg sync.WaitGroup
	codes := make(chan int, 1000)
	list := func(token string) { codes <- n.get(token, "/v2/images").code }
	wg.Go(func() { list(memberToken) })
	<-h.started
	for range maxWaitingLists/2 + 10 { // one project may run one of the two lists
		wg.Go(func() { list(memberToken) })
	}
	for range 10 {
		if code := <-codes; code != http.StatusServiceUnavailable {
			t.Errorf("an excess list: %d", code)
		}
	}
	if r := n.get(memberToken, "/v2/images"); r.code != http.StatusServiceUnavailable || r.header.Get("Retry-After") == "" {
		t.Errorf("an excess list: %d, Retry-After %q", r.code, r.header.Get("Retry-After"))
	}
	if r := n.get(memberToken, "/v2/images/"+id); r.code != http.StatusOK {
		t.Errorf("a request for a single record: %d", r.code)
	}
	wg.Go(func() { list(otherToken) })
	<-h.started // while the lists of the first project wait
	close(h.release)
	wg.Wait()
	close(codes)
	for code := range codes {
		if code != http.StatusOK {
			t.Errorf("a list that waited: %d", code)
		}
	}
}

func TestListsWithoutProjectLeaveRoomForOthers(t *testing.T) {
	var h blockingImages
	n := newNode(t, func(c *Config) { h = blockLists(c); c.MaxLists = 2 })
	var wg sync.WaitGroup
	for range 20 {
		wg.Go(func() { n.get("eve::reader", "/v2/images") })
	}
	<-h.started
	wg.Go(func() { n.get(memberToken, "/v2/images") })
	if p := <-h.started; p != "p" {
		t.Errorf("the second query is for project %q", p)
	}
	close(h.release)
	wg.Wait()
}
