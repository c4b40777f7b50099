package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"glimpse/backends"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// accounts is a store with accounts for users, which records its calls.
type accounts struct {
	*mem.Store
	tokens []string
	lists  []string
	err    error
}

func (a *accounts) CreateAsUser(ctx context.Context, token secret.Text, key string, size int64) (backends.Writer, error) {
	a.tokens = append(a.tokens, token.Reveal())
	return a.Store.Create(ctx, key, size)
}

func (a *accounts) SetReaders(_ context.Context, _ backends.Locator, everybody bool, projects []string) error {
	a.lists = append(a.lists, fmt.Sprint(everybody, projects))
	return a.err
}

// An upload goes to the account of its user, with the access rights of the image.
func TestUploadUsesAccountOfUser(t *testing.T) {
	a := &accounts{Store: mem.New("m")}
	b := newBench(t, func(c *settings) {
		c.Stores[0].Backend = backends.Observe(backends.Limit(backends.Retry(backends.WithBreaker(a, backends.BreakerConfig{}), backends.Retries{Max: 1}), backends.Limits{Streams: 1}), backends.Observer{})
	})
	up := func(token secret.Text, v image.Visibility) image.Image {
		t.Helper()
		m := b.queued(func(m *image.Image) { m.Visibility = v })
		if v == image.Shared {
			if _, err := b.reg.AddMember(t.Context(), m.ID, "p2", -1); err != nil {
				t.Fatal(err)
			}
		}
		m, err := b.Uploader.Upload(t.Context(), Upload{
			Image: m, Body: strings.NewReader("x"), Announced: 1, Token: token,
		})
		testkit.Must(t, err)
		return m
	}
	up("one", image.Private)
	up("two", image.Shared)
	up("three", image.Public)
	m := up("four", image.Community)
	if want := []string{"one", "two", "three", "four"}; !slices.Equal(a.tokens, want) {
		t.Errorf("the tokens are %v", a.tokens)
	}
	if want := []string{"false []", "false [p2]", "true []", "true []"}; !slices.Equal(a.lists, want) {
		t.Errorf("the access rights are %v", a.lists)
	}
	a.err = errors.New("refused")
	m.Visibility = image.Private
	b.Locations.Share(t.Context(), m) // the error is only logged
	if len(a.lists) != 5 {
		t.Error("the store was not called")
	}
	up("", image.Private)
	if len(a.tokens) != 4 {
		t.Error("an upload without a token used CreateAsUser")
	}
}
