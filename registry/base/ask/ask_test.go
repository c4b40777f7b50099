package ask

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

var errSilent = errors.New("silent")

func TestQuestionsKeepTheirBytes(t *testing.T) {
	for want, question := range map[string]any{
		`{"A":1}`: struct{ A int }{1}, `"AQ=="`: []byte{1}, "null": nil,
		`{ "a": "<" }`: json.RawMessage(`{ "a": "<" }`), "": json.RawMessage(nil),
	} {
		got, err := Node[int](t.Context(), func(_ context.Context, node string, text []byte) ([]byte, error) {
			if node != "n" || string(text) != want {
				t.Errorf("node %s got %q, want %q", node, text, want)
			}
			return []byte("7"), nil
		}, "n", question)
		if got != 7 || err != nil {
			t.Errorf("%q: %d, %v", want, got, err)
		}
	}
}

func TestErrorComesWithoutAnswer(t *testing.T) {
	type answer struct{ A, B int }
	for name, c := range map[string]struct {
		question any
		answer   string
		err      error
	}{
		"invalid question": {question: func() {}, answer: `{"A": 1}`},
		"silent node":      {answer: `{"A": 1}`, err: errSilent},
		"empty answer":     {},
		"half an answer":   {answer: `{"A": 1, "B": "x"}`},
	} {
		send := func(context.Context, int, []byte) ([]byte, error) { return []byte(c.answer), c.err }
		got, err := Node[answer](t.Context(), send, 0, c.question)
		if got != (answer{}) || err == nil || c.err != nil && !errors.Is(err, c.err) {
			t.Errorf("%s: %v, %v", name, got, err)
		}
	}
}

func TestAllKeepsOrderAndLimit(t *testing.T) {
	for limit, want := range map[int]time.Duration{AtOnce: 3 * time.Second, 2: 4 * time.Second, 1: 8 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			began, nodes := time.Now(), []time.Duration{3, 2, 2, 1}
			answers, errs := All(nodes, limit, func(n time.Duration) (time.Duration, error) {
				time.Sleep(n * time.Second)
				if n == 3 {
					return n, errSilent
				}
				return n, nil
			})
			took := time.Since(began)
			if !slices.Equal(answers, nodes) || !slices.Equal(errs, []error{errSilent, nil, nil, nil}) || took != want {
				t.Errorf("limit %d: %v, %v after %s", limit, answers, errs, took)
			}
		})
	}
}
