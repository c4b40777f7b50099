package api

import (
	"time"

	"glimpse/proxy/reports/history"
	"glimpse/proxy/reports/notifications"

	"github.com/valyala/fasthttp"
)

// Observer receives the events of a Server, for metrics and notifications. Requests call its methods in parallel, and
// wait for them.
type Observer interface {
	// RouteAdded comes from New, for each route.
	RouteAdded(route string)
	// StatusSent reports each response, also that to a connection without a request.
	StatusSent(route string, code int, took time.Duration)
	// Answered reports each request. hasFailed is true only for a fault of the service.
	Answered(route string, hasFailed bool)
	// FirstByte reports the wait of a download, including the wait for its redirect.
	FirstByte(waited time.Duration)
	// BlocksReused reports the size of the blocks of disks that are sent without a read of the cache.
	BlocksReused(bytes int64)
	// DownloadEnded follows each response with image data.
	DownloadEnded(notifications.Download)
	// LinkMade reports each link that the server makes.
	LinkMade(notifications.Link)
}

type noObserver struct{}

func (noObserver) RouteAdded(string)                     {}
func (noObserver) StatusSent(string, int, time.Duration) {}
func (noObserver) Answered(string, bool)                 {}
func (noObserver) FirstByte(time.Duration)               {}
func (noObserver) BlocksReused(int64)                    {}
func (noObserver) DownloadEnded(notifications.Download)  {}
func (noObserver) LinkMade(notifications.Link)           {}

// reportAnswer tells the observer about the response. The server of a user must raise no alert about the service.
func (r *request) reportAnswer() {
	c, code := &r.server.cfg, r.http.Response.StatusCode()
	c.Observer.StatusSent(r.route, code, time.Since(r.start))
	c.Observer.Answered(r.route, code >= fasthttp.StatusInternalServerError && !r.readsUsersData)
	hasData := r.http.IsGet() && (code == fasthttp.StatusOK || code == fasthttp.StatusPartialContent)
	if !hasData || r.readsUsersData || transferKinds[r.route] != history.Download {
		return
	}
	waited := time.Since(r.start)
	if c.Direct != nil && r.wasRedirected() {
		waited += c.Direct.Waited(string(r.http.QueryArgs().Peek(ticketParameter)))
	}
	c.Observer.FirstByte(waited)
}
