package api

import (
	"time"

	"glimpse/proxy/reports/notifications"
)

// channelObserver sends events to those of its channels that are not nil.
type channelObserver struct {
	noObserver
	codes     chan int
	waits     chan time.Duration
	downloads chan notifications.Download
	links     chan notifications.Link
}

func (o channelObserver) StatusSent(_ string, code int, _ time.Duration) { sendEvent(o.codes, code) }

func (o channelObserver) FirstByte(waited time.Duration) { sendEvent(o.waits, waited) }

func (o channelObserver) DownloadEnded(d notifications.Download) { sendEvent(o.downloads, d) }
func (o channelObserver) LinkMade(l notifications.Link)          { sendEvent(o.links, l) }

func sendEvent[T any](to chan T, event T) {
	if to != nil {
		to <- event
	}
}
