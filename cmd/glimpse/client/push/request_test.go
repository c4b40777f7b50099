package push

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/registry/image"
)

func hashOf(file []byte) image.FileHash {
	return image.FileHash(fmt.Sprintf("sha256:%x", sha256.Sum256(file)))
}

// answer lets the service send this JSON for GET requests of a path.
func (s *service) answer(path string, v any) {
	next := s.Config.Handler
	s.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && r.URL.Path == path {
			_ = json.NewEncoder(w).Encode(v)
		} else {
			next.ServeHTTP(w, r)
		}
	})
}

func TestClientChecksForServiceThatDoesNot(t *testing.T) {
	file := []byte("disk")
	mirror := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(file) }))
	defer mirror.Close()
	for source, change := range map[string]func(*Request){
		"file":   func(*Request) {},
		"URL":    func(r *Request) { r.File, r.URL = nil, mirror.URL },
		"stream": func(r *Request) { r.File, r.Stream, r.Attributes["disk_format"] = nil, bytes.NewReader(file), "raw" },
	} {
		s := newService(t, nil, bytes.Clone)
		s.create = func(_ http.ResponseWriter, r *http.Request, _ int) bool {
			body, _ := io.ReadAll(r.Body)
			if bytes.Contains(body, []byte(image.ExpectedHashProperty)) {
				t.Errorf("%s: snapshots would inherit %s", source, body)
			}
			r.Body = io.NopCloser(bytes.NewReader(body))
			return false
		}
		push := func(expected image.FileHash) (Result, error) {
			r := s.newRequest(t, "a.raw", file)
			r.Expected = expected
			change(&r)
			return r.Do(t.Context())
		}
		_, err := push(hashOf(nil))
		if imageapi.CodeOf(err) != imageapi.WrongData || !strings.Contains(err.Error(), string(hashOf(file))) || len(s.created) > 0 {
			t.Errorf("%s with another hash: %d images: %v", source, len(s.created), err)
		}
		if result, err := push(hashOf(file)); err != nil || !bytes.Equal(s.data[result.Image.ID], file) {
			t.Errorf("%s: %v", source, err)
		}
	}
}

// A new node has answered the question, and an old one has run the import.
func TestImportThatWasNotCheckedIsDeleted(t *testing.T) {
	s := newImportService(t, "success")
	s.answer("/glimpse/v1/features", map[string]any{"features": []string{image.ExpectedHashProperty}})
	r := s.newRequest(t, "a.raw", nil)
	r.File, r.URL, r.Expected = nil, s.URL+"/a.raw", hashOf(nil)
	if _, err := r.Do(t.Context()); imageapi.CodeOf(err) != imageapi.WrongData || len(s.imports) != 1 || len(s.remainingImages()) > 0 {
		t.Errorf("images %v: %v", s.remainingImages(), err)
	}
}

func TestUnchangedFileMakesNoSecondImage(t *testing.T) {
	file := packGzip(t, []byte("disk"))
	type record = map[string]any
	for what, c := range map[string]struct {
		change  record
		existed bool
	}{
		"the same":           {nil, true},
		"another project":    {record{"owner": "other"}, false},
		"another name":       {record{"name": "A"}, false},
		"another file":       {record{"tags": []string{fileTag(hashOf(nil))}}, false},
		"a failed push":      {record{"status": "queued"}, false},
		"the archive itself": {record{"tags": nil, image.VerifiedHashProperty: hashOf(file)}, false},
	} {
		s := newService(t, nil, bytes.Clone)
		s.data["old"] = file
		old := record{"id": "old", "name": "a", "owner": "mine", "status": "active", "tags": []string{fileTag(hashOf(file))}}
		maps.Copy(old, c.change)
		s.answer("/v2/images", record{"images": []record{old}})
		r := s.newRequest(t, "a.raw.gz", file)
		r.Expected, r.IfChanged, r.Attributes = hashOf(file), true, record{"name": "a", "owner": "mine"}
		result, err := r.Do(t.Context())
		testkit.Must(t, err)
		if (result.Outcome == Unchanged) != c.existed || (result.ID == "old") != c.existed ||
			(len(s.created) == 0) != c.existed {
			t.Errorf("%s: %+v, %d new images", what, result, len(s.created))
		}
	}
}
