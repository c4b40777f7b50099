package origin

import (
	"context"
	"time"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
)

const (
	// throttleTime exceeds the time between two reports of backends.OnSlowDown.
	throttleTime = 1500 * time.Millisecond
	// folderStreams is below the calls that one file may have in a folder, so its guests need not wait.
	folderStreams = 24
)

// SpareStreams returns the number of requests up to which this node may read the store of an object ahead of clients.
// The number leaves a quarter of max_streams to reads that clients wait for. It is 0 for web servers and servers of
// users, which belong to others, and for a store that is narrow or under suspicion.
func (rd *Reader) SpareStreams(ctx context.Context, o chunk.Object) (streams int, isThrottled bool) {
	_, r, err := rd.resolver.find(ctx, o)
	if err != nil || r.Store.Traits.Anonymous || r.isUsers || !rd.isNear(r.Store) {
		return 0, false
	}
	a := rd.health.accessOf(r.Store, r.Locator)
	isThrottled = time.Since(time.UnixMilli(a.throttled.Load())).Abs() < throttleTime ||
		backends.FallbackOf(r.Store.Backend).IsNarrow()
	if f := a.current(r.Locator); isThrottled || f.cause != "" && !rd.health.isDetoured(f) {
		return 0, isThrottled
	}
	if streams = chunk.MaxWidth; r.Store.Traits.Folder {
		streams = folderStreams
	}
	if most := int(r.Store.Limits.Streams); most > 0 {
		streams = min(streams, most*3/4)
	}
	return streams, false
}
