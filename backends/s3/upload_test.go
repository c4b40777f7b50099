package s3

import (
	"context"
	"net/http"
	"testing"

	"glimpse/backends"
	"glimpse/bench/testkit"
)

func createObject(t *testing.T, ctx context.Context, s *Store, key string, size int64) backends.PartWriter {
	t.Helper()
	w, err := s.Create(ctx, key, size)
	testkit.Must(t, err)
	return w.(backends.PartWriter)
}

// SeaweedFS does not forget the id of an aborted upload. It lists the upload without parts.
func TestAbortedUploadWithoutPartsIsGone(t *testing.T) {
	s, n := startFaultyServer(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodDelete:
			w.WriteHeader(http.StatusNoContent)
		case r.Method == http.MethodGet:
			answerObject(200, []byte("<ListPartsResult><UploadId>i</UploadId><IsTruncated>false</IsTruncated></ListPartsResult>"))(w, r)
		case !beginsUpload(w, r):
			answerObject(200, nil)(w, r)
		}
	})
	if _, err := createObject(t, t.Context(), s, "empty", 0).Commit(t.Context()); err != nil {
		t.Errorf("an empty object: %v", err)
	}
	before := n.Load()
	if err := createObject(t, t.Context(), s, "k", -1).Cancel(); err != nil || n.Load()-before > 4 {
		t.Errorf("cancel: %v after %d requests", err, n.Load()-before)
	}
}
