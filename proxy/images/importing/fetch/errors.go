package fetch

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"

	"glimpse/backends/httpread"
	"glimpse/registry/image"
)

func refuse(reason string) error {
	return image.Errorf(image.Invalid, "The URI does not pass filtering: %s.", reason)
}

// describeHost names the host of a URL, unless it is the proxy: some proxies redirect to their own login page.
func (r Rules) describeHost(u *url.URL) string {
	//mutate:false TestErrorsNameProxyAsCauseButNotItsAddress
	if r.Proxy.HasHost(u.Hostname()) {
		return "this host"
	}
	return fmt.Sprintf("the host %.253q", u.Hostname())
}

// refuseAddress has the same text for unknown and for refused hosts. Otherwise users could find out internal names.
func (r Rules) refuseAddress(u *url.URL) error {
	reason := r.describeHost(u) + " has no address that may be used here"
	if r.Proxy != "" {
		reason += ". If only the proxy can resolve the name, the operator must add it to import.allowed_hosts"
	}
	return refuse(reason)
}

// translateError converts an error of the HTTP client to an image.Error without the URL.
func (c *Client) translateError(ctx context.Context, err error) error {
	cause := context.Cause(ctx)
	var (
		known      *image.Error
		request    *url.Error
		answer     httpread.ProxyError
		connection *net.OpError
	)
	switch {
	case errors.Is(cause, httpread.ErrStalled):
		return image.Wrap(image.Unavailable, cause, "The server has stopped sending. Try again later.")
	case cause != nil:
		return cause
	case errors.Is(err, httpread.ErrRedirect):
		if errors.As(err, &known) {
			return image.Errorf(image.Invalid, "The server redirects to another URI. %s", known.Msg)
		}
		return image.Errorf(image.Invalid, "The download failed: %w.", httpread.RemoveURL(err))
	case errors.Is(err, httpread.ErrForbidden) && c.rules != nil && errors.As(err, &request):
		if u, err := url.Parse(request.URL); err == nil { // the URL is that of the last redirect
			return c.rules.refuseAddress(u)
		}
	case CertificateError(err) != nil:
		return CertificateError(err)
	case errors.As(err, &answer):
		return proxyError(answer)
	case errors.As(err, &connection) && connection.Op == "proxyconnect":
		return image.Wrap(image.Unavailable, httpread.SanitizeError(err, "HTTP"), "The proxy can't be reached.")
	case connection != nil && connection.Op == "socks connect":
		return image.Wrap(image.Unavailable, connection, "The proxy refuses the login or the request, or can't reach the server.")
	}
	return image.Wrap(image.Unavailable, httpread.SanitizeError(err, "HTTP"), "The server can't be reached, or its answer is not valid.")
}

// CertificateError returns the error for users if a request has failed because of a certificate, and else nil.
// The message is fixed, because the names in a certificate would tell users about internal servers.
func CertificateError(err error) error {
	const text = "The certificate of the server or of a proxy was refused: it is not trusted, expired or invalid."
	if cause, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return image.Wrap(image.Unavailable, cause, text)
	}
	if err != nil && strings.Contains(err.Error(), "tls: failed to parse certificate") { // this error has no type
		return image.Errorf(image.Unavailable, text)
	}
	return nil
}

func proxyError(answer httpread.ProxyError) error {
	return image.Errorf(kindOfStatus(int(answer)), "The server was not reached: %w", answer)
}

// statusError returns the error for a response without data.
func (c *Client) statusError(resp *http.Response) error {
	code, sender := resp.StatusCode, "The server"
	if c.seesProxy(resp.Request.URL) {
		if httpread.CheckProxyAnswer(code, resp.Header) != nil {
			return proxyError(httpread.ProxyError(code))
		}
		if code == http.StatusForbidden || code >= http.StatusInternalServerError {
			sender = "The server or the proxy"
		}
	}
	return image.Errorf(kindOfStatus(code), "%s answered %d %s.", sender, code, http.StatusText(code))
}

// seesProxy reports whether a proxy can answer a request by itself. In a tunnel for https, only the server answers.
func (c *Client) seesProxy(u *url.URL) bool { return u.Scheme == "http" && c.proxy.For(u) != nil }

func kindOfStatus(status int) image.Kind {
	if isTemporary(status) {
		return image.Unavailable
	}
	return image.Invalid
}

func isTemporary(status int) bool {
	return status >= 500 || status == http.StatusTooManyRequests || status == http.StatusRequestTimeout
}
