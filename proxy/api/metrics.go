package api

import (
	"time"

	"glimpse/proxy/reports/history"

	"github.com/valyala/fasthttp"
)

// reportAnswer calls OnAnswer and OnFirstByte. The server of a user must raise no alert about the service.
func (r *request) reportAnswer() {
	c, code := &r.server.cfg, r.http.Response.StatusCode()
	if c.OnAnswer != nil {
		c.OnAnswer(r.route, code >= fasthttp.StatusInternalServerError && !r.readsUsersData)
	}
	hasData := r.http.IsGet() && (code == fasthttp.StatusOK || code == fasthttp.StatusPartialContent)
	if c.OnFirstByte == nil || !hasData || r.readsUsersData || transferKinds[r.route] != history.Download {
		return
	}
	waited := time.Since(r.start)
	if c.Direct != nil && r.wasRedirected() {
		waited += c.Direct.Waited(string(r.http.QueryArgs().Peek(ticketParameter)))
	}
	c.OnFirstByte(waited)
}
