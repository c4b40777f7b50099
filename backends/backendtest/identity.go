package backendtest

import (
	"errors"
	"testing"

	"glimpse/backends"
	"glimpse/bench/testkit"
)

func testIdentity(t *testing.T, s backends.Store, o Options) {
	if o.Caps.ReadOnly {
		return
	}
	driver, ok := backends.As[backends.Identifier](s)
	if !ok {
		t.Fatal("the store is no Identifier, so its objects with twins could never be deleted")
	}
	ctx, ids := t.Context(), map[string]bool{}
	for _, size := range []int{1, o.PartSize + 1} {
		at := PutObject(t, s, testkit.ID(t), MakeData(size), int64(size))
		id, containers, err := driver.Identify(ctx, at)
		testkit.Must(t, err)
		again, _, err := driver.Identify(ctx, at)
		if err != nil || again != id || ids[id.ID] || id.ID == "" && len(containers) == 0 {
			t.Errorf("%+v with %d containers, then %+v: %v", id, len(containers), again, err)
		}
		ids[id.ID] = id.ID != ""
		for _, run := range containers {
			for _, step := range []backends.TestStep{backends.WriteTest, backends.FindTest, backends.RemoveTest} {
				testkit.Must(t, run(ctx, step, "test"))
			}
			if err := run(ctx, backends.FindTest, "test"); !errors.Is(err, backends.ErrNotFound) {
				t.Errorf("a removed test object: %v", err)
			}
		}
		testkit.Must(t, s.Delete(ctx, at))
		if _, _, err := driver.Identify(ctx, at); !errors.Is(err, backends.ErrNotFound) {
			t.Errorf("a deleted object: %v", err)
		}
	}
}
