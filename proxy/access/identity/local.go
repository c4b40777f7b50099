package identity

import (
	"context"
	"errors"

	"glimpse/registry/base/loopback"
	"glimpse/registry/image"
)

// Local is None for root, the user of the node and its group. It refuses the other accounts of the machine.
func Local() Authenticator { return local{guard: loopback.NewGuard()} }

type local struct {
	none
	guard *loopback.Guard
}

func (l local) Authenticate(ctx context.Context, r Request) (Identity, error) {
	err := l.guard.CheckClient(ctx, r.Conn.LocalAddr(), r.Conn.RemoteAddr())
	if _, ok := errors.AsType[*loopback.Refusal](err); ok {
		return Identity{}, image.Errorf(image.Forbidden, "With auth.mode local, %v.", err)
	}
	if err != nil {
		return Identity{}, image.Wrap(image.Unavailable, err, "The node can't find the account of the caller.")
	}
	return l.none.Authenticate(ctx, r)
}
