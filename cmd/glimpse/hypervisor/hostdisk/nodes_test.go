package hostdisk_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/blake3"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/hypervisor/hostdisk"
	"glimpse/registry"
)

// fakeNode answers requests for the disk of the test image.
type fakeNode struct {
	*httptest.Server
	silent   atomic.Bool
	token    atomic.Value // refuses other ones, unless it is nil
	requests atomic.Int32 // for blocks
	caller   atomic.Value // the fields of this object in the node list
}

func startNode(t *testing.T, id string, content []byte, others func() string) *fakeNode {
	n := &fakeNode{}
	n.Server = httptest.NewServer(n.handler(id, content, others))
	t.Cleanup(n.Close)
	return n
}

func (n *fakeNode) handler(id string, content []byte, others func() string) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthcheck", func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("X-Glimpse-Node", id) })
	mux.HandleFunc("GET /glimpse/v1/nodes", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		caller, _ := n.caller.Load().(string)
		_, _ = fmt.Fprintf(w, `{"self":{"id":%q,"zone":"z"},"nodes":[%s],"caller":{%s}}`, id, others(), caller)
	})
	mux.HandleFunc("GET /glimpse/v1/disks/{name}", func(w http.ResponseWriter, r *http.Request) {
		if n.silent.Load() {
			<-r.Context().Done()
			return
		}
		_, _ = fmt.Fprintf(w, `{"id":%q,"size":%d,"etag":"1"}`, imageID, len(content))
	})
	mux.HandleFunc("PUT /glimpse/v1/images/{id}/holds/", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Glimpse-Hold-Seconds", "3600")
		w.WriteHeader(http.StatusNoContent)
	})
	mux.HandleFunc("GET /glimpse/v1/images/{id}/read-order", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write(registry.EncodeReadOrder(bootOrder((len(content) + block - 1) / block)))
	})
	mux.HandleFunc("GET /glimpse/v1/images/{id}/blocks", func(w http.ResponseWriter, r *http.Request) {
		n.requests.Add(1)
		if want := n.token.Load(); want != nil && want != r.Header.Get("X-Auth-Token") {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		if n.silent.Load() {
			<-r.Context().Done()
			return
		}
		for part := range strings.SplitSeq(r.FormValue("list"), ",") {
			from, to, isRange := strings.Cut(part, "-")
			first, _ := strconv.Atoi(from)
			last := first
			if isRange {
				last, _ = strconv.Atoi(to)
			}
			for b := first; b <= last; b++ {
				data := content[b*block : min((b+1)*block, len(content))]
				sum := blake3.Sum256(data)
				_, _ = w.Write(append(binary.BigEndian.AppendUint32([]byte{1}, uint32(len(data))), sum[:]...))
				_, _ = w.Write(data)
			}
		}
	})
	return mux
}

// The other nodes need some seconds to notice a crash.
func TestNodeStatesShowWhichNodeAnswers(t *testing.T) {
	content := newContent(4)
	second := startNode(t, "b", content, func() string { return "" })
	first := startNode(t, "a", content, func() string {
		return fmt.Sprintf(`{"id":"b","zone":"z","api":%q}`, strings.TrimPrefix(second.URL, "http://"))
	})
	nodes := &hostdisk.Nodes{Login: func(ctx context.Context) (*imageapi.Session, error) {
		s, err := imageapi.Open(ctx, imageapi.Login{Endpoint: first.URL, Token: "t"})
		if err == nil {
			t.Cleanup(s.Close)
		}
		return s, err
	}}
	t.Cleanup(nodes.Close)
	openDisk(t, t.TempDir(), nodes)
	list := func() string { return strings.Join(nodes.ListNodeStates(t.Context()), ",") + "," }
	testkit.WaitUntil(t, "both nodes answer", func() bool { return strings.Contains(list(), second.URL+",") })
	second.Close()
	testkit.WaitUntil(t, "only the first node answers", func() bool {
		states := list()
		return strings.Contains(states, "b ,") && !strings.Contains(states, second.URL+",")
	})
	first.Close()
	if states := list(); states != "," {
		t.Errorf("without nodes: %s", states)
	}
}

func TestReadsContinueWithAnotherNode(t *testing.T) {
	content := newContent(12)
	second := startNode(t, "b", content, func() string { return "" })
	first := startNode(t, "a", content, func() string {
		return fmt.Sprintf(`{"id":"b","zone":"z","api":%q}`, strings.TrimPrefix(second.URL, "http://"))
	})
	logins := 0
	nodes := &hostdisk.Nodes{Login: func(ctx context.Context) (*imageapi.Session, error) {
		if logins++; logins == 1 {
			return nil, errors.New("Keystone does not answer")
		}
		s, err := imageapi.Open(ctx, imageapi.Login{Endpoint: first.URL, Token: "t"})
		if err == nil {
			t.Cleanup(s.Close)
		}
		return s, err
	}}
	t.Cleanup(nodes.Close)
	_, d := openDisk(t, t.TempDir(), nodes)
	checkRead(t, d, content, 0, 100)
	for second.requests.Load() == 0 { // the second node is found in the background
		first.silent.Store(true)
		checkRead(t, d, content, 5*block, 2*block)
	}
	second.silent.Store(true)
	first.silent.Store(false)
	checkRead(t, d, content, 0, len(content))
}

// The host of the nearest node has lost its power.
func TestSearchAvoidsSilentNode(t *testing.T) {
	second := startNode(t, "b", newContent(1), func() string { return "" })
	first := startNode(t, "a", newContent(1), func() string {
		return fmt.Sprintf(`{"id":"b","zone":"far","api":%q}`, strings.TrimPrefix(second.URL, "http://"))
	})
	first.silent.Store(true)
	nodes := &hostdisk.Nodes{Login: func(ctx context.Context) (*imageapi.Session, error) {
		return imageapi.Open(ctx, imageapi.Login{Endpoint: first.URL, Token: "t"})
	}}
	t.Cleanup(nodes.Close)
	for err := errors.New(""); err != nil; { // the second node is found in the background
		ctx, cancel := context.WithTimeout(t.Context(), 600*time.Millisecond)
		_, err = nodes.FindDisk(ctx, diskName)
		cancel()
	}
}

func TestReadsContinueWithNewPassword(t *testing.T) {
	content := newContent(4)
	node := startNode(t, "a", content, func() string { return "" })
	password := "old"
	nodes := &hostdisk.Nodes{Login: func(ctx context.Context) (*imageapi.Session, error) {
		s, err := imageapi.Open(ctx, imageapi.Login{Endpoint: node.URL, Token: password})
		if err == nil {
			t.Cleanup(s.Close)
		}
		return s, err
	}}
	t.Cleanup(nodes.Close)
	_, d := openDisk(t, t.TempDir(), nodes)
	checkRead(t, d, content, 0, 100)
	password = "new"
	node.token.Store(password)
	checkRead(t, d, content, 2*block, 100)
}

func TestRefusedLoginIsNotRepeatedAtOnce(t *testing.T) {
	logins := 0
	nodes := &hostdisk.Nodes{Login: func(context.Context) (*imageapi.Session, error) {
		logins++
		return nil, imageapi.Errorf(imageapi.NotAllowed, "Keystone rejects the credentials")
	}}
	for range 5 {
		if _, err := nodes.FindDisk(t.Context(), diskName); err == nil || errors.Is(err, hostdisk.ErrNoDisk) {
			t.Errorf("got %v", err)
		}
	}
	if logins != 1 {
		t.Errorf("%d logins", logins)
	}
}
