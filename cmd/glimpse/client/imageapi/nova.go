package imageapi

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"
)

// routeTimeout limits the wait for an Image API if there is another one to try.
const routeTimeout = 5 * time.Second

// OpenAsNova logs in as the service user in Nova's configuration, and selects the Image API that Nova uses. If that one
// does not answer, or is no Glimpse, it tries the fallback route. It ignores l.Cloud and l.Endpoint.
func OpenAsNova(ctx context.Context, file string, l Login) (*Session, error) {
	login, routes, err := logInAsNova(ctx, file, l)
	if err != nil {
		return nil, err
	}
	isPlain := func(r route) bool { return strings.HasPrefix(r.endpoint, "http:") }
	own, fallback := routes[:len(routes)-1], routes[len(routes)-1]
	//mutate:false TestNovaLoginFallsBackToFormerEndpoint
	if l.KeepsTLS && isPlain(fallback) && !slices.ContainsFunc(own, isPlain) {
		routes = own
	}
	var distinct []route
	for _, r := range routes {
		if !slices.ContainsFunc(distinct, func(other route) bool { return other.endpoint == r.endpoint && other.trust == r.trust }) {
			distinct = append(distinct, r)
		}
	}
	return login.chooseRoute(ctx, distinct, l)
}

// logInAsNova returns the routes of Nova, and last the fallback route.
func logInAsNova(ctx context.Context, file string, l Login) (*Session, []route, error) {
	c, err := readNovaConf(file)
	if err != nil {
		return nil, nil, err
	}
	warn := warner(l.Warn)
	warn.unsupported(c.unsupportedOptions())
	routes, fallback := c.routes(l), c.fallbackRoute(l)
	user := l.withVariables().apply(c.login().access(warn))
	if user.auth.IdentityEndpoint == "" && routes[0].endpoint == "" {
		return nil, nil, Errorf(Usage, "%s has no auth_url in [service_user] or [keystone_authtoken]; "+
			"add one, or set --os-cloud or the OS_* variables", file)
	}
	login := &Session{token: user.token}
	var services catalog
	if user.needsToken() || routes[0].endpoint == "" {
		trusts := c.keystoneTrusts(user.trust, routes[0].trust, fallback.trust)
		if services, err = login.authenticateWithAny(ctx, user, trusts); err != nil {
			return nil, nil, err
		}
	}
	var found []route
	for _, a := range append(routes, fallback) {
		r := route{trust: a.trust}
		if a.endpoint == "" {
			r.endpoint, r.err = services.find(a.where)
		} else {
			r.endpoint, r.err = normalizeEndpoint(a.endpoint)
		}
		found = append(found, r)
	}
	return login, found, nil
}

// authenticateWithAny tries the next TLS settings until Keystone answers. So Keystone counts a wrong password only once.
func (s *Session) authenticateWithAny(ctx context.Context, a access, trusts []trust) (catalog, error) {
	var errs []error
	for _, t := range trusts {
		secure, err := t.load()
		if err == nil {
			var c catalog
			c, err = s.authenticate(ctx, a, secure)
			if CodeOf(err) != Unreachable || errors.Is(err, ErrKeystoneBusy) {
				return c, err
			}
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}

// route is an Image API with its TLS settings, or the reason why it is unknown.
type route struct {
	endpoint string
	trust    trust
	err      error
}

// chooseRoute returns a session with the login of s for the first route that offers disks, or else the first one that
// answers. If none answers, it returns an error, so that the caller chooses again after the outage.
func (s *Session) chooseRoute(ctx context.Context, routes []route, l Login) (*Session, error) {
	var errs []error
	var answers *Session // without disks
	for i, r := range routes {
		next, err := s.through(r, l)
		if len(routes) == 1 {
			return next, err
		}
		serves := false
		if err == nil {
			serves, err = next.probe(ctx, answers != nil, answers == nil && i == len(routes)-1)
		}
		switch {
		case err != nil:
			errs = append(errs, err)
		case !serves && answers == nil:
			answers = next
			errs = append(errs, Errorf(Usage, "%s offers no disks", next.Endpoint))
		case serves && i == 0:
			return next, nil
		case serves:
			warner(l.Warn).printf("using %s with other settings than Nova's first choice: %v", next.Endpoint, errors.Join(errs...))
			return next, nil
		}
	}
	if answers != nil {
		return answers, nil
	}
	return nil, errors.Join(errs...)
}

// through returns a session with the login of s for another route.
func (s *Session) through(r route, l Login) (*Session, error) {
	if r.err != nil {
		return nil, r.err
	}
	secure, err := r.trust.load()
	if err != nil {
		return nil, err
	}
	return &Session{
		Endpoint: r.endpoint, ProjectID: s.ProjectID, http: newHTTPClient(secure, l.Dial),
		token: s.token, renew: s.renew, passcode: s.passcode,
	}, nil
}

// probe reports whether the endpoint offers disks. With onlyGlimpse, other services don't get the token.
func (s *Session) probe(ctx context.Context, onlyGlimpse, isLastChance bool) (bool, error) {
	defer s.Close()
	if !isLastChance {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, routeTimeout)
		defer cancel()
	}
	if onlyGlimpse {
		resp, err := s.sendOnce(ctx, request{method: http.MethodGet, base: s.Endpoint, path: "/healthcheck"}, "")
		if err != nil {
			return false, err
		}
		if resp.Body.Close(); resp.Header.Get("X-Glimpse-Node") == "" {
			return false, nil
		}
	}
	serves, err := s.ServesDisks(ctx, s.Endpoint)
	if CodeOf(err) != Unreachable {
		err = nil // a refusal is an answer
	}
	return serves, err
}
