package backendtest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"
	"uuid"

	"glimpse/backends"
	"glimpse/bench/testkit"
)

// publication is an upload that asks for Glance's name.
type publication struct {
	backends.PublicWriter
	name    backends.PublicName // from PublicName, and then from the claim
	data    []byte
	refusal error // result of the claim
}

// beginPublication writes all data of an upload.
func beginPublication(t *testing.T, s backends.Store, imageID string, size int) *publication {
	t.Helper()
	w, err := s.Create(t.Context(), imageID+"-"+strings.ReplaceAll(uuid.New().String(), "-", ""), int64(size))
	testkit.Must(t, err)
	p := &publication{PublicWriter: w.(backends.PublicWriter), data: MakeData(size)}
	t.Cleanup(func() { _ = p.Cancel() })
	p.name, err = p.PublicName(t.Context(), imageID)
	testkit.Must(t, err)
	p.Publish(func(_ context.Context, name backends.PublicName) error {
		if name.At != p.name.At || name.Identity == "" {
			t.Errorf("the claim has another location, or no identity: %q", name.Identity)
		}
		p.name = name
		return p.refusal
	})
	_, err = p.Write(p.data)
	testkit.Must(t, err)
	return p
}

func checkContent(t *testing.T, s backends.Store, at backends.Locator, want []byte) {
	t.Helper()
	r, err := s.Open(t.Context(), at, "", 0, -1)
	testkit.Must(t, err)
	defer r.Close()
	if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, want) {
		t.Errorf("read %d bytes, want %d others: %v", len(got), len(want), err)
	}
}

// checkComplete checks the result of AbortPublic.
func checkComplete(t *testing.T, s backends.Store, name backends.PublicName, want bool) {
	t.Helper()
	publisher, _ := backends.As[backends.Publisher](s)
	if got, err := publisher.AbortPublic(t.Context(), name); err != nil || got != want {
		t.Errorf("the object belongs to the upload: %v, %v, want %v", got, err, want)
	}
}

func checkNothingPending(t *testing.T, s backends.Store, imageID string) {
	t.Helper()
	testkit.Must(t, s.Pending(t.Context(), func(at backends.Locator, _ time.Time) error {
		if strings.Contains(at.Reveal(), imageID) {
			t.Error("an unfinished upload is left")
		}
		return nil
	}))
}

// testPublicNames runs the tests for a Publisher.
func testPublicNames(t *testing.T, s backends.Store, o Options) {
	if _, ok := backends.As[backends.Publisher](s); !ok {
		return
	}
	size := o.PartSize + 100
	t.Run("the object has the id as its name", func(t *testing.T) { testPublish(t, s, size) })
	t.Run("a late writer replaces nothing", func(t *testing.T) { testLatePublication(t, s, size) })
	t.Run("a refused name stays free", func(t *testing.T) { testRefusedName(t, s, size) })
	t.Run("an aborted upload gets no name", func(t *testing.T) { testAbortedPublication(t, s, size) })
}

func testPublish(t *testing.T, s backends.Store, size int) {
	id := uuid.New().String()
	p := beginPublication(t, s, id, size)
	private := p.Locator()
	at, err := p.Commit(t.Context())
	testkit.Must(t, err)
	if at != p.name.At || !slices.Contains(strings.Split(at.Reveal(), "/"), id) || p.Locator() != private {
		t.Error("the object does not have the public name, or the private location has changed")
	}
	if _, err := s.Stat(t.Context(), private); !errors.Is(err, backends.ErrNotFound) {
		t.Errorf("the private location: %v", err)
	}
	checkComplete(t, s, p.name, true)
	checkContent(t, s, at, p.data)
	checkNothingPending(t, s, id)

	w, err := s.Create(t.Context(), id+"-"+strings.Repeat("0", 32), 1)
	testkit.Must(t, err)
	if _, err := w.(backends.PublicWriter).PublicName(t.Context(), id); !errors.Is(err, backends.ErrExists) {
		t.Errorf("a name that is taken: %v", err)
	}
	testkit.Must(t, errors.Join(w.Cancel(), s.Delete(t.Context(), at)))
	checkComplete(t, s, p.name, false)
}

func testLatePublication(t *testing.T, s backends.Store, size int) {
	id := uuid.New().String()
	late, first := beginPublication(t, s, id, size), beginPublication(t, s, id, size+1)
	canRename := late.name.Identity == ""
	public, err := first.Commit(t.Context())
	testkit.Must(t, err)
	switch at, err := late.Commit(t.Context()); {
	case canRename && err == nil && at == late.Locator():
		checkContent(t, s, at, late.data)
		testkit.Must(t, s.Delete(t.Context(), at))
	case canRename || !errors.Is(err, backends.ErrExists):
		t.Errorf("the late upload: %v", err)
	}
	checkComplete(t, s, late.name, false)
	testkit.Must(t, late.Cancel())
	checkContent(t, s, public, first.data)
	checkNothingPending(t, s, id)
	testkit.Must(t, s.Delete(t.Context(), public))
}

func testRefusedName(t *testing.T, s backends.Store, size int) {
	for _, refusal := range []error{backends.ErrExists, errors.New("the upload is over")} {
		id := uuid.New().String()
		p := beginPublication(t, s, id, size)
		p.refusal = refusal
		staysPrivate := p.name.Identity == "" && errors.Is(refusal, backends.ErrExists)
		switch at, err := p.Commit(t.Context()); {
		case staysPrivate && err == nil && at == p.Locator():
			testkit.Must(t, s.Delete(t.Context(), at))
		case staysPrivate || !errors.Is(err, refusal):
			t.Errorf("after %q: %v", refusal, err)
		}
		if _, err := s.Stat(t.Context(), p.name.At); !errors.Is(err, backends.ErrNotFound) {
			t.Errorf("the public name after %q: %v", refusal, err)
		}
		testkit.Must(t, p.Cancel())
		checkNothingPending(t, s, id)
	}
}

func testAbortedPublication(t *testing.T, s backends.Store, size int) {
	id := uuid.New().String()
	aborted, next := beginPublication(t, s, id, size), beginPublication(t, s, id, size+1)
	testkit.Must(t, s.Abort(t.Context(), aborted.Locator()))
	if aborted.name.Identity != "" {
		checkComplete(t, s, aborted.name, false)
	}
	if _, err := aborted.Commit(t.Context()); err == nil {
		t.Error("the aborted upload was committed")
	}
	testkit.Must(t, aborted.Cancel())
	at, err := next.Commit(t.Context())
	testkit.Must(t, err)
	if at != next.name.At {
		t.Error("the next upload has not got the name")
	}
	checkContent(t, s, at, next.data)
	checkNothingPending(t, s, id)
	testkit.Must(t, s.Delete(t.Context(), at))
}
