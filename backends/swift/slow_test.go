package swift

import (
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/bench/testkit"
)

// slowServer answers an upload in simulated time. It keeps only the headers of the manifest.
type slowServer struct{ manifest http.Header }

const slowLatency, slowRate = 250 * time.Millisecond, 5e6 // for each request

func (s *slowServer) RoundTrip(r *http.Request) (*http.Response, error) {
	const step = 1 << 20
	for left := r.ContentLength; left > 0; left -= step {
		n, err := io.CopyN(io.Discard, r.Body, min(left, step))
		if err != nil {
			return nil, err
		}
		time.Sleep(time.Duration(n) * time.Second / slowRate)
	}
	time.Sleep(slowLatency)
	resp := &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: http.NoBody}
	switch {
	case !strings.HasSuffix(r.URL.Path, "/k"):
	case r.Method == http.MethodPut:
		s.manifest = r.Header.Clone()
	case s.manifest == nil:
		resp.StatusCode = http.StatusNotFound
	default:
		resp.Header = s.manifest
		resp.ContentLength, _ = strconv.ParseInt(s.manifest.Get(metaSize), 10, 64)
	}
	return resp, nil
}

func TestFirstUploadToSlowServerTakesThreeTimesSixteenRequests(t *testing.T) {
	const size = 256 << 20
	s, _ := startFaultyServer(t, func(http.ResponseWriter, *http.Request) {})
	_, err := s.retryRequest(t.Context(), objectRef{account: s.ownAccount()}, request{method: http.MethodHead})
	testkit.Must(t, err) // the login needs the network
	s.config.PartSize, s.client.Transport = 64<<20, backends.MeasureParts(&slowServer{})
	synctest.Test(t, func(t *testing.T) {
		s.fallback = backends.NewFallback(backends.DefaultTimeout, func() {})
		s.window = backends.NewPartWindow(s.config.PartSize, 1, s.fallback)
		began := time.Now()
		created, err := s.Create(t.Context(), "k", size)
		testkit.Must(t, err)
		w := created.(backends.PartWriter)
		data := make([]byte, w.PartSize())
		var parts sync.WaitGroup
		for left := int64(size); left > 0; left -= w.PartSize() {
			n := min(left, w.PartSize())
			w.AwaitRoom(n)
			wait := w.StartPart(data[:n])
			parts.Go(func() { _ = wait() }) // Commit returns the error
		}
		_, err = w.Commit(t.Context())
		parts.Wait()
		control := slowLatency + size/16*time.Second/slowRate
		if took := time.Since(began); err != nil || took > 3*control {
			t.Errorf("%v, but 16 requests at once need %v: %v", took, control, err)
		}
	})
}
