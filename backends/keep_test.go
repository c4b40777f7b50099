package backends_test

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"testing"

	"glimpse/backends"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
)

// eraser is a driver with a method that KeepData does not know.
type eraser struct{ *mem.Store }

func (eraser) Erase(context.Context) error { return nil }

func TestKeptDataIsOutOfReach(t *testing.T) {
	const id = "3b72d9d5-fb48-4646-b385-dfbe4f6efa56"
	driver := eraser{mem.New("m")}
	s := backends.Observe(backends.Retry(backends.KeepData(driver), backends.Retries{Max: 1}), backends.Observer{})
	if !backends.KeepsData(s) || backends.KeepsData(driver) {
		t.Error("KeepsData is wrong")
	}
	if _, err := s.Create(t.Context(), id, 1); !errors.Is(err, backends.ErrExists) {
		t.Errorf("the name that a Glance uses: %v", err)
	}
	w, err := s.Create(t.Context(), id+"-"+strings.Repeat("a", 32), 1)
	testkit.Must(t, err)
	if n, most := reflect.TypeOf(w).NumMethod(), reflect.TypeFor[backends.Writer]().NumMethod(); n != most {
		t.Errorf("the writer has %d methods, want %d", n, most)
	}
	_, err = w.Write([]byte{1})
	testkit.Must(t, err)
	at, err := w.Commit(t.Context())
	testkit.Must(t, err)
	for call, err := range map[string]error{"Delete": s.Delete(t.Context(), at), "Abort": s.Abort(t.Context(), at)} {
		if !errors.Is(err, backends.ErrKept) || driver.Len() != 1 {
			t.Errorf("%s: %v", call, err)
		}
	}
	if _, ok := backends.As[eraser](s); ok {
		t.Error("a caller reaches the driver")
	}
	if _, ok := backends.As[interface{ Erase(context.Context) error }](s); ok {
		t.Error("a caller reaches an unknown method")
	}
	listed := 0
	if err := backends.List(t.Context(), s, func(string, backends.Locator) error { listed++; return nil }); err != nil || listed != 1 {
		t.Errorf("%d objects listed: %v", listed, err)
	}
}
