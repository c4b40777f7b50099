package imageapi

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"strings"

	"glimpse/backends/httpread"
	"glimpse/registry/base/usertext"
)

// Code is the kind of an error and the exit code of the process.
type Code int

// These codes are documented in docs/compute-hosts.md. Scripts rely on them.
const (
	Failed         Code = 1 // local error, such as a full disk
	Usage          Code = 2 // wrong command, login or name
	NotFound       Code = 3 // the image does not exist or has no data
	NotAllowed     Code = 4 // authentication failed or permission denied
	WrongData      Code = 5 // the data is not that of the image
	Unreachable    Code = 6 // no response, or none in time
	Different      Code = 7 // the compared images differ
	GuestWouldStop Code = 8 // a guest of this host needs the nodes, or can't read its disk
	Interrupted    Code = 130
)

// Error is an error with a code.
type Error struct {
	Code   Code
	Msg    string
	Err    error // cause, or nil
	Status int   // HTTP status of the response, or 0

	isFromProxy bool
}

func (e *Error) Error() string {
	if e.Err == nil {
		return e.Msg
	}
	return e.Msg + ": " + e.Err.Error()
}

func (e *Error) Unwrap() error { return e.Err }

// Errorf returns an error without a cause.
func Errorf(c Code, format string, args ...any) error {
	return &Error{Code: c, Msg: fmt.Sprintf(format, args...)}
}

// Wrap adds a code and a message to an error, unless it already has a code.
func Wrap(c Code, err error, msg string) error {
	if CodeOf(err) != 0 {
		return err
	}
	return &Error{Code: c, Msg: msg, Err: err}
}

// CodeOf returns the code of an error, or 0 if it has none.
func CodeOf(err error) Code {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return 0
}

// StatusOf returns the HTTP status of the response that caused an error, or 0.
func StatusOf(err error) int {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Status
	}
	return 0
}

// IsConflict reports whether the state of the image, or a former use of its id, forbids a request.
func IsConflict(err error) bool { return StatusOf(err) == http.StatusConflict }

// unreachableError reports a request without a response. It omits the URL: the cause usually names the host.
func unreachableError(host string, err error) error {
	if _, ok := errors.AsType[httpread.ProxyError](err); ok {
		return Wrap(Unreachable, err, host+" was not reached")
	}
	return Wrap(Unreachable, mentionAllProxy(err), host+" does not answer")
}

// mentionAllProxy explains why the command openstack may work where a direct connection has failed. It omits the value
// of the variable, which can contain a password.
func mentionAllProxy(err error) error {
	failed, ok := errors.AsType[*net.OpError](err)
	if !ok || failed.Op != "dial" { // a connection to a proxy has another name
		return err
	}
	for _, name := range []string{"all_proxy", "ALL_PROXY"} {
		if os.Getenv(name) != "" {
			return fmt.Errorf("%w; glimpse ignores %s: set https_proxy and http_proxy to use this proxy", err, name)
		}
	}
	return err
}

// responseError converts an unexpected response to an error and closes its body.
func responseError(r *http.Response) error {
	defer r.Body.Close()
	b, _ := io.ReadAll(io.LimitReader(r.Body, 8<<10)) // after a read error, the message is only less detailed
	msg := fmt.Sprintf("%s answers %s", r.Request.URL.Host, r.Status)
	if text := strings.TrimSpace(strings.TrimPrefix(plainText(b), r.Status)); text != "" {
		msg += ": " + text
	}
	if byProxy := httpread.CheckProxyAnswer(r.StatusCode, r.Header); byProxy != nil {
		msg = unreachableError(r.Request.URL.Host, byProxy).Error()
	}
	if refusesExtension(r) {
		msg = fmt.Sprintf("%s answers %s; %s", r.Request.URL.Host, r.Status, describeExtension(r.Request.URL))
	} else if isRedirect(r.StatusCode) {
		msg += "; redirects are not supported: set the endpoint to the target of the redirect"
	}
	return &Error{Code: codeOfStatus(r.StatusCode), Msg: msg, Status: r.StatusCode, isFromProxy: isFromProxy(r)}
}

func isRedirect(status int) bool { return status >= 300 && status < 400 }

func codeOfStatus(status int) Code {
	switch {
	case isRedirect(status):
		return Usage
	case status == http.StatusUnauthorized || status == http.StatusForbidden:
		return NotAllowed
	case status == http.StatusNotFound || status == http.StatusGone || status == http.StatusNoContent || status < 400:
		return NotFound
	case status >= 500 || status == http.StatusRequestTimeout || status == http.StatusTooManyRequests:
		return Unreachable
	case status == http.StatusRequestedRangeNotSatisfiable: // the requested range is within the image, so the server has other data
		return WrongData
	}
	return Failed
}

var markup = regexp.MustCompile(`<head>(?s:.*?)</head>|<h1>(?s:.*?)</h1>|<[^>]*>`)

// plainText returns the text of a response on one line, without markup.
func plainText(b []byte) string {
	s := strings.ToValidUTF8(markup.ReplaceAllString(string(b), " "), "?")
	s = strings.Join(strings.FieldsFunc(s, func(r rune) bool { return r <= ' ' || r == 0x7f }), " ")
	if len(s) > 300 {
		s = usertext.Cut(s, 300) + "..."
	}
	return s
}
