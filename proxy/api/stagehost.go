package api

import (
	"bytes"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"glimpse/registry/image"

	"github.com/valyala/fasthttp"
)

// maxForwardedResponse limits the response of another Glance, in bytes.
const maxForwardedResponse = 64 << 10

// errNotForwarded is the error for data that only a Glance has, and that this service can't ask for it.
var errNotForwarded = image.Errorf(image.Conflict, "A Glance has staged the image, and this service can't forward requests to that Glance. Send the request there, or upload the data as a new image.")

// stageHosts forwards requests to the Glance that has staged an image, as the nodes of a
// Glance do among themselves. The request carries the caller's token, and the address comes
// from the image's record, which other programs can write. So only the configured addresses
// receive requests.
//
// An address can lead back to this service, for example through a load balancer. So a node
// forwards only one request for an image at a time. This ends every loop.
type stageHosts struct {
	urls   []string     // allowed addresses
	client *http.Client // follows no redirects; nil: nothing is forwarded

	mu      sync.Mutex
	running map[string]bool // ids of the images with a forwarded request
}

// begin returns why a request for the image may not be forwarded to an address. Without such a refusal, the caller must
// call end afterwards.
func (s *stageHosts) begin(id, address string) (end func(), refusal string) {
	//mutate:replace TestTokenIsSentOnlyToConfiguredGlance isSameURL(u, address) => true
	if s.client == nil || !slices.ContainsFunc(s.urls, func(u string) bool { return isSameURL(u, address) }) {
		return nil, "import.glance_urls does not contain the address"
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running[id] {
		return nil, "another request for the image is being forwarded, or the address leads back to this node"
	}
	s.running[id] = true
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.running, id)
	}, ""
}

// isSameURL compares the addresses of two services.
func isSameURL(a, b string) bool {
	u, err := url.Parse(strings.TrimRight(a, "/"))
	v, err2 := url.Parse(strings.TrimRight(b, "/"))
	return err == nil && err2 == nil && strings.EqualFold(u.Scheme, v.Scheme) && strings.EqualFold(u.Host, v.Host) &&
		u.Path == v.Path && v.User == nil && v.RawQuery == "" && v.Fragment == ""
}

func withoutPassword(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return "invalid"
	}
	return u.Redacted()
}

// stageCall is a request that goes on to the Glance at address.
type stageCall struct {
	request *request
	address string

	// forward sets the response of the Glance.
	code        int
	unavailable bool // the Glance has not answered
	contentType string
	body        []byte
}

// forward sends the request with the caller's token. Without an answer, the response has
// the code 502 or 504. It returns false if the request must not be forwarded.
func (c *stageCall) forward(m image.Image, body any) bool {
	r := c.request
	end, refusal := r.server.stageHosts.begin(m.ID, c.address)
	if refusal != "" {
		r.server.cfg.Log.Warn("a request is not forwarded to the Glance that has staged the image",
			"reason", refusal, "image", m.ID, "address", withoutPassword(c.address))
		return false
	}
	defer end()
	if err := c.send(body); err != nil {
		r.cause = err
		c.code, c.unavailable = fasthttp.StatusBadGateway, true
		if op := (*net.OpError)(nil); r.ctx.Err() != nil || errors.As(err, &op) {
			c.code = fasthttp.StatusGatewayTimeout // as in Glance, also for a refused connection
		}
	}
	return true
}

func (c *stageCall) send(body any) error {
	r := c.request
	var text []byte
	if body != nil {
		var err error
		if text, err = encodeJSON(body); err != nil {
			return err
		}
	}
	target := strings.TrimRight(c.address, "/") + string(r.http.URI().PathOriginal())
	req, err := http.NewRequestWithContext(r.ctx, string(r.http.Method()), target, bytes.NewReader(text))
	if err != nil {
		return err
	}
	for _, name := range []string{"X-Auth-Token", "X-Image-Meta-Store", "Accept"} {
		if v := r.header(name); v != "" {
			req.Header.Set(name, v)
		}
	}
	req.Header.Set(requestIDHeader, r.id)
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := r.server.stageHosts.client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxForwardedResponse))
	if err != nil {
		return err
	}
	if id := resp.Header.Get(requestIDHeader); requestIDPattern.MatchString(id) {
		r.http.Response.Header.Set(requestIDHeader, id)
	}
	if resp.StatusCode/100 == 3 {
		return errors.New("the Glance answers with a redirect")
	}
	c.code, c.contentType, c.body = resp.StatusCode, resp.Header.Get("Content-Type"), b
	return nil
}

// respond sends the response of another Glance to the client.
func (c *stageCall) respond() error {
	r := c.request
	if c.unavailable {
		writeError(r.http, c.code, "Stage host is unavailable")
		return nil
	}
	r.http.Response.SetStatusCode(c.code)
	r.http.Response.Header.SetContentType(c.contentType)
	r.http.Response.SetBodyRaw(c.body)
	return nil
}

// deleteOnStageHost deletes the image through the Glance that has staged it, with the staged data. done is false
// without such a Glance, or without its answer. As in Glance, the image is then deleted here, and staged data may
// remain.
func (r *request) deleteOnStageHost(m image.Image) (done bool, err error) {
	if r.server.cfg.Import == nil {
		return false, nil
	}
	address, err := r.server.cfg.Import.StageHost(r.ctx, m)
	if address == "" || err != nil {
		return false, err
	}
	//mutate:false TestCopyDeletesNothingThroughOtherServices
	if r.server.cfg.Deleter.CheckMayDelete(r.ctx) != nil { // the Glance would delete the image of the original
		return false, nil
	}
	call := stageCall{request: r, address: address}
	if !call.forward(m, nil) || call.code >= 500 {
		return false, nil
	}
	return true, call.respond()
}
