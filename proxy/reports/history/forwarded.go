package history

import (
	"net/http"
	"slices"
	"time"

	"glimpse/registry/base/meter"
)

// An image is forwarded again and again after minForwards downloads within forwardTime.
const minForwards, forwardTime, maxForwards = 3, time.Hour, 1_000

// forwards are the last downloads that have bypassed the cache for lack of space, the oldest first.
type forwards []forward

type forward struct {
	image string
	end   time.Time
}

func (all *forwards) add(t Transfer) {
	switch {
	case t.Forwarded == NoSpace && t.Bytes > 0:
		*all = append((*all)[max(0, len(*all)-maxForwards+1):], forward{t.Image, t.End()})
	case t.Outcome != Complete || t.Status != http.StatusOK:
	case t.Kind == Fetch && t.Forwarded == "", t.Kind == Download && t.From[meter.FromStore] < t.Bytes:
		*all = slices.DeleteFunc(*all, func(f forward) bool { return f.image == t.Image }) // a node has found space
	}
}

// OftenForwarded returns the sorted ids of the images that this node keeps forwarding for lack of space.
func (l *Log) OftenForwarded() (images []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.forwards = slices.DeleteFunc(l.forwards, func(f forward) bool { return time.Since(f.end) > forwardTime })
	counts := map[string]int{}
	for _, f := range l.forwards {
		if counts[f.image]++; counts[f.image] == minForwards {
			images = append(images, f.image)
		}
	}
	slices.Sort(images)
	return images
}
