package registry_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/sqltest"
)

// An outage has one log line at its start and one at its end, even if the database answers
// from time to time.
func TestOutageIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		d := newDB(t, image.Active)
		l := newCache(t, d, registry.RecordCacheConfig{MaxStaleness: time.Second, OutageGrace: time.Hour, Log: slog.New(slog.NewTextHandler(&log, nil))})
		count := func(what string, begins, ends int) {
			t.Helper()
			out := log.String()
			if strings.Count(out, "may be out of date") != begins || strings.Count(out, "up to date again") != ends || strings.Count(out, "\n") != begins+ends {
				t.Errorf("%s:\n%s", what, out)
			}
		}
		reads := func(n int) {
			for range n {
				time.Sleep(2 * time.Second)
				getImage(t, l)
			}
		}
		reads(3)
		count("before", 0, 0)
		d.setBehaviour(errUnavailable, nil)
		reads(5)
		count("during", 1, 0)
		d.setBehaviour(nil, nil)
		reads(1)
		d.setBehaviour(errUnavailable, nil)
		reads(5)
		count("after one good read", 1, 0)
		d.setBehaviour(nil, nil)
		reads(1)
		synctest.Sleep(10 * time.Second) // no further request is needed
		count("after", 1, 1)
		if !strings.Contains(log.String(), "outdated_answers=10 duration=20s") {
			t.Error(log.String())
		}
		d.setBehaviour(errUnavailable, nil)
		reads(1)
		count("the next outage", 2, 1)
	})
}

// The data of a deleted image must not be logged as a failed upload.
func TestReaperLogsRemovedUploads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		s := sqltest.New(t, time.Minute)
		r := newReaper(s, &recordingDeleter{})
		r.Log = slog.New(slog.NewTextHandler(&log, nil))

		up := beginUpload(t, s, "deleted", "main")
		raw := "raw"
		if _, err := s.Update(t.Context(), "deleted", func(m *image.Image) error { m.DiskFormat, m.ContainerFormat = &raw, &raw; return nil }); err != nil {
			t.Fatal(err)
		}
		if _, err := s.CompleteUpload(t.Context(), up.Token, registry.Activation{Size: 1}); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Update(t.Context(), "deleted", func(m *image.Image) error { return m.SetStatus(image.Deleted) }); err != nil {
			t.Fatal(err)
		}
		if rep, err := r.RunOnce(t.Context()); err != nil || rep.Done != 1 || log.Len() > 0 {
			t.Errorf("%+v %v; the request to delete it is logged already: %s", rep, err, &log)
		}

		beginUpload(t, s, "unfinished", "main")
		time.Sleep(3 * time.Minute)
		if _, err := r.RunOnce(t.Context()); err != nil || strings.Count(log.String(), "\n") != 1 || !strings.Contains(log.String(), "removed an unfinished upload") {
			t.Errorf("%v: %s", err, &log)
		}
	})
}

// An import has no limit for its wait, but each step of its upload has one.
func TestSilenceUntilDeadlineIsAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, isCancelled := range []bool{false, true} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			if isCancelled {
				cancel()
			}
			err := registry.OutlastOutage(ctx, func() error { <-ctx.Done(); return ctx.Err() })
			cancel()
			if _, isOutage := errors.AsType[*registry.DatabaseOutage](err); isOutage == isCancelled {
				t.Errorf("cancelled %v: %#v", isCancelled, err)
			}
		}
	})
}
