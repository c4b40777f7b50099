package identity

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"glimpse/registry/base/advice"
	"glimpse/registry/base/dial"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/secret"
)

const (
	// loginCheckInterval is the time between two checks while Keystone is late, unavailable or refuses the login.
	loginCheckInterval = time.Second
	// After validationTrialDelay, a node that may not validate tokens is ready: only a request shows the present
	// state.
	validationTrialDelay = 30 * time.Second
)

// rejection is an error that persists until an operator changes the configuration of this node or of Keystone.
type rejection struct {
	login    bool // false: the login succeeds, but the service user may not validate the tokens of others
	byPolicy bool // see errForbiddenByPolicy
	status   int
	advice   string // tells the operator which settings to check
}

func (r *rejection) Error() string { return r.describe().String() }

func (r *rejection) describe() advice.Advice {
	cause := "Keystone does not let this node validate tokens (status %d)"
	if r.login {
		cause = "Keystone refuses the login of this node with status %d"
	}
	return advice.Advice{Cause: fmt.Sprintf(cause, r.status), Remedy: "check " + r.advice}
}

// isRejection reports whether Keystone has decided. A proxy in front of it can send any other error status.
func isRejection(status int) bool {
	return status == http.StatusUnauthorized || status == http.StatusForbidden
}

func newLoginRejection(status int, c KeystoneConfig) *rejection {
	keys := "auth.keystone.username, password, user_domain_name, project_name and project_domain_name, and that the user has a role in the project"
	keys += " and is not locked; then reload the node"
	if c.ApplicationCredentialID != "" {
		keys = "auth.keystone.application_credential_id and application_credential_secret"
	}
	return &rejection{login: true, status: status, advice: keys}
}

// Ready reports whether the node can authenticate requests. reason says what is wrong, also during an outage that
// OutageGrace still covers.
func (k *KeystoneAuth) Ready() (ok bool, reason advice.Advice) { return k.validator.ready(time.Now()) }

// IsRefused reports whether the reason of Ready is a refusal by Keystone, and no outage.
func (k *KeystoneAuth) IsRefused() bool {
	k.validator.mu.Lock()
	defer k.validator.mu.Unlock()
	_, refused := errors.AsType[*rejection](k.validator.outageErr)
	return refused
}

func (v *validator) ready(now time.Time) (ok bool, reason advice.Advice) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.readyLocked(now)
}

func (v *validator) readyLocked(now time.Time) (ok bool, reason advice.Advice) {
	var r *rejection
	switch {
	case v.outageErr == nil && v.hasAnswered:
		return true, reason
	case v.outageErr == nil:
		return false, advice.Advice{Cause: "the first login to Keystone is still running"}
	case errors.As(v.outageErr, &r):
		return !r.login && now.Sub(v.lastFailure) >= validationTrialDelay, r.describe()
	}
	step := explain(v.outageErr)
	cause := "Keystone has not validated tokens since " + v.outageStart.UTC().Format(time.RFC3339)
	if v.hasAnswered && now.Sub(v.outageStart) < v.grace {
		reason.Cause, reason.Remedy = step.Refine(cause, "restore Keystone or the network to it")
		reason.Cause += "; known tokens stay valid for auth.keystone.outage_grace"
		return true, reason
	}
	reason.Cause, reason.Remedy = step.Refine(cause,
		"check auth.keystone.auth_url and cafile, and Keystone; the log of this node has the error")
	return false, reason
}

// CheckConnection returns an error if Keystone does not answer a request without a token.
func (k *KeystoneAuth) CheckConnection(ctx context.Context) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, k.client.baseURL, nil)
	if err != nil {
		return err
	}
	resp, err := k.client.http.Do(r)
	if err != nil {
		return err
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return statusError(resp.StatusCode)
	}
	return nil
}

// checkAnswer is CheckConnection, but accepts a proxy that lets only the requests about tokens pass.
func (k *KeystoneAuth) checkAnswer(ctx context.Context) error {
	err := k.CheckConnection(ctx)
	if status, ok := errors.AsType[statusError](err); ok && status < http.StatusInternalServerError {
		return nil
	}
	return err
}

// ServiceUser returns the identity of the node itself. Call it after CheckLogin.
func (k *KeystoneAuth) ServiceUser(ctx context.Context) (Identity, error) {
	v, err := k.client.requestValidation(ctx, k.client.provider.Token(), "")
	return v.identity, err
}

// CheckLogin validates the node's own token and logs in first if necessary. Ready uses the result.
func (k *KeystoneAuth) CheckLogin(ctx context.Context) error { return k.checkLogin(ctx, false) }

// checkLogin can repeat a failed request once, like the validations for users. It never repeats a login.
func (k *KeystoneAuth) checkLogin(ctx context.Context, repeat bool) error {
	ctx, cancel := context.WithTimeout(ctx, validationTimeout)
	defer cancel()
	check, hasLogin := k.client.checkLogin, !k.client.config.Load().OwnTokens
	if !hasLogin {
		check = k.checkAnswer
	}
	v, start := k.validator, time.Now()
	v.mu.Lock()
	v.latency.begin()
	v.mu.Unlock()
	err := check(ctx)
	//mutate:replace TestOneBadAnswerToAProbeIsNoOutage repeat && => false &&
	if repeat && isFailure(err) && !errors.Is(err, errLoginFailed) && pause.For(ctx, validationRetryDelay) == nil {
		err = check(ctx)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	// Without its database, Keystone still answers a request that has no token.
	//mutate:false TestAnswerWithoutTokenHidesNoFailedValidation
	if !hasLogin && !isTrouble(start, err) && time.Since(v.lastTrouble) < validationTrialDelay {
		v.latency.leave()
		return nil
	}
	v.lastTrouble = time.Time{}
	v.latency.end(start)
	if errors.Is(ctx.Err(), context.Canceled) {
		return err // the caller has stopped the check, so it says nothing about Keystone
	}
	// Every user may validate their own token, so a success says nothing about the tokens of others.
	if err != nil || !isValidationRejection(v.outageErr) {
		v.recordResultLocked(err)
	}
	return err
}

// WatchLogin checks the login at once, and again while Keystone is unavailable or refuses the login, until ctx ends.
// A node that is not ready gets no requests, and would otherwise never notice that the problem is solved.
// WatchLogin also checks after the time idle without a validation, so that the node notices an outage before its clients do.
func (k *KeystoneAuth) WatchLogin(ctx context.Context, idle time.Duration) {
	tick := time.Tick(loginCheckInterval)
	for isDue := true; ctx.Err() == nil; {
		//mutate:replace TestIdleNodeNoticesSilentAndSlowKeystone || k.validator.isCheckDue(idle) =>
		if isDue || k.validator.isCheckDue(idle) {
			isDue = k.CheckLogin(ctx) != nil
		}
		select {
		case <-tick:
		case <-ctx.Done():
		}
		select {
		case <-k.validator.loginCheck:
			isDue = true
		default:
		}
	}
}

// Probe updates Condition on a node without requests. It leaves failing logins to WatchLogin. Only the token of a user
// shows whether the service user has got its role, so Probe repeats the last validation that Keystone has forbidden.
func (k *KeystoneAuth) Probe(ctx context.Context) {
	v := k.validator
	v.mu.Lock()
	err := v.outageErr
	v.mu.Unlock()
	if isValidationRejection(err) {
		token := cmp.Or(v.refusedToken.Load(), new(secret.Text(k.client.provider.Token())))
		ctx, cancel := context.WithTimeout(ctx, validationTimeout)
		defer cancel()
		if _, err := k.client.requestValidation(ctx, token.Reveal(), ""); !isFailure(err) {
			v.mu.Lock()
			defer v.mu.Unlock()
			v.recordResultLocked(nil)
		}
	} else if err == nil {
		_ = k.checkLogin(ctx, true) // Condition has the result
	}
}

func isValidationRejection(err error) bool {
	var r *rejection
	return errors.As(err, &r) && !r.login
}

// recordResultLocked stores the result of a request to Keystone for Ready. It logs only changes.
func (v *validator) recordResultLocked(err error) {
	now, previousErr := time.Now(), v.outageErr
	if !isFailure(err) {
		v.outageErr, v.lastFailure, v.hasAnswered = nil, time.Time{}, true
		v.refusedToken.Store(nil)
		if previousErr != nil && !v.closed {
			v.log.Info("keystone validates tokens again")
		}
		return
	}
	if previousErr == nil {
		v.outageStart = now
	}
	v.outageErr, v.lastFailure = err, now
	if !isValidationRejection(err) {
		pause.Wake(v.loginCheck)
	}
	var previous, r *rejection
	errors.As(previousErr, &previous)
	refused := errors.As(err, &r)
	switch {
	case v.closed:
	case refused && (previous == nil || *previous != *r):
		v.log.Error("requests get 503, because Keystone refuses this node; the node tries again by itself", "error", r)
	case !refused && (previousErr == nil || previous != nil || dial.IsNews(previousErr, err)):
		v.log.Warn("keystone can't validate tokens", "error", err)
	}
}

// ShareAccountWith sets the function that counts the nodes with the same service user. The more nodes there are, the
// longer each node waits after a refused password.
func (k *KeystoneAuth) ShareAccountWith(countNodes func() int) {
	k.client.countNodes.Store(&countNodes)
}

// SetCredentials takes over the user, password, project and application credential of c, and nothing else.
func (k *KeystoneAuth) SetCredentials(c KeystoneConfig) {
	k.client.spare.Store(nil)
	k.client.setCredentials(k.withCredentials(c))
	pause.Wake(k.validator.loginCheck)
}

func (k *KeystoneAuth) withCredentials(c KeystoneConfig) KeystoneConfig {
	now := *k.client.config.Load()
	now.Username, now.Password, now.UserDomainName, now.UserDomainID = c.Username, c.Password, c.UserDomainName, c.UserDomainID
	now.ProjectName, now.ProjectDomainName, now.ProjectDomainID = c.ProjectName, c.ProjectDomainName, c.ProjectDomainID
	now.ApplicationCredentialID, now.ApplicationCredentialSecret = c.ApplicationCredentialID, c.ApplicationCredentialSecret
	return now
}
