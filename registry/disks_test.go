package registry_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
)

// oneHolder is a database in which the user "nova user" holds the image.
type oneHolder struct {
	registry.Disks
	ended   bool
	queries int
	err     error
}

func (h *oneHolder) IsHolder(_ context.Context, imageID, user string) (bool, error) {
	h.queries++
	return imageID == id && user == "nova user" && !h.ended, h.err
}

func (h *oneHolder) EndHold(context.Context, string, string) error {
	h.ended = h.err == nil
	return h.err
}

func TestHolderIsRememberedUntilHoldEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := &oneHolder{}
		config := registry.RecordCacheConfig{MaxStaleness: time.Second, OutageGrace: time.Minute}
		disks := registry.NewCachedDisks(db, config)
		defer disks.Close()
		expect := func(when, user string, want bool) {
			t.Helper()
			if got, err := disks.IsHolder(t.Context(), id, user); got != want || err != nil {
				t.Errorf("%s, %s: %v, %v", when, user, got, err)
			}
		}
		expect("at first", "nova user", true)
		expect("again", "nova user", true)
		if db.queries != 1 {
			t.Errorf("%d queries", db.queries)
		}
		expect("at first", "nova", false)

		db.err = errUnavailable
		time.Sleep(10 * time.Second)
		_ = disks.EndHold(t.Context(), id, "host")
		expect("during an outage", "nova user", true)
		if _, err := disks.IsHolder(t.Context(), id, "nova"); err == nil {
			t.Error("an outage looks like an answer")
		}

		db.err = nil
		expect("after the outage", "nova user", true)
		testkit.Must(t, disks.EndHold(t.Context(), id, "host"))
		expect("after the end", "nova user", false)
	})
}
