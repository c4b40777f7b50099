//go:build !ceph

package rbd

import (
	"context"
	"errors"

	"glimpse/backends"
	"glimpse/backends/driver"
)

var errNoRBD = errors.New("this build does not support the type rbd: use `make build-ceph` to build Glimpse with librbd")

// Open returns an error, because this build has no driver for Ceph.
func (r *Driver) Open(context.Context, string, driver.CommonConfig) (backends.Store, error) {
	return nil, errNoRBD
}

// Check returns the same error as Open.
func (r *Driver) Check(driver.CommonConfig) error { return errNoRBD }

func (r *Driver) fsid() string { return "" }
