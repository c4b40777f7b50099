package upstream

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"glimpse/proxy/access/identity"
	"glimpse/registry/base/bounded"
)

const (
	// maxShared is the largest response in bytes that several clients share, and maxSharedResponses their number.
	maxShared          = 32 << 10
	maxSharedResponses = 1_000
)

// errNotShared means that each client must send the request itself.
var errNotShared = errors.New("the response is not for several clients")

// Response is a complete response of the upstream service. It must not be changed.
type Response struct {
	Code   int
	Header http.Header
	Body   []byte
	at     time.Time // before the request was sent
	image  string    // id of the image in a record; "" for other documents
}

// Responses has the responses that clients with the same identity share.
type Responses struct {
	cfg    *settings
	client *Client
	images *imageTable

	mu        sync.Mutex
	byRequest *simplelru.LRU[string, *Response]
}

var (
	// versionsPath matches the lists of API versions, which many clients request first.
	versionsPath = regexp.MustCompile(`^/(?:versions/?)?$`)
	// sharedPath matches the requests of a client that boots from an image: the versions, its record and the schemas.
	sharedPath = regexp.MustCompile(versionsPath.String() + `|^/v2(?:\.\d+)?/(?:schemas/[a-z]+|images/([0-9a-f-]{36}))$`)
	// changedPath matches the decoded path of a request that can change an image. Some databases ignore the case of ids.
	changedPath = regexp.MustCompile(`(?i)/images/+([0-9a-f-]{36})`)
	isActive    = regexp.MustCompile(`"status": ?"active"`)
)

// Read returns the response to a GET request for the record of an active image, a schema or the API versions. Clients
// with the same identity share it for Config.MaxStaleness: many guests may boot at the same time. During an outage,
// the last response counts for Config.OutageGrace more. Without ok, the request must be forwarded.
func (rs *Responses) Read(ctx context.Context, q Request, caller identity.Identity) (r *Response, ok bool, err error) {
	path, headers := sharedPath.FindStringSubmatch(q.Target), q.Header
	if path == nil || isConditional(q.Header) {
		return nil, false, nil
	}
	names, versions := []string{"Accept", "Accept-Encoding", "Accept-Language"}, versionsPath.MatchString(q.Target)
	if versions { // they are the same for all clients, but contain links
		caller, q.Header = identity.Identity{Anonymous: true}, http.Header{"Via": headers["Via"]}
		names = append(names, "Forwarded", "X-Forwarded-Host", "X-Forwarded-Port", "X-Forwarded-Prefix", "X-Forwarded-Proto")
	}
	c, ok := newSender(q.Header, caller)
	if !ok {
		return nil, false, nil
	}
	// The request has no other headers than these, because they belong to the key of the response.
	q.Header = c.credentials
	var accepted [][]string
	for _, name := range names {
		q.Header[name] = headers[name]
		accepted = append(accepted, headers[name])
	}
	//mutate:replace cmd/glimpse/node.TestNodeInFrontSharesNothingWithOtherCallers c.identity => []byte{}
	sum := sha256.Sum256(fmt.Appendf(nil, "%x %q %s", c.identity, accepted, q.Target))
	key, imageID := string(sum[:]), path[1]
	find := func() (*Response, bool) {
		rs.mu.Lock()
		defer rs.mu.Unlock()
		return rs.byRequest.Get(key)
	}
	saved, known := find()
	//mutate:replace cmd/glimpse/node.TestNodeInFrontAsksAsOftenAsConfigured < rs.cfg.MaxStaleness { => >= 0 {
	if known && time.Since(saved.at) < rs.cfg.MaxStaleness {
		return saved, true, nil
	}
	//mutate:replace cmd/glimpse/node.TestNodeInFrontAsksAsOftenAsConfigured rs.cfg.OutageGrace => time.Hour
	inGrace := func() bool { return known && time.Since(saved.at) < rs.cfg.MaxStaleness+rs.cfg.OutageGrace }
	// A request after a change does not wait for a response from before it.
	changed := rs.lastChangeOf(imageID)
	name := fmt.Sprintf("response %x %d", key, changed.UnixNano())
	r, shared, err := rs.client.awaitShared(ctx, name, inGrace, func(ctx context.Context) (*Response, error) {
		if newer, ok := find(); ok && newer != saved && time.Since(newer.at) < rs.cfg.MaxStaleness {
			return newer, nil // the request of another client has just ended
		}
		return rs.readShared(ctx, q, key, imageID, changed)
	})
	if ctx.Err() != nil {
		return nil, false, context.Cause(ctx)
	}
	if (shared || versions) && err == nil && !isSuccess(r.Code) {
		err = errNotShared // it may be about the token of another client, or about a missing header
	}
	switch {
	case err == nil:
		return r, true, nil
	case errors.Is(err, errNotShared):
		return nil, false, nil
	case inGrace():
		return saved, true, nil
	case r != nil:
		return r, true, nil
	}
	return nil, false, unavailable(err)
}

// isConditional reports whether a response may depend on what the client already has, or on the web page that needs it.
func isConditional(h http.Header) bool {
	for name := range h {
		if strings.HasPrefix(name, "If-") || slices.Contains([]string{"Range", "Cache-Control", "Pragma", "Origin"}, name) {
			return true
		}
	}
	return false
}

// isSuccess reports whether a response has the requested document. The list of versions has the status 300.
func isSuccess(code int) bool { return code == http.StatusOK || code == http.StatusMultipleChoices }

// readShared sends the request. It saves the response, but not for inactive images, or if the image has changed again.
// errNotWorking has a response too.
func (rs *Responses) readShared(ctx context.Context, q Request, key, imageID string, changed time.Time) (*Response, error) {
	r := &Response{at: time.Now(), image: imageID}
	resp, err := rs.client.get(ctx, q.Target, q.Header, "")
	if err != nil {
		rs.client.startProbe()
		return nil, err
	}
	defer resp.Body.Close()
	RemoveHopHeaders(resp.Header)
	for _, name := range []string{"X-Openstack-Request-Id", "Set-Cookie"} { // they are for one client
		resp.Header.Del(name)
	}
	r.Code, r.Header = resp.StatusCode, resp.Header
	r.Body, err = bounded.ReadAll(resp.Body, maxShared)
	if errors.Is(err, bounded.ErrTooLarge) {
		return nil, errNotShared
	}
	if err != nil {
		return nil, err
	}
	if err := checkStatus(r.Code, http.StatusOK); errors.Is(err, errNotWorking) {
		return r, err
	}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	switch {
	case !isSuccess(r.Code) || imageID != "" && !isActive.Match(r.Body):
		//mutate:delete TestRecordsAreSharedUntilTheyChange
		rs.byRequest.Remove(key) // it must not come back during an outage
	//mutate:replace TestResponseFromBeforeChangeIsNotShared rs.lastChangeOf(imageID).Equal(changed) => true
	case rs.lastChangeOf(imageID).Equal(changed):
		rs.byRequest.Add(key, r)
	}
	return r, nil
}

// lastChangeOf is imageTable.changed for the image in a response, if it has one.
func (rs *Responses) lastChangeOf(imageID string) time.Time {
	if imageID == "" {
		return time.Time{}
	}
	return rs.images.changed(imageID)
}

// noteChange ends the permissions for a changed image on this node, and the shared responses.
func (rs *Responses) noteChange(target string) {
	path, _, _ := strings.Cut(target, "?")
	if decoded, err := url.PathUnescape(path); err == nil {
		path = decoded
	}
	id := changedPath.FindStringSubmatch(path)
	if id == nil {
		return
	}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.images.noteChange(id[1])
	for _, key := range rs.byRequest.Keys() {
		//mutate:replace TestRecordsAreSharedUntilTheyChange strings.EqualFold(r.image, id[1]) => r == nil
		if r, _ := rs.byRequest.Peek(key); strings.EqualFold(r.image, id[1]) {
			rs.byRequest.Remove(key)
		}
	}
}
