//go:build !ceph

package open

import (
	"context"
	"errors"

	"glimpse/backends"
)

var errNoRBD = errors.New("this build does not support the type rbd: use `make build-ceph` to build Glimpse with librbd")

// Open returns an error, because this build has no driver for Ceph.
func (r *RBD) Open(context.Context, string, CommonConfig) (backends.Store, error) {
	return nil, errNoRBD
}

// Check returns the same error as Open.
func (r *RBD) Check(CommonConfig) error { return errNoRBD }

func (r *RBD) fsid() string { return "" }
