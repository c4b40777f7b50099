package identity

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/registry/base/secret"
	"glimpse/registry/image"

	"golang.org/x/time/rate"
)

// Limits of the token cache and of parallel validations.
const (
	maxValidTokens    = 28_000          // the last 21,000 always stay; see package lossy
	maxInvalidTokens  = 4_000           // in a cache of their own, so that many invalid tokens can't displace valid ones
	invalidTokenTTL   = 5 * time.Second // time for which an invalid token is not validated again
	maxValidations    = 2_000           // validations at the same time
	validationTimeout = 10 * time.Second

	// Time for which a request with a cached token waits during OutageGrace. The next one gets the result.
	cachedTokenTimeout = 2 * time.Second        // if Keystone has worked so far
	outageTimeout      = 500 * time.Millisecond // if the last validation failed
	skipWaitTime       = 5 * time.Second        // requests don't wait at all for this time after a failure or timeout
)

// validator validates tokens with Keystone and caches the results. Requests with the same token share one validation.
type validator struct {
	refusedToken atomic.Pointer[secret.Text] // see KeystoneAuth.Probe
	// requestValidation accepts an expired token if the request has a service token.
	requestValidation  func(ctx context.Context, token, service string) (tokenInfo, error)
	ttl                time.Duration
	grace              time.Duration
	cachedTokenTimeout time.Duration // the constant, except in tests
	ownTokens          bool          // see KeystoneConfig
	log                *slog.Logger
	tokenWarnings      rate.Sometimes

	ctx    context.Context // of validations: they may outlive the request that started them
	cancel context.CancelFunc
	tasks  sync.WaitGroup

	mu            sync.Mutex
	closed        bool
	lastFailure   time.Time     // time of the last failure or timeout; zero: Keystone has answered since
	outageErr     error         // reason why Keystone can't validate tokens; nil: the last validation succeeded, or there was none yet
	outageStart   time.Time     // time of the first failure of this outage
	lastTrouble   time.Time     // end of the last failed or slow validation; zero: CheckLogin has seen the same since
	troubled      tokenKey      // of the last validation, if that one has failed or was slow
	loginCheck    chan struct{} // wakes WatchLogin
	hasAnswered   bool          // true: Keystone has answered at least once since the start
	latency       latencyTracker
	validTokens   *tokenCache
	invalidTokens *tokenCache
	validations   map[tokenKey]*validation
}

// validation is a running validation. Any number of requests wait for it.
type validation struct {
	done chan struct{}
	info tokenInfo // info and err are set before done is closed
	err  error
}

func newValidator(ctx context.Context, c KeystoneConfig, k *client) *validator {
	v := &validator{
		requestValidation: k.validateToken, ttl: c.TokenCacheTime, grace: c.OutageGrace, cachedTokenTimeout: cachedTokenTimeout, log: c.Log,
		validTokens: newTokenCache(maxValidTokens), invalidTokens: newTokenCache(maxInvalidTokens), validations: map[tokenKey]*validation{},
		loginCheck: make(chan struct{}, 1), ownTokens: c.OwnTokens,
		tokenWarnings: rate.Sometimes{Interval: time.Minute},
	}
	v.ctx, v.cancel = context.WithCancel(context.WithoutCancel(ctx))
	return v
}

func (v *validator) close() {
	v.mu.Lock()
	v.closed = true
	v.mu.Unlock()
	v.cancel()
	v.tasks.Wait()
	v.validTokens.Close()
	v.invalidTokens.Close()
}

// validate returns the cached or new result. With service, a valid service token of the same request, it accepts
// expired tokens. The errors are Unauthenticated or, if Keystone is unavailable or ctx ends, Unavailable.
func (v *validator) validate(ctx context.Context, token, service string) (tokenInfo, error) {
	if !isWellFormed(token) {
		return tokenInfo{}, errUnauthenticated
	}
	key := newTokenKey(token, service != "")
	info, pending, err := v.startValidation(key, token, service, time.Now())
	if pending == nil {
		return info, err
	}
	timeout := v.waitTimeout(key, time.Now())
	select {
	case <-pending.done:
	case <-time.After(timeout):
		if timeout > 0 {
			v.recordTimeout(pending, time.Now())
		}
		return v.cachedDuringOutage(key, errSlowKeystone, time.Now())
	case <-ctx.Done():
		return tokenInfo{}, image.Wrap(image.Unavailable, ctx.Err(), msgUnavailable)
	}
	if isFailure(pending.err) {
		return v.cachedDuringOutage(key, pending.err, time.Now())
	}
	if pending.err != nil || service == "" && !pending.info.identity.Expires.After(time.Now()) {
		return tokenInfo{}, errUnauthenticated
	}
	return pending.info, nil
}

const msgUnavailable = "The identity service is not available."

// errSlowKeystone means that a request did not wait until Keystone answered.
var errSlowKeystone = errors.New("keystone did not answer in time")

// waitTimeout returns the time to wait for Keystone. If the cached token can be used
// instead, the time is short. Otherwise it is longer than any validation.
func (v *validator) waitTimeout(key tokenKey, now time.Time) time.Duration {
	v.mu.Lock()
	defer v.mu.Unlock()
	_, ok := v.cachedDuringOutageLocked(key, now)
	switch {
	case !ok:
		return 2 * validationTimeout
	case !v.lastFailure.IsZero() && now.Sub(v.lastFailure) < skipWaitTime:
		return 0
	case v.outageErr != nil:
		return outageTimeout
	}
	return v.cachedTokenTimeout
}

// recordTimeout records that a request stopped waiting for a validation.
func (v *validator) recordTimeout(pending *validation, now time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()
	select {
	case <-pending.done: // the validation has ended in the meantime
	default:
		v.lastFailure = now
	}
}

// errUnauthenticated is the response for all invalid tokens. It does not contain the reason.
var errUnauthenticated = image.Errorf(image.Unauthenticated, "The request you have made requires authentication.")

// startValidation returns a cached result, or a validation to wait for.
func (v *validator) startValidation(key tokenKey, token, service string, now time.Time) (tokenInfo, *validation, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	//mutate:replace TestRevokedTokenIsAcceptedAtMostForCacheTime && now.Sub(e.requestedAt) < v.ttl =>
	//mutate:replace TestCachedTokenExpires && e.info.identity.Expires.After(now) =>
	if e, ok := v.validTokens.Get(key); ok && now.Sub(e.requestedAt) < v.ttl && e.info.identity.Expires.After(now) {
		return e.info, nil, nil
	}
	if e, ok := v.invalidTokens.Get(key); ok && now.Sub(e.requestedAt) < invalidTokenTTL {
		return tokenInfo{}, nil, errUnauthenticated
	}
	if pending := v.validations[key]; pending != nil {
		return tokenInfo{}, pending, nil
	}
	if v.closed || len(v.validations) >= maxValidations {
		return tokenInfo{}, nil, image.Errorf(image.Unavailable, "Too many tokens are being validated.")
	}
	pending := &validation{done: make(chan struct{})}
	v.validations[key] = pending
	v.latency.begin()
	v.tasks.Go(func() { v.runValidation(key, token, service, pending) })
	return tokenInfo{}, pending, nil
}

func (v *validator) runValidation(key tokenKey, token, service string, pending *validation) {
	ctx, cancel := context.WithTimeout(v.ctx, validationTimeout)
	defer cancel()
	start := time.Now()
	pending.info, pending.err = v.requestValidation(ctx, token, service)
	if isValidationRejection(pending.err) {
		v.refusedToken.Store(new(secret.Text(token)))
	}
	v.finishValidation(key, start, pending)
}

func (v *validator) finishValidation(key tokenKey, start time.Time, pending *validation) {
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.validations, key)
	switch {
	case errors.Is(pending.err, errUnknownToken):
		v.validTokens.Delete(key)
		v.invalidTokens.Set(key, cachedToken{requestedAt: start})
	case pending.err != nil:
	case pending.info.identity.Expires.After(start):
		v.validTokens.Set(key, cachedToken{pending.info, start})
	}
	v.judgeLocked(key, start, pending.err)
	close(pending.done)
}

// cachedDuringOutage returns the cached result of a token that has not expired, within OutageGrace, or else cause.
func (v *validator) cachedDuringOutage(key tokenKey, cause error, now time.Time) (tokenInfo, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if info, ok := v.cachedDuringOutageLocked(key, now); ok {
		return info, nil
	}
	return tokenInfo{}, image.Wrap(image.Unavailable, cause, msgUnavailable)
}

func (v *validator) cachedDuringOutageLocked(key tokenKey, now time.Time) (tokenInfo, bool) {
	e, ok := v.validTokens.Get(key)
	//mutate:replace TestOnlyCachedTokensAreAcceptedDuringOutage +v.grace => +1<<60
	//mutate:replace TestCachedTokenExpires && e.info.identity.Expires.After(now) =>
	ok = ok && v.grace > 0 && now.Sub(e.requestedAt) < max(v.ttl, 0)+v.grace && e.info.identity.Expires.After(now)
	return e.info, ok
}
