package datadir

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
)

func TestEpochGrowsWithoutItsFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		file := filepath.Join(dir, "node-epoch")
		var last uint32
		next := func() {
			t.Helper()
			e, err := IncrementEpoch(dir)
			if err != nil || e <= last {
				t.Fatalf("%d after %d: %v", e, last, err)
			}
			last = e
		}
		next()
		old, err := os.ReadFile(file)
		testkit.Must(t, err)
		next()
		next()
		time.Sleep(time.Minute)
		if err := os.Remove(file); err != nil { // only node-id was restored
			t.Fatal(err)
		}
		next()
		time.Sleep(time.Minute)
		if err := os.WriteFile(file, old, 0o600); err != nil { // the whole folder was restored
			t.Fatal(err)
		}
		next()
	})
}
