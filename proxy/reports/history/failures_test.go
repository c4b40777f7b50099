package history

import (
	"testing"
	"testing/synctest"
	"time"

	"glimpse/registry/base/meter"
)

func TestOnlyRepeatedWaitsForDatabaseAreTimeoutsOfRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New(Config{})
		read := func(n int, image string, cause meter.Cause, outcome string) {
			for range n {
				e := l.Begin(Transfer{Kind: Record, Image: image})
				wait := e.Meter().Begin(cause)
				time.Sleep(5 * time.Second)
				wait.End()
				e.End(Result{Outcome: outcome})
			}
		}
		expect := func(want bool, when string) {
			t.Helper()
			if l.RecordsTimeOut() != want || l.Failing() {
				t.Errorf("%s: RecordsTimeOut is %t, Failing is %t", when, l.RecordsTimeOut(), l.Failing())
			}
		}
		read(minFailures, "", meter.Database, Failed)
		read(minFailures, "a", meter.Keystone, Failed)
		read(minFailures, "a", meter.Database, Complete)
		read(minFailures-1, "a", meter.Database, Failed)
		expect(false, "after lists, other causes and single timeouts")
		read(1, "a", meter.Database, Failed)
		expect(true, "after repeated timeouts")
		time.Sleep(time.Minute)
		expect(false, "after a calm time")
		read(1, "a", meter.Database, Failed)
		expect(true, "after a further timeout")
		l.Explain()
		expect(false, "after the end of an outage")
	})
}
