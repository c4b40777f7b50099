package auditing

import (
	"crypto/md5"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

func hasChecksumOfData(m image.Image) bool {
	return m.Checksum != nil && *m.Checksum == fmt.Sprintf("%x", md5.Sum(data))
}

func TestAuditHashesWithinItsOwnRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, nil)
		m := origintest.AddGlanceImage(t, b.reg, b.main, data, nil)
		b.run(0, 0) // new data counts as audited
		time.Sleep(time.Hour)
		begun := time.Now()
		_, err := b.RunOnce(pause.WithLimiter(t.Context(), slow{}))
		if took := time.Since(begun); err != nil || took != time.Second {
			t.Errorf("the read of one second took %s: %v", took, err)
		}
		if got := b.record(m); !hasChecksumOfData(got) || !got.UpdatedAt.Equal(m.UpdatedAt) || got.Version == m.Version {
			t.Errorf("the record was %+v, and is %+v", m, got)
		}
		if _, ok, err := b.reg.ClaimHashJob(t.Context(), time.Minute); ok || err != nil {
			t.Errorf("the queue has a job: %v", err)
		}
	})
}

func TestDisturbedReadAddsNoHash(t *testing.T) {
	var s disturbed
	b := newBench(t, func(c *settings) { s.Store, c.Stores[0].Backend = c.Stores[0].Backend, &s })
	m := origintest.AddGlanceImage(t, b.reg, b.main, data, nil)
	r, err := b.source.Resolver.ResolveLocation(t.Context(), m, m.Locations[0])
	testkit.Must(t, err)
	d := b.config.Hashing.NewDigestsFor(m, r.Object)
	_, err = d.Write(data)
	testkit.Must(t, err)
	d.Finish()
	testkit.Must(t, b.config.Hashing.SaveDigests(t.Context(), m, m.Locations[0], r.Object, d))
	s.wrong.Store(1)
	if b.run(1, 0); b.record(m).Checksum != nil {
		t.Fatal("wrong data was hashed")
	}
	if b.run(1, 0); !hasChecksumOfData(b.record(m)) {
		t.Error("the image with a manifest has got no hash")
	}
}
