package consistency

import (
	"strings"
	"testing"
	"uuid"
)

func TestDatabaseWithoutRecordsAdvisesNoDeletion(t *testing.T) {
	h := newHarness(t)
	h.store.Replace(uuid.New().String(), []byte("x"))
	h.store.Replace(uuid.New().String()+"."+token, []byte("x"))
	expect := func(when, want string) {
		t.Helper()
		if got := h.actions(); strings.Count(got, want) != 2 {
			t.Errorf("%s: %s", when, got)
		}
	}
	expect("the database has never used the store", "keep the object")
	_, _, complete := h.upload("")
	complete()
	expect("the store is in use", "delete the object")
	h.RecordsAreGone = true
	expect("an upload has followed the loss", "keep the object")
}
