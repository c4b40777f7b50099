package hostdisk

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
)

// A host runs for months, while its cloud gets new passwords, authorities and addresses. An error does not show whether
// such a change has caused it. So each failure leads to a new login, which replaces the session if it works.

const (
	// loginPause follows a login that Keystone has refused. Too many of them would lock Nova's service user. It is also
	// the time between two logins while requests fail.
	loginPause   = 30 * time.Second
	loginTimeout = 30 * time.Second
	// doubtPause is the time between two logins after results that are usually normal, such as a missing image.
	doubtPause = 15 * time.Minute
	// trialTimeout limits the wait for each node that is asked to accept a new session.
	trialTimeout = 5 * time.Second
)

// login is an attempt to log in.
type login struct {
	done    chan struct{}
	session *imageapi.Session
	err     error
	retry   time.Time // no login before this time
}

// Session returns the current session. A slow login continues after the end of ctx, for the next request.
func (n *Nodes) Session(ctx context.Context) (*imageapi.Session, error) {
	n.mu.Lock()
	if n.session == nil {
		n.startLoginLocked()
	}
	s, l := n.session, n.login
	n.mu.Unlock()
	if s != nil {
		return s, nil
	}
	select {
	case <-l.done:
		return l.session, l.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// Use saves the first login, for a caller that has a session already.
func (n *Nodes) Use(s *imageapi.Session) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.began = time.Now()
	n.useLocked(s)
}

// noteFailureLocked starts a new login after a request with this session has failed.
func (n *Nodes) noteFailureLocked(s *imageapi.Session, err error) {
	switch {
	case n.session != s:
	case isRefused(err), errors.Is(err, imageapi.ErrKeystoneBusy): // each request would renew the token without a pause
		n.session = nil
	case time.Since(n.renewed) >= loginPause:
		n.renewLoginLocked()
	}
}

// isRefused reports whether the credentials are wrong. They are right if only a permission is missing.
func isRefused(err error) bool {
	return imageapi.CodeOf(err) == imageapi.NotAllowed && imageapi.StatusOf(err) != http.StatusForbidden
}

// doubtLoginLocked starts a new login if the last one is old. Another service may answer at the endpoint now.
func (n *Nodes) doubtLoginLocked() {
	if time.Since(n.began) >= doubtPause {
		n.renewLoginLocked()
	}
}

// renewLoginLocked starts a login beside the session, which requests use meanwhile.
func (n *Nodes) renewLoginLocked() {
	if n.session != nil && !n.session.UsedPasscode() {
		n.startLoginLocked()
	}
}

// startLoginLocked starts a login, unless one runs or Keystone has just refused one.
func (n *Nodes) startLoginLocked() {
	if l := n.login; l != nil && (l.retry.IsZero() || time.Now().Before(l.retry)) {
		return
	}
	l := &login{done: make(chan struct{})}
	n.login, n.began = l, time.Now()
	if n.session != nil {
		n.renewed = n.began
	}
	n.startLocked(loginTimeout, func(ctx context.Context) { n.finishLogin(ctx, l) })
}

func (n *Nodes) finishLogin(ctx context.Context, l *login) {
	defer close(l.done)
	l.session, l.err = n.Login(ctx)
	works := l.err == nil && n.tryOut(ctx, l.session)
	n.mu.Lock()
	old, unused := n.session, l.session
	n.login = nil
	switch {
	case imageapi.CodeOf(l.err) == imageapi.NotAllowed, errors.Is(l.err, imageapi.ErrKeystoneBusy):
		n.login, l.retry = l, time.Now().Add(loginPause)
	case l.err == nil && (works || old == nil):
		unused = old
		n.useLocked(l.session)
	}
	n.mu.Unlock()
	if unused != nil {
		unused.Close()
	}
	switch {
	case old == nil || n.Log == nil: // the requests report the error
	case l.err != nil && context.Cause(ctx) != context.Canceled: //nolint:errorlint // Close causes exactly this error
		n.Log.WarnContext(ctx, "a new login has failed, so the old one stays in use", "error", l.err)
	case works && l.session.Endpoint != old.Endpoint:
		n.Log.InfoContext(ctx, "the Image API has a new address", "endpoint", l.session.Endpoint)
	}
}

// tryOut reports whether a node accepts a session that would replace the current one. The endpoint can be dead while
// its nodes work.
func (n *Nodes) tryOut(ctx context.Context, s *imageapi.Session) bool {
	n.mu.Lock()
	old, urls := n.session, []string{s.Endpoint}
	for _, known := range n.nodes {
		if old != nil && old.Endpoint == s.Endpoint && known.URL != s.Endpoint {
			urls = append(urls, known.URL)
		}
	}
	n.mu.Unlock()
	if old == nil {
		return false
	}
	if old.Endpoint == s.Endpoint {
		s.InheritLateNodes(old)
	}
	return slices.ContainsFunc(urls, func(url string) bool {
		ctx, cancel := context.WithTimeout(ctx, trialTimeout)
		defer cancel()
		serves, _ := s.ServesDisks(ctx, url)
		return serves
	})
}

// useLocked makes s the session. The known nodes are a reserve until the next search, which begins at once.
func (n *Nodes) useLocked(s *imageapi.Session) {
	n.session, n.listed = s, time.Time{}
	//mutate:false TestNewEndpointWithTLSEndsPlainRequests
	if strings.HasPrefix(s.Endpoint, "https:") {
		n.nodes = slices.DeleteFunc(n.nodes, func(known *node) bool { return !strings.HasPrefix(known.URL, "https:") })
	}
	if !slices.ContainsFunc(n.nodes, func(known *node) bool { return known.URL == s.Endpoint }) {
		n.nodes = slices.Insert(n.nodes, 0, newNode(s.Endpoint))
	}
}
