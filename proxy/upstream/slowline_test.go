package upstream

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/access/identity"
)

// slowWriter needs two seconds for each piece of a file.
type slowWriter struct{ http.ResponseWriter }

func (w slowWriter) Write(p []byte) (int, error) {
	time.Sleep(2 * time.Second)
	return w.ResponseWriter.Write(p)
}

// Most image stores of a Glance refuse ranges. The bytes before a broken connection then arrive again, which can take
// longer than readTimeout.
func TestTransferContinuesOnSlowLine(t *testing.T) {
	g := newGlance(t, 1<<20)
	g.cutAt.Store(3 << 18)
	synctest.Test(t, func(t *testing.T) {
		slow := func(w http.ResponseWriter, r *http.Request) { g.ServeHTTP(slowWriter{w}, r) }
		transport := httptest.NewTestServer(t, http.HandlerFunc(slow)).Client().Transport.(*http.Transport)
		s, err := New(Config{URL: g.URL, Transport: transport, MaxStaleness: time.Minute, Geometry: geometry, Folder: t.TempDir()})
		testkit.Must(t, err)
		defer s.Close()
		f, ok, err := s.Downloads.File(t.Context(), Download{ImageID: imageID, Caller: identity.Identity{UserID: "good"}, Header: http.Header{"X-Auth-Token": {"good"}}})
		if !ok || err != nil {
			t.Fatal(ok, err)
		}
		st, err := s.Copies.OpenCopy(t.Context(), f.record.object(dataPart, geometry), 0, 1<<20)
		testkit.Must(t, err)
		defer st.Close()
		var got []byte
		for err == nil {
			var p chunk.Piece
			p, err = st.Next()
			got = append(got, p.Data...)
		}
		if !errors.Is(err, io.EOF) || string(got) != g.data {
			t.Errorf("%d bytes, %v", len(got), err)
		}
	})
}
