package httpread

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
)

// ProxyError is the status with which a proxy has answered instead of the server. The text names neither the proxy nor the server.
type ProxyError int

func (e ProxyError) Error() string {
	status := strings.TrimSpace(fmt.Sprintf("%d %s", int(e), http.StatusText(int(e))))
	switch {
	case e == http.StatusProxyAuthRequired:
		return "the proxy wants a login, or rejects the user and the password in its URL (" + status + ")"
	case e >= http.StatusInternalServerError:
		return "the proxy can't reach the server (" + status + ")"
	}
	return "the proxy refuses the request (" + status + ")"
}

// CheckTunnel is for http.Transport.OnProxyConnectResponse. The transport's own error has only the text that the proxy has sent.
func CheckTunnel(_ context.Context, _ *url.URL, _ *http.Request, resp *http.Response) error {
	if resp.StatusCode != http.StatusOK {
		return ProxyError(resp.StatusCode)
	}
	return nil
}

// CheckProxyAnswer returns a ProxyError if a response shows that a proxy has made it. Without a tunnel, most proxies answer
// like a server.
func CheckProxyAnswer(status int, h http.Header) error {
	if status == http.StatusProxyAuthRequired || status >= http.StatusBadRequest && h.Get("X-Squid-Error") != "" {
		return ProxyError(status)
	}
	return nil
}
