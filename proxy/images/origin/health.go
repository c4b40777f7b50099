package origin

import (
	"log/slog"
	"time"

	"glimpse/backends"
	"glimpse/registry"
	"glimpse/registry/image"

	"github.com/hashicorp/golang-lru/v2"
)

// Health knows which stores, servers and objects fail for this node. Reads report their failures, and probes confirm
// and end each fault.
type Health struct {
	stores      *Stores
	images      Images
	locations   registry.Locations // may be nil
	nodeID      string
	isClustered bool
	isNear      func(*Store) bool
	isRunning   func(node string) bool // may be nil
	log         *slog.Logger
	tasks       *tasks

	accesses *lru.Cache[accessKey, *access]
	failures *lru.Cache[int64, time.Time] // when locations that have failed are read first again
}

// failedFor is the time for which a location that has failed is tried after the others. Without it, every chunk of an image
// would begin with a request to the location that fails.
const failedFor = 10 * time.Second

// tryLater puts a location behind the others of its image for a while.
func (h *Health) tryLater(m image.Image, r Resolved, err error) {
	isNew := !h.hasJustFailed(r.LocationID)
	h.failures.Add(r.LocationID, time.Now().Add(failedFor))
	if isNew && len(m.Locations) > 1 {
		h.log.Warn("a location of an image failed: the other locations are read first for some time",
			"image", m.ID, "location", r.LocationID, "store", r.Store.ID, "error", err)
	}
}

func (h *Health) hasJustFailed(locationID int64) bool {
	until, _ := h.failures.Get(locationID)
	return time.Now().Before(until)
}

// isSilent reports whether a location would make a read wait, because its store answers neither this node nor another one. st may be nil.
func (h *Health) isSilent(st *Store, at backends.Locator) bool {
	if st == nil {
		return false
	}
	f := h.faultOf(st, at)
	return f.cause == Silent && !h.isDetoured(f)
}
