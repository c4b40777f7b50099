//go:build servers

package faulttest

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"sync/atomic"
	"testing"
)

// RequestFilter stands in front of a real HTTP server, and gives some requests a faulty answer.
type RequestFilter struct {
	Address string
	rule    atomic.Pointer[filterRule]
	Hits    atomic.Int64
}

type filterRule struct {
	matches func(*http.Request) bool
	answer  FaultyAnswer
	ended   chan struct{}
}

// FaultyAnswer is a status with an error code of S3. Other clients ignore this code.
type FaultyAnswer struct {
	status int // 0: the request waits until the fault ends
	Code   string
}

// The answers for RequestFilter.Set.
var (
	NoAnswer        = FaultyAnswer{}
	AccessDenied    = FaultyAnswer{403, "AccessDenied"}
	NoSuchKey       = FaultyAnswer{404, "NoSuchKey"}
	TooManyRequests = FaultyAnswer{429, "TooManyRequests"}
	RateLimited     = FaultyAnswer{498, "RateLimited"}
	InternalError   = FaultyAnswer{500, "InternalError"}
	NotAvailable    = FaultyAnswer{503, "ServiceUnavailable"}
	SlowDownAnswer  = FaultyAnswer{503, "SlowDown"}
)

// NewRequestFilter starts a filter for the server at an address.
func NewRequestFilter(t *testing.T, server string) *RequestFilter {
	f := &RequestFilter{}
	forward := &httputil.ReverseProxy{
		// The headers stay as they are, because S3 checks their signature.
		Rewrite:      func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", server },
		Transport:    &http.Transport{DisableKeepAlives: true, DisableCompression: true},
		ErrorLog:     log.New(io.Discard, "", 0),
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
	}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if f.admit(w, r) {
			forward.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(func() {
		s.CloseClientConnections()
		s.Close()
	})
	f.Address = s.Listener.Addr().String()
	return f
}

// admit applies the rule, and reports whether the request continues to the server.
func (f *RequestFilter) admit(w http.ResponseWriter, r *http.Request) bool {
	rule := f.rule.Load()
	if rule == nil || !rule.matches(r) {
		return true
	}
	f.Hits.Add(1)
	if rule.answer == NoAnswer {
		select {
		case <-rule.ended:
			return true
		case <-r.Context().Done():
			return false
		}
	}
	io.Copy(io.Discard, r.Body) // otherwise the client may see a broken connection instead of the answer
	w.WriteHeader(rule.answer.status)
	fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", rule.answer.Code)
	return false
}

// Set gives the answer to all requests that match, until repair.
func (f *RequestFilter) Set(matches func(*http.Request) bool, answer FaultyAnswer) (repair func()) {
	rule := &filterRule{matches, answer, make(chan struct{})}
	f.rule.Store(rule)
	return func() {
		f.rule.Store(nil)
		close(rule.ended)
	}
}
