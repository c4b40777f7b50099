package push

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"

	"glimpse/cmd/glimpse/client/imageapi"
)

// importService simulates the import of an Image API. Each request for the tasks returns the
// next answer.
type importService struct {
	*service
	answers []string // status and message of the task
	lose    bool     // the response to the first import request is lost

	mu      sync.Mutex
	imports []map[string]any
	staged  map[string][]byte
}

func newImportService(t *testing.T, answers ...string) *importService {
	t.Helper()
	s := &importService{service: newService(t, nil, bytes.Clone), answers: answers, staged: map[string][]byte{}}
	next := s.Config.Handler
	s.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id, action, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/v2/images/"), "/")
		s.mu.Lock()
		defer s.mu.Unlock()
		switch action {
		case "stage":
			s.staged[id], _ = io.ReadAll(r.Body)
			w.WriteHeader(http.StatusNoContent)
		case "import":
			var body map[string]any
			_ = json.NewDecoder(r.Body).Decode(&body)
			s.imports = append(s.imports, body)
			if s.lose && len(s.imports) == 1 {
				dropConnection(w)
				return
			}
			w.WriteHeader(http.StatusAccepted)
		case "tasks":
			s.writeTask(w, id)
		default:
			next.ServeHTTP(w, r)
		}
	})
	return s
}

func (s *importService) writeTask(w http.ResponseWriter, id string) {
	if len(s.imports) == 0 {
		_, _ = io.WriteString(w, `{"tasks": []}`)
		return
	}
	status, message, _ := strings.Cut(s.answers[0], ":")
	if len(s.answers) > 1 {
		s.answers = s.answers[1:]
	}
	if status == "success" {
		data := s.staged[id]
		if data == nil {
			data = []byte("downloaded")
		}
		s.service.mu.Lock()
		s.data[id] = data
		s.service.mu.Unlock()
	}
	_ = json.NewEncoder(w).Encode(map[string]any{"tasks": []any{
		map[string]any{"id": "old", "status": "failure", "created_at": "2026-01-01T00:00:00.000000"},
		map[string]any{"id": "t", "status": status, "message": message, "created_at": "2026-01-02T00:00:00.000000"},
	}})
}

func TestImportFromURLReportsProgress(t *testing.T) {
	s := newImportService(t, "pending", "processing:Copied 3 MiB", "processing:Copied 10 MiB", "success:Copied 12 MiB")
	p := s.newPush(t, nil, true)
	var progress int64
	p.URL, p.Stores, p.Progress = "https://example.org/x.qcow2", []string{"a", "b"}, func(n int64) { progress += n }
	m, _, err := p.Run(t.Context())
	if err != nil || m.Status != "active" || progress != 12<<20 {
		t.Errorf("%v, %v, progress %d", m, err, progress)
	}
	b, _ := json.Marshal(s.imports)
	if want := `[{"method":{"name":"web-download","uri":"https://example.org/x.qcow2"},"stores":["a","b"]}]`; string(b) != want {
		t.Errorf("requested %s, want %s", b, want)
	}
}

func TestPushToSeveralStoresVerifiesHash(t *testing.T) {
	s := newImportService(t, "processing", "success")
	data := bytes.Repeat([]byte("data"), 100_000)
	p := s.newPush(t, data, false)
	p.Stores = []string{"a", "b"}
	m, hash, err := p.Run(t.Context())
	if err != nil || hash != "sha512" || !bytes.Equal(s.data[m.ID], data) {
		t.Errorf("%v, hash %q, %d bytes", err, hash, len(s.data[m.ID]))
	}
}

func TestFailedImportDeletesImageAndReportsReason(t *testing.T) {
	s := newImportService(t, "processing", "failure:the server has no such file")
	p := s.newPush(t, nil, true)
	p.URL = "https://example.org/x"
	_, _, err := p.Run(t.Context())
	if imageapi.CodeOf(err) != imageapi.Failed || !strings.Contains(err.Error(), "no such file") || len(s.remainingImages()) != 0 {
		t.Errorf("%v, left %v", err, s.remainingImages())
	}
}

func TestImportSurvivesLostAnswers(t *testing.T) {
	s := newImportService(t, "processing", "success")
	s.lose = true
	p := s.newPush(t, nil, true)
	p.URL = "https://example.org/x"
	if _, _, err := p.Run(t.Context()); err != nil || len(s.imports) != 1 {
		t.Errorf("%v, %d imports", err, len(s.imports))
	}
}

func TestWithheldImageIsNoResult(t *testing.T) {
	s := newImportService(t, "success")
	r := Request{Config: s.newPush(t, nil, true), FileName: "a.raw"}
	r.URL = s.URL + "/v2/images/missing/file"
	m, err := r.createImage(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	m.Size, m.DiskFormat, m.Misnamed = new(int64(1)), new("qcow2"), "true" // converted, so only the URL has the file
	_, err = r.confirmContent(t.Context(), Result{Image: m}, "raw")
	if imageapi.CodeOf(err) != imageapi.WrongData || len(s.remainingImages()) != 0 {
		t.Errorf("%v, left %v", err, s.remainingImages())
	}
}
