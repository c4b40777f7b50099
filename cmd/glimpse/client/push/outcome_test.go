package push

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/registry/image"
)

type answerFunc = func(w http.ResponseWriter, r *http.Request, try int) bool

const always = 1 << 30

// refuses answers the first n requests with a status.
func refuses(status, n int) answerFunc {
	return func(w http.ResponseWriter, _ *http.Request, try int) bool {
		if try < n {
			w.WriteHeader(status)
		}
		return try < n
	}
}

// shows answers the first n requests with an image that has this status, and no size.
func shows(status string, n int) answerFunc {
	return func(w http.ResponseWriter, _ *http.Request, try int) bool {
		if try < n {
			fmt.Fprintf(w, `{"status": %q}`, status)
		}
		return try < n
	}
}

// storesAndAnswers keeps the data of an upload, whatever the client hears.
func (s *service) storesAndAnswers(status int) answerFunc {
	return func(w http.ResponseWriter, r *http.Request, _ int) bool {
		b, _ := io.ReadAll(r.Body)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.data[r.PathValue("id")] = b
		w.WriteHeader(status)
		return true
	}
}

func TestPushWaitsForOutcomeOfCompleteUpload(t *testing.T) {
	for name, c := range map[string]struct {
		status int
		show   answerFunc
	}{
		"the node restarts":               {204, refuses(503, 6)},
		"the balancer gives up":           {504, shows("saving", 6)},
		"the balancer repeats the upload": {409, shows("saving", 6)},
	} {
		for _, stream := range []bool{false, true} {
			t.Run(fmt.Sprint(name, stream), func(t *testing.T) {
				t.Parallel()
				s := newService(t, nil, bytes.Clone)
				s.put, s.show = s.storesAndAnswers(c.status), c.show
				p, notes := s.newPush(t, []byte("data"), stream), []string{}
				p.Warn = func(text string) { notes = append(notes, text) }
				m, proof, err := p.Run(t.Context())
				if err != nil || proof != "sha512" || len(s.created) != 1 || len(s.deleted) != 0 {
					t.Errorf("%v, hash %q, created %v, deleted %v", err, proof, s.created, s.deleted)
				}
				if len(notes) != 1 || !strings.Contains(notes[0], m.ID) {
					t.Errorf("messages %q", notes)
				}
			})
		}
	}
}

func expectKeptImage(t *testing.T, s *service, err error, code imageapi.Code, text string) {
	t.Helper()
	s.Close() // waits for open requests
	if len(s.created) != 1 || s.calls[3] != 0 {
		t.Fatalf("%v; created %v, %d requests to delete", err, s.created, s.calls[3])
	}
	if got := fmt.Sprint(err); imageapi.CodeOf(err) != code || !strings.Contains(got, text) ||
		!strings.Contains(got, "glimpse image show "+s.created[0]) {
		t.Errorf("code %d: %v", imageapi.CodeOf(err), err)
	}
}

func TestPushKeepsImageWithUnknownOutcome(t *testing.T) {
	defer func(f func(time.Duration) time.Duration) { outcomeLimit = f }(outcomeLimit)
	outcomeLimit = func(time.Duration) time.Duration { return 0 }
	for name, c := range map[string]struct {
		status int
		show   answerFunc
		code   imageapi.Code
		text   string
	}{
		"the token expires":        {204, refuses(401, always), imageapi.NotAllowed, "has confirmed the upload"},
		"the service stays away":   {204, refuses(503, always), imageapi.Unreachable, "the data is 77c7ce9a"},
		"a router lacks its route": {204, refuses(404, 1), imageapi.NotFound, "404"},
		"the store is very slow":   {504, shows("saving", always), imageapi.Unreachable, "still has the status saving"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newService(t, nil, bytes.Clone)
			s.put, s.show = s.storesAndAnswers(c.status), c.show
			p := s.newPush(t, []byte("data"), false)
			_, _, err := p.Run(t.Context())
			expectKeptImage(t, s, err, c.code, c.text)
		})
	}
}

func TestInterruptedWaitKeepsImage(t *testing.T) {
	s := newService(t, nil, bytes.Clone)
	s.show = refuses(503, always)
	ctx, cancel := context.WithCancel(t.Context())
	p := s.newPush(t, []byte("data"), true)
	p.Warn = func(string) { cancel() }
	_, _, err := p.Run(ctx)
	expectKeptImage(t, s, err, 0, "ended early")
}

func TestPushRepeatsUploadThatTheServiceHasDropped(t *testing.T) {
	s := newService(t, []int{504}, bytes.Clone)
	s.show = shows("saving", 2)
	if _, _, err := s.newPush(t, []byte("data"), false).Run(t.Context()); err != nil || len(s.deleted) != 1 {
		t.Errorf("%v, deleted %v", err, s.deleted)
	}
}

// The node stores all parts, but ends before it has answered the last one.
func TestPartsWithLostAnswerKeepTheirImage(t *testing.T) {
	s := newService(t, nil, bytes.Clone)
	p, data, progress := s.newPartsPush(t)
	s.part = func(w http.ResponseWriter, r *http.Request, part string, try int) bool {
		if part != "5" {
			return false
		}
		if try > 0 {
			w.Header().Set("Connection", "close")
			w.WriteHeader(http.StatusBadGateway)
			return true
		}
		_, _ = io.Copy(io.Discard, r.Body)
		testkit.WaitUntil(t, "all parts are sent", func() bool { return progress.Load() == int64(len(data)) })
		s.mu.Lock()
		s.data[r.PathValue("id")] = data
		s.mu.Unlock()
		dropConnection(w)
		return true
	}
	p.Streams = 7 // no part waits for the failing one
	if _, proof, err := p.Run(t.Context()); err != nil || proof != "sha512" || len(s.deleted) != 0 {
		t.Errorf("%v, hash %q, deleted %v", err, proof, s.deleted)
	}
}

func TestImportOutlastsItsLoginAndItsService(t *testing.T) {
	for _, status := range []int{401, 503} {
		s := newImportService(t, "processing", "success")
		s.lose = status == 503
		var asked atomic.Int64
		next := s.Config.Handler
		s.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if !strings.HasSuffix(r.URL.Path, "/tasks") || !refuses(status, 4)(w, r, int(asked.Add(1)-1)) {
				next.ServeHTTP(w, r)
			}
		})
		p := s.newPush(t, nil, true)
		p.URL = "https://example.org/x"
		_, _, err := p.Run(t.Context())
		if status == 401 {
			expectKeptImage(t, s.service, err, imageapi.NotAllowed, "has begun the import")
		} else if err != nil || len(s.imports) != 1 {
			t.Errorf("%v, %d imports", err, len(s.imports))
		}
	}
}

func TestLostAnswerOfStagingWaitsForItsEnd(t *testing.T) {
	s := newService(t, nil, bytes.Clone)
	s.show = shows("uploading", 2)
	s.data["id"] = []byte("data")
	if m, err := s.newPush(t, nil, true).awaitImage(t.Context(), "id", "", false); err != nil || m.Size == nil {
		t.Errorf("%+v, %v", m, err)
	}
}

func TestUnreadableRecordIsNoProofOfWrongHash(t *testing.T) {
	s := newService(t, nil, bytes.Clone)
	r := Request{Config: s.newPush(t, nil, true), Expected: "sha256:00"}
	m, err := r.createImage(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	r.Attributes[image.ExpectedHashProperty], s.show = string(r.Expected), refuses(401, always)
	err = r.confirmCheck(t.Context(), m.ID, false)
	expectKeptImage(t, s, err, imageapi.NotAllowed, "is active")
}

func TestExpiredLoginNamesTheImageThatStays(t *testing.T) {
	s := newService(t, []int{401}, bytes.Clone)
	s.remove = refuses(401, always)
	_, _, err := s.newPush(t, []byte("data"), false).Run(t.Context())
	if !strings.Contains(fmt.Sprint(err), "After a new login, run `glimpse image delete "+s.created[0]) {
		t.Error(err)
	}
}

// A conversion can last longer than the token. The end of the connection would cancel the conversion.
func TestUnreadableStatusCancelsUploadOnlyAfterSeveralChecks(t *testing.T) {
	defer func(d time.Duration) { answerTimeout = d }(answerTimeout)
	answerTimeout = time.Millisecond
	s := newService(t, nil, bytes.Clone)
	s.show = refuses(401, always)
	p := s.newPush(t, nil, false)
	p.StallTimeout = time.Millisecond
	ctx, cancel := context.WithCancelCause(t.Context())
	p.newStallTimer(ctx, "x", func() bool { return true }, cancel)
	<-ctx.Done()
	if s.calls[2] != maxBlindChecks+1 {
		t.Errorf("%d requests", s.calls[2])
	}
}
