//go:build ceph

package rbd

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// setFull changes the limit of the cluster, and waits until the pool has the flag or has lost it.
func setFull(t *testing.T, c *testenv.CephCluster, full bool) {
	t.Helper()
	ratio := map[bool]string{true: "0.000001", false: "0.95"}[full]
	for _, level := range []string{"nearfull", "backfillfull", "full"} {
		_, err := c.Command("osd", "set-"+level+"-ratio", ratio)
		testkit.Must(t, err)
	}
	testkit.WaitUntil(t, "the flag full changes", func() bool {
		out, err := c.Command("osd", "pool", "ls", "detail")
		testkit.Must(t, err)
		return strings.Contains(out, ",full") == full
	})
}

func TestFullClusterRefusesUploadsAndServesReads(t *testing.T) {
	c := testenv.Ceph(t)
	s := newStore(t, nil)
	data := backendtest.MakeData(2 << 20)
	at := backendtest.PutObject(t, s, "there", data, -1)
	stays := backendtest.PutObject(t, s, "stays", data, -1)
	running, err := s.Create(t.Context(), "running", -1)
	testkit.Must(t, err)
	_, err = running.Write(data)
	testkit.Must(t, err)
	late, err := s.Create(t.Context(), "late", -1)
	testkit.Must(t, err)

	setFull(t, c, true)
	defer setFull(t, c, false)
	for name, w := range map[string]backends.Writer{"running": running, "late": late} {
		if _, err = w.Write(data); err == nil {
			_, err = w.Commit(t.Context())
		}
		if !errors.Is(err, backends.ErrFull) {
			t.Errorf("the %s upload ends with %v", name, err)
		}
		if err := w.Cancel(); err != nil {
			t.Errorf("Cancel of the %s upload: %v", name, err)
		}
	}
	if !bytes.Equal(readAll(t, s, at), data) {
		t.Error("the image has wrong data")
	}
	if err := s.Delete(t.Context(), at); err != nil {
		t.Errorf("Delete: %v", err)
	}
	testkit.Must(t, runOnPool(t.Context(), s, at, func(h *poolHandle, _ imageRef) error { return h.pool.Delete(trashObject) }))
	if err := s.Delete(t.Context(), stays); !errors.Is(err, backends.ErrFull) {
		t.Errorf("Delete without a trash: %v", err)
	}
	if left := strings.TrimSpace(c.RBD(t, "ls", c.Pool)); left != "stays" {
		t.Errorf("the pool has %q", left)
	}
}

func TestUserWithoutRightToWriteFindsStoreReadOnly(t *testing.T) {
	c := testenv.Ceph(t)
	cfg := config(c)
	cfg.User = "only-reads"
	c.NewUser(t, cfg.User, "mon", "profile rbd", "osd", "profile rbd-read-only pool="+c.Pool)
	s, err := Open(cfg)
	testkit.Must(t, err)
	defer s.Close()
	w, err := s.Create(t.Context(), "refused", 1)
	testkit.Must(t, err)
	if _, err := w.Write(nil); !errors.Is(err, backends.ErrNotWritable) {
		t.Errorf("got %v", err)
	}
	testkit.Must(t, w.Cancel())
}

func TestBlockedCallsAreLimitedAndDoNotBlockClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Store{cfg: Config{OpTimeout: time.Minute}, blocked: make(chan struct{}, 1)}
		answer := make(chan int)
		defer close(answer)
		call := func() (int, error) { return <-answer, nil }
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := s.callBlocking(ctx, call, nil); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the first call ends with %v", err)
		}
		if _, err := s.callBlocking(t.Context(), call, nil); !errors.Is(err, backends.ErrUnavailable) {
			t.Errorf("the call over the limit ends with %v", err)
		}
		testkit.Must(t, s.Close())
		if w := (&writer{s: s, ctx: t.Context(), started: true}); w.Cancel() == nil {
			t.Error("Cancel reports a removal")
		}
	})
}
