package imageapi

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"glimpse/backends/httpread"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/config"
	tokens2 "github.com/gophercloud/gophercloud/v2/openstack/identity/v2/tokens"
	tokens3 "github.com/gophercloud/gophercloud/v2/openstack/identity/v3/tokens"
)

// authenticate gets a token and the catalog from Keystone.
func (s *Session) authenticate(ctx context.Context, a access, secure *tls.Config) (catalog, error) {
	auth := a.auth
	auth.AllowReauth = auth.TokenID == "" && auth.Passcode == "" // a passcode is valid only for a moment
	// The v3 kinds of login skip Keystone's version discovery, which may return addresses of another network.
	if root := strings.TrimRight(auth.IdentityEndpoint, "/"); strings.HasPrefix(a.kind, "v3") && !hasIdentityVersion(root) {
		auth.IdentityEndpoint = root + "/v3"
	}
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.TLSClientConfig, t.OnProxyConnectResponse = secure, httpread.CheckTunnel
	p, err := config.NewProviderClient(ctx, auth, config.WithHTTPClient(http.Client{Transport: t, Timeout: requestTimeout}))
	if err != nil {
		return nil, keystoneError(err)
	}
	s.token, s.ProjectID = p.Token(), projectOf(p.GetAuthResult())
	s.passcode, s.hasAdminRole = auth.Passcode != "", hasAdminRole(p.GetAuthResult())
	if auth.AllowReauth {
		s.renew = func(ctx context.Context, old string) (string, error) {
			err := p.Reauthenticate(ctx, old)
			return p.Token(), err
		}
	}
	c, err := readCatalog(p.GetAuthResult())
	if err != nil {
		return nil, Wrap(Unreachable, err, "Keystone sends an invalid catalog")
	}
	return c, nil
}

// UsedPasscode reports whether the login has used a passcode. Keystone refuses a repetition of such a login.
func (s *Session) UsedPasscode() bool { return s.passcode }

// projectOf returns the id of a token's project, or "".
func projectOf(result gophercloud.AuthResult) string {
	if r, ok := result.(interface {
		ExtractProject() (*tokens3.Project, error)
	}); ok {
		if project, err := r.ExtractProject(); err == nil && project != nil {
			return project.ID
		}
	}
	return ""
}

func hasIdentityVersion(url string) bool {
	last := url[strings.LastIndexByte(url, '/')+1:]
	return last == "v3" || last == "v2.0" || strings.HasPrefix(last, "v3.")
}

// ErrKeystoneBusy is the error of a login that exceeds a rate limit. Each further login counts against that limit.
var ErrKeystoneBusy = Errorf(Unreachable, "Keystone is busy: it answers 429 Too Many Requests")

func keystoneError(err error) error {
	var code gophercloud.ErrUnexpectedResponseCode
	switch {
	case errors.As(err, &code) && httpread.CheckProxyAnswer(code.Actual, code.ResponseHeader) != nil:
		return unreachableError("Keystone", httpread.ProxyError(code.Actual))
	case errors.As(err, &code) && code.Actual == http.StatusTooManyRequests:
		return ErrKeystoneBusy
	case errors.As(err, &code) && codeOfStatus(code.Actual) != Unreachable:
		return Errorf(NotAllowed, "Keystone rejects the credentials: %d %s%s",
			code.Actual, http.StatusText(code.Actual), keystoneReason(code))
	case errors.As(err, &code):
		return Errorf(Unreachable, "Keystone answers %d %s", code.Actual, http.StatusText(code.Actual))
	}
	if u, ok := errors.AsType[*url.Error](err); ok {
		return unreachableError("Keystone", u.Err)
	}
	return invalidLogin(err)
}

// keystoneReason returns the message of a refused login, such as an expired password or a locked user. Messages with
// another status can quote the request, and thus a secret.
func keystoneReason(answer gophercloud.ErrUnexpectedResponseCode) string {
	var body struct{ Error struct{ Message string } }
	isRefusal := answer.Actual == http.StatusUnauthorized || answer.Actual == http.StatusForbidden
	//mutate:replace TestRefusedLoginShowsKeystonesReason !isRefusal => false && isRefusal
	if !isRefusal || json.Unmarshal(answer.Body, &body) != nil || body.Error.Message == "" {
		return ""
	}
	return ": " + plainText([]byte(body.Error.Message))
}

// catalog contains the endpoints of all services, in Keystone's order.
type catalog []catalogEntry

type catalogEntry struct{ serviceType, serviceName, region, interfaceName, url string }

// catalogQuery selects an endpoint. An empty name or region matches all.
type catalogQuery struct {
	serviceType, serviceName, region string
	interfaces                       []string // the first one that the catalog has wins
}

func readCatalog(result gophercloud.AuthResult) (c catalog, err error) {
	switch r := result.(type) {
	case interface {
		ExtractServiceCatalog() (*tokens3.ServiceCatalog, error)
	}:
		services, err := r.ExtractServiceCatalog()
		if err != nil {
			return nil, err
		}
		for _, s := range services.Entries {
			for _, e := range s.Endpoints {
				c = append(c, catalogEntry{s.Type, s.Name, cmp.Or(e.RegionID, e.Region), e.Interface, e.URL})
			}
		}
	case tokens2.CreateResult:
		services, err := r.ExtractServiceCatalog()
		if err != nil {
			return nil, err
		}
		for _, s := range services.Entries {
			for _, e := range s.Endpoints {
				c = append(c, catalogEntry{s.Type, s.Name, e.Region, "public", e.PublicURL},
					catalogEntry{s.Type, s.Name, e.Region, "internal", e.InternalURL}, catalogEntry{s.Type, s.Name, e.Region, "admin", e.AdminURL})
			}
		}
	}
	return c, nil
}

// find returns the first endpoint that matches, as keystoneauth does.
func (c catalog) find(q catalogQuery) (string, error) {
	services := slices.DeleteFunc(slices.Clone(c), func(e catalogEntry) bool { return e.serviceType != q.serviceType || e.url == "" })
	for _, name := range q.interfaces {
		for _, e := range services {
			named := q.serviceName == "" || e.serviceName == "" || e.serviceName == q.serviceName
			if named && e.interfaceName == name && (q.region == "" || e.region == q.region) {
				return normalizeEndpoint(e.url)
			}
		}
	}
	if len(c) == 0 {
		return "", Errorf(Usage, "Keystone's catalog is empty; name a project in the login")
	}
	var others []string
	for _, e := range services {
		others = append(others, e.describe())
	}
	slices.Sort(others)
	wanted := catalogEntry{serviceName: q.serviceName, region: q.region, interfaceName: strings.Join(q.interfaces, " or ")}
	return "", Errorf(Usage, "Keystone's catalog has no %s service with the endpoint %s; it has %s",
		q.serviceType, wanted.describe(), cmp.Or(plainText([]byte(strings.Join(slices.Compact(others), ", "))), "none"))
}

func (e catalogEntry) describe() string {
	text := e.interfaceName
	if e.serviceName != "" {
		text += " of " + e.serviceName
	}
	if e.region != "" {
		text += " in " + e.region
	}
	return text
}
