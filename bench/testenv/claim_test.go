package testenv

import (
	"io"
	"testing"
)

// The benchmarks start a Glance outside of a test.
func TestDatabaseOfGlanceIsNotedOutsideOfTests(t *testing.T) {
	const dsn = "mysql://127.0.0.1/glance"
	check(t, RunStandalone(t.Context(), t.TempDir(), io.Discard, func(s *Standalone) error {
		noteGlanceDatabase(s, dsn)
		_, isNoted := glanceDatabases.Load(nameInTest(s, dsn))
		_, isNotedForOthers := glanceDatabases.Load(nameInTest(t, dsn))
		if !isNoted || isNotedForOthers {
			t.Errorf("noted for the run: %t, for others: %t", isNoted, isNotedForOthers)
		}
		return nil
	}))
}
