package replicate

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
)

func TestStateInTargetDecidesAfterUpload(t *testing.T) {
	for name, test := range map[string]struct {
		answer int      // to the upload
		states []string // in the records that the target then sends
		want   imageapi.Code
	}{
		"another command copies the same image": {http.StatusConflict, []string{"active"}, 0},
		"a node knows only an older record":     {http.StatusNoContent, []string{"queued", "queued"}, imageapi.Unreachable},
	} {
		t.Run(name, func(t *testing.T) {
			states := make(chan string, 3)
			mux := http.NewServeMux()
			mux.HandleFunc("GET /v2/images/x", func(w http.ResponseWriter, _ *http.Request) {
				fmt.Fprintf(w, `{"id": "x", "status": %q, "size": 0}`, <-states)
			})
			mux.HandleFunc("PUT /v2/images/x/file", func(w http.ResponseWriter, _ *http.Request) {
				for _, state := range test.states {
					states <- state
				}
				w.WriteHeader(test.answer)
			})
			s := httptest.NewServer(mux)
			t.Cleanup(s.Close)
			to, err := imageapi.Open(t.Context(), imageapi.Login{Endpoint: s.URL})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(to.Close)
			source := imageapi.Record{"id": "x", "status": "active", "size": 0.0}
			r := New(Config{To: to, StallTimeout: time.Minute, Progress: func(int64) {}})
			_, err = r.fillCopy(t.Context(), source, imageapi.Record{"id": "x", "status": "queued"})
			if imageapi.CodeOf(err) != test.want || (err == nil) != (test.want == 0) || len(states) > 0 {
				t.Errorf("%v, %d records not read", err, len(states))
			}
		})
	}
}
