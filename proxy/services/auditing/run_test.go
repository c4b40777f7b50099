package auditing

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

// startLongAudit begins an audit of 1,000 seconds. The channel gets the duration of the run.
func startLongAudit(t *testing.T, hasManifest bool) (*bench, image.Image, <-chan time.Duration) {
	b := newBench(t, func(c *settings) { c.Stores[0].Backend, c.Period = trickling{c.Stores[0].Backend}, 100*time.Hour })
	m := b.add(backendtest.MakeData(300_000))
	b.run(0, 0) // new data counts as audited
	testkit.Must(t, b.reg.RequestAudits(t.Context(), m.ID, 0))
	if hasManifest {
		b.run(1, 0)
		testkit.Must(t, b.reg.RequestAudits(t.Context(), m.ID, 0))
	}
	took, begun := make(chan time.Duration, 1), time.Now()
	go func() {
		if _, err := b.RunOnce(pause.WithLimiter(t.Context(), slow{})); err != nil {
			t.Error(err)
		}
		took <- time.Since(begun)
	}()
	time.Sleep(100*time.Second + time.Millisecond)
	return b, m, took
}

// trickling is a store that returns 300 bytes at a time.
type trickling struct{ backends.Store }

func (s trickling) Open(ctx context.Context, at backends.Locator, v string, off, n int64) (io.ReadCloser, error) {
	r, err := s.Store.Open(ctx, at, v, off, n)
	return trickle{r}, err
}

type trickle struct{ io.ReadCloser }

func (r trickle) Read(b []byte) (int, error) { return r.ReadCloser.Read(b[:min(len(b), 300)]) }

func TestReportInterruptsAudit(t *testing.T) {
	for _, hasManifest := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b, _, took := startLongAudit(t, hasManifest)
			correct := b.Count(Correct)
			large, lost := b.add(backendtest.MakeData(15_000)), b.add(data)
			testkit.Must(t, b.main.Delete(t.Context(), backends.NewLocator(lost.Locations[0].URL.Reveal())))
			for _, m := range []image.Image{large, lost} {
				b.ReportMissing(m.ID, m.Locations[0].ID)
				time.Sleep(2 * time.Second)
			}
			if b.Damaged() != 1 {
				t.Error("the alert waits for other audits")
			}
			if d := <-took; d.Round(10*time.Second) != 1050*time.Second || b.Count(Correct) != correct+2 {
				t.Errorf("reads of 1,050 seconds took %s\n%s", d, b.log.String())
			}
		})
	}
}

func TestDeletionEndsAudit(t *testing.T) {
	for _, staysReadable := range []bool{false, true} { // as an open file does
		synctest.Test(t, func(t *testing.T) {
			b, m, took := startLongAudit(t, false)
			_, err := b.reg.Update(t.Context(), m.ID, func(m *image.Image) error { return m.SetStatus(image.Deleted) })
			testkit.Must(t, err)
			if !staysReadable {
				b.operations.Deleter.DeleteRemoved(t.Context(), m, m.Locations)
			}
			if d := <-took; d > 100*time.Second+deletionInterval || b.log.Len() > 0 {
				t.Errorf("the run took %s\n%s", d, b.log.String())
			}
		})
	}
}

func TestFailingAuditsWaitLongerAndBlockNoOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &origintest.FlakyStore{StatErr: backends.ErrUnavailable}
		b := newBench(t, func(c *settings) { c.Stores[0].Backend, c.Period = f, time.Hour })
		f.Store = b.main
		var last image.Image
		for range maxStoreFailures + 1 {
			last = b.add(data)
		}
		// The last location gets its first try beside the second one of the others.
		for _, tries := range []int{0, maxStoreFailures, maxStoreFailures + 1, 1, maxStoreFailures, 1, 0} {
			b.run(0, tries)
			time.Sleep(retryTime)
		}
		f.StatErr = nil
		b.ReportMissing(last.ID, last.Locations[0].ID) // ends the wait
		b.run(1, 0)
	})
}
