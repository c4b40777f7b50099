package identity

import (
	"context"
	"errors"
	"fmt"
	"reflect"

	"glimpse/registry/base/dial"
)

// PrepareCredentials returns two tests: one of the credentials in c, and one of those in use. After a refusal, they
// return dial.NoLogin. Both are nil if there is nothing to test.
// An outage does not fail tryOld, so the node keeps its token.
//
// After tryNew, a refused login changes over to c at once if c works, so that no request fails.
func (k *KeystoneAuth) PrepareCredentials(c KeystoneConfig) (tryNew, tryOld func(context.Context) error) {
	old, next := *k.client.config.Load(), k.withCredentials(c)
	if old.OwnTokens || reflect.DeepEqual(authOptions(old), authOptions(next)) {
		return nil, nil
	}
	isOldRefused := false // in the last tryNew, which a node without requests may not have noticed yet
	tryNew = func(ctx context.Context) error {
		isOldRefused = false
		trial := newClient(next, k.client.http)
		err := trial.checkLogin(ctx)
		if token := k.client.provider.Token(); err == nil && token != "" { // another user needs a role for this
			_, err = trial.requestValidation(ctx, token, "")
		}
		if !isFailure(err) {
			return nil
		}
		k.client.spare.Store(&next)
		if _, refused := errors.AsType[*rejection](err); !refused {
			return err
		}
		if IsRefusedPassword(err) && !k.IsRefused() {
			// A success resets Keystone's count of refused passwords.
			isOldRefused = IsRefusedPassword(k.client.login(ctx, old))
		}
		return fmt.Errorf("%w: %w", dial.NoLogin, err)
	}
	return tryNew, func(context.Context) error {
		if isOldRefused || k.IsRefused() || k.client.config.Load() == &next {
			return dial.NoLogin
		}
		return nil
	}
}

// loginOrChangeOver tries the spare credentials if Keystone refuses those in use.
func (k *client) loginOrChangeOver(ctx context.Context, c *KeystoneConfig) error {
	err := k.login(ctx, *c)
	_, refused := errors.AsType[*rejection](err)
	if spare := k.spare.Load(); refused && spare != nil && spare != c && k.login(ctx, *spare) == nil {
		k.mu.Lock()
		defer k.mu.Unlock()
		if k.config.CompareAndSwap(c, spare) {
			k.loginErr, k.loginDelay = nil, 0
			k.refusal.Clear()
		}
		return nil
	}
	return err
}
