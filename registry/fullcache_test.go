package registry_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
)

// largeRecords has an image for each id. A RecordCache has space for about 250 of them.
type largeRecords struct {
	registry.Images
	text string
	gets atomic.Int32
}

func (d *largeRecords) Get(_ context.Context, id string) (image.Image, error) {
	d.gets.Add(1)
	return image.Image{ID: id, Status: image.Active, Properties: map[string]string{"text": d.text}}, nil
}

func TestNewRecordsAreCachedAfterManyPopularOnes(t *testing.T) {
	d := &largeRecords{text: strings.Repeat("x", 256<<10)}
	l := newCache(t, d, registry.RecordCacheConfig{MaxStaleness: time.Hour})
	read := func(name string, images, times int) {
		for i := range images * times {
			_, err := l.Get(t.Context(), fmt.Sprint(name, i/times))
			testkit.Must(t, err)
		}
	}
	read("old", 400, 20)
	d.gets.Store(0)
	read("new", 100, 2)
	read("new", 100, 1)
	if n := d.gets.Load(); n != 100 {
		t.Errorf("%d reads of the database for 100 new images", n)
	}
}
