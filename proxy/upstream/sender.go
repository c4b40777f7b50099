package upstream

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"glimpse/proxy/access/identity"
	"glimpse/registry/image"
)

// sender is the client that has sent a request. Clients with the same identity have the same rights.
type sender struct {
	credentials http.Header
	identity    [sha256.Size]byte
	validated   bool      // Keystone has validated the credentials
	expires     time.Time // zero: unknown
}

// maxCredentials is the maximum size of credentials in bytes. Each image that a node knows has some.
const maxCredentials = 16 << 10

// harmlessHeaders say nothing about the identity of a client. The same is true for headers that begin with
// Accept, Content-, If-, Sec- and X-Forwarded-.
var harmlessHeaders = []string{
	"Baggage", "Cache-Control", "Date", "Expect", "Forwarded", "Host", "Origin", "Pragma", "Priority", "Range", "Referer", "Traceparent", "Tracestate",
	"User-Agent", "Via", "X-Correlation-Id", "X-Image-Meta-Store", "X-Openstack-Request-Id", "X-Real-Ip", "X-Request-Id",
	image.FileSizeHeader,
}

var harmlessPrefix = regexp.MustCompile(`^(?:Accept|Content-|If-|Sec-|X-Forwarded-)`)

// passedNodes matches the names of nodes in a header Via.
var passedNodes = regexp.MustCompile(`1\.1 glimpse-[0-9a-f]{16}`)

// HasPassedNode reports whether a request with these values of Via comes from a node in front of this one.
func HasPassedNode(via []string) bool { return slices.ContainsFunc(via, passedNodes.MatchString) }

// maxPassed is the number of nodes between a client and the first Image service that are remembered.
const maxPassed = 20

// newSender returns the sender of a request with these headers. If Keystone has validated its tokens, only these
// are its credentials: other headers could make the upstream service refuse the request, which would look like an
// outage. Otherwise, all headers are credentials that a proxy in front of the upstream service may use.
//
// ok is false if the upstream service must decide about each request of the client. It may then see another identity
// than this node.
func newSender(h http.Header, caller identity.Identity) (c sender, ok bool) {
	c = sender{credentials: http.Header{}, validated: !caller.Anonymous, expires: caller.Expires}
	size := 0
	for name, values := range h {
		if c.validated && name != "X-Auth-Token" && name != "X-Service-Token" || slices.Contains(harmlessHeaders, name) || harmlessPrefix.MatchString(name) {
			continue
		}
		// Keystone has validated only the first token. Some Image services accept service tokens that this node ignores.
		//mutate:false TestOnlyValidatedTokensAreSent
		if c.validated && (len(values) != 1 || name == "X-Service-Token" && caller.Service.UserID == "") {
			return c, false
		}
		c.credentials[name] = slices.Clone(values)
		size += len(name) + len(strings.Join(values, ""))
	}
	if size > maxCredentials || c.validated && c.credentials["X-Auth-Token"] == nil {
		return c, false
	}
	c.identity = identityHash(caller, c.credentials)
	if passed := passedNodes.FindAllString(strings.Join(h.Values("Via"), ","), maxPassed); passed != nil {
		c.credentials["Via"] = passed
	}
	return c, true
}

// identityHash returns the same hash for all requests with the same rights. If this node can't identify
// callers, the credentials themselves decide. They also decide about the token of an application credential with
// access rules: the upstream service may refuse it where it accepts the other tokens of the user.
func identityHash(id identity.Identity, credentials http.Header) [sha256.Size]byte {
	var parts [][]string // lists, so that a value can't stand for a name
	//mutate:replace TestPermissionBelongsToOneIdentity id.Restricted => false
	if id.Anonymous || id.Restricted {
		for _, name := range slices.Sorted(maps.Keys(credentials)) {
			parts = append(parts, []string{name}, credentials[name])
		}
	} else {
		parts = [][]string{
			{id.UserID, id.UserDomainID, id.ProjectID, id.ProjectDomainID, id.DomainID, id.SystemScope, strconv.FormatBool(id.NotAdminProject)},
			{id.Service.UserID, id.Service.UserDomainID, id.Service.ProjectID, id.Service.ProjectDomainID},
			slices.Sorted(slices.Values(id.ServiceRoles)),
			slices.Sorted(slices.Values(id.Roles)),
		}
	}
	return sha256.Sum256(fmt.Appendf(nil, "%q", parts))
}
