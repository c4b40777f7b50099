package node

import (
	"strconv"
	"time"

	"glimpse/cachestore"
	"glimpse/proxy/reports/notifications"
)

// apiObserver implements api.Observer. It turns the events of the Image API into metrics and notifications.
type apiObserver struct {
	metrics *metrics
	cache   *cachestore.Store
	events  *notifications.Queue // nil: no receiver is configured
}

func (o apiObserver) RouteAdded(route string) {
	o.metrics.requests.WithLabelValues(route, "answered")
	o.metrics.requests.WithLabelValues(route, "failed")
}

func (o apiObserver) StatusSent(route string, code int, took time.Duration) {
	o.metrics.http.WithLabelValues(route, strconv.Itoa(code)).Observe(took.Seconds())
}

func (o apiObserver) Answered(route string, hasFailed bool) {
	result := "answered"
	if hasFailed {
		result = "failed"
	}
	o.metrics.requests.WithLabelValues(route, result).Inc()
}

func (o apiObserver) FirstByte(waited time.Duration) { o.metrics.firstByte.Observe(waited.Seconds()) }

func (o apiObserver) BlocksReused(bytes int64) { o.cache.CountSentFromMemory(bytes) }

func (o apiObserver) DownloadEnded(d notifications.Download) {
	if o.events != nil {
		o.events.Add(d)
	}
}

func (o apiObserver) LinkMade(l notifications.Link) {
	if o.events != nil {
		o.events.Add(l)
	}
}
