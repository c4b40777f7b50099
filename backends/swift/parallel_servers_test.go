//go:build servers

package swift

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// The first segment is still on its way when the others are stored.
func TestUploadEndsWithSegmentInFlight(t *testing.T) {
	for _, end := range []string{"commit", "cancel", "abort", "refusal"} {
		t.Run(end, func(t *testing.T) {
			s := openStoreWithContainer(t, config(v1(testenv.Swift(t))))
			base, arrived, release := s.client.Transport, make(chan struct{}, 10), make(chan struct{})
			var inFlight atomic.Bool
			s.client.Transport = roundTrip(func(r *http.Request) (*http.Response, error) {
				endsUpload := r.Header.Get(headerDLO) != "" || end == "cancel" && r.Method == http.MethodDelete
				if endsUpload && inFlight.Load() {
					t.Errorf("%s overtakes the segment", r.Method)
				}
				if r.Method != http.MethodPut || !strings.HasSuffix(r.URL.Path, "-00001") {
					return base.RoundTrip(r)
				}
				inFlight.Store(true)
				defer inFlight.Store(false)
				arrived <- struct{}{}
				select {
				case <-release:
				case <-r.Context().Done():
				}
				time.Sleep(200 * time.Millisecond) // gives a wrong writer time to overtake
				if end == "refusal" {
					return &http.Response{StatusCode: http.StatusInsufficientStorage, Body: http.NoBody}, nil
				}
				return base.RoundTrip(r.WithContext(context.WithoutCancel(r.Context())))
			})
			data := backendtest.MakeData(2*part + 1)
			created, err := s.Create(t.Context(), "k", -1)
			testkit.Must(t, err)
			w := created.(backends.PartWriter)
			first := w.StartPart(data[:part])
			<-arrived
			testkit.Must(t, errors.Join(w.StartPart(data[part:2*part])(), w.StartPart(data[2*part:])()))
			if end == "abort" {
				testkit.Must(t, s.Abort(t.Context(), w.Locator()))
			}
			if end != "cancel" {
				close(release)
				at, err := w.Commit(t.Context())
				if (err == nil) != (end == "commit") || errors.Is(err, backends.ErrFull) != (end == "refusal") {
					t.Fatalf("Commit: %v", err)
				}
				if err == nil {
					checkReadable(t, s, at, data)
					return
				}
			}
			testkit.Must(t, w.Cancel())
			_ = first()
			if left := listNames(t, s, s.config.Container); len(left) > 0 {
				t.Errorf("%v remain", left)
			}
		})
	}
}
