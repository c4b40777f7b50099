//go:build ceph

package rbd

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

func TestReadsShareOpenImage(t *testing.T) {
	s := newStore(t, nil)
	data := backendtest.MakeData(3 << 20)
	at := backendtest.PutObject(t, s, "shared", data, -1)
	shared := func() *sharedImage {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.sharedImages[at]
	}
	read := func() {
		t.Helper()
		if got := readAll(t, s, at); !bytes.Equal(got, data) {
			t.Fatalf("%d bytes with wrong data", len(got))
		}
		s.calls.Wait()
	}
	read()
	first := shared()
	if first == nil || first.readers != 0 {
		t.Fatalf("after a read: %+v", first)
	}
	r, err := s.Open(t.Context(), at, "", 0, -1)
	testkit.Must(t, err)
	if first.readers != 1 {
		t.Errorf("the second read opened the image again: %+v", first)
	}
	s.closeIdle(first) // does nothing, because a reader uses the image
	got, err := io.ReadAll(r)
	testkit.Must(t, errors.Join(err, r.Close()))
	if !bytes.Equal(got, data) {
		t.Errorf("%d bytes with wrong data after idleTimeout", len(got))
	}
	s.calls.Wait()
	s.closeIdle(first)
	if shared() != nil {
		t.Error("the image is not closed after idleTimeout")
	}
	read()
	if shared() == first {
		t.Error("the closed image is still in use")
	}

	// The store must detect at once that another client has replaced the image.
	other, err := Open(config(testenv.Ceph(t)))
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, other.Close()) })
	info, err := s.Stat(t.Context(), at)
	testkit.Must(t, err)
	testkit.Must(t, other.Delete(t.Context(), at))
	if _, err := s.Open(t.Context(), at, info.Validator, 0, 1); !errors.Is(err, backends.ErrNotFound) {
		t.Errorf("a removed image: %v", err)
	}
	data = backendtest.MakeData(5 << 20)
	backendtest.PutObject(t, other, "shared", data, -1)
	if _, err := s.Open(t.Context(), at, info.Validator, 0, 1); !errors.Is(err, backends.ErrChanged) {
		t.Errorf("another image: %v", err)
	}
	read()
}

// The node that serves an image also reads it for glimpse store verify in another zone.
func TestAuditNoticesThatAnOpenImageHasLostItsName(t *testing.T) {
	s, c := newStore(t, nil), testenv.Ceph(t)
	at := backendtest.PutObject(t, s, "moved", backendtest.MakeData(1<<20), -1)
	info, err := s.Stat(t.Context(), at)
	testkit.Must(t, err)
	download, err := s.Open(t.Context(), at, info.Validator, 0, -1) // keeps the image open
	testkit.Must(t, err)
	defer download.Close()
	audit := func(want error) {
		t.Helper()
		r, err := s.Open(backends.WithPurpose(t.Context(), backends.PurposeAudit), at, info.Validator, 0, 1)
		if err == nil {
			testkit.Must(t, r.Close())
		}
		if !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	audit(nil)
	c.RBD(t, "rename", c.Pool+"/moved", c.Pool+"/moved.aside")
	audit(backends.ErrNotFound)
	c.RBD(t, "rename", c.Pool+"/moved.aside", c.Pool+"/moved")
	audit(nil)
}
