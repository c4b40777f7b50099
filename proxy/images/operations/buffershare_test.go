package operations

import (
	"strings"
	"testing"

	"glimpse/backends/mem"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin"
)

// sharingCache notes the store that an upload names.
type sharingCache struct {
	Cache
	store *string
}

func (c sharingCache) NewWriter(token string, memoryOnly bool) chunk.Writer {
	return sharingWriter{c.Cache.NewWriter(token, memoryOnly), c.store}
}

type sharingWriter struct {
	chunk.Writer
	store *string
}

func (w sharingWriter) SetStore(id string)     { *w.store = id }
func (sharingWriter) SetPurpose(chunk.Purpose) {}

func TestUploadHasShareOnlyBesideAnotherWritableStore(t *testing.T) {
	for readOnly, want := range map[bool]string{false: "main", true: ""} {
		var got string
		b := newBench(t, func(c *settings) {
			c.Cache = sharingCache{c.Cache, &got}
			c.Stores = append(c.Stores, origin.Store{ID: "other", Type: "mem", Backend: mem.New("other"), ReadOnly: readOnly})
		})
		if _, err := b.upload(b.queued(nil), strings.NewReader("data"), 4); err != nil || got != want {
			t.Errorf("the other store is read-only: %t; the share is %q: %v", readOnly, got, err)
		}
	}
}
