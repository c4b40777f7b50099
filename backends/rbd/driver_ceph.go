//go:build ceph

package rbd

import (
	"context"
	"fmt"
	"syscall"

	"glimpse/backends"
	"glimpse/backends/driver"
	"glimpse/registry/base/dial"
)

var (
	_ driver.Owner            = (*Driver)(nil)
	_ driver.CredentialTester = (*Driver)(nil)
)

// Open opens the store.
func (r *Driver) Open(_ context.Context, _ string, common driver.CommonConfig) (backends.Store, error) {
	c := r.Config
	c.Limited = common.IsLimited()
	return Open(c)
}

// Check returns nil: Open contacts no monitor, and Resolve has checked the keys.
func (r *Driver) Check(driver.CommonConfig) error { return nil }

// Owns recognizes the images in the store's pool.
func (r *Driver) Owns() func(backends.Locator) bool { return r.Config.Owns() }

func (r *Driver) fsid() string { return r.FSID() }

// keyringUser is the part of a Store that a reload needs. In a trial, backends.As finds no *Store.
type keyringUser interface {
	Reconnect() error
	prepareKeyring() (tryNew, tryOld func(context.Context) error)
}

// UpdateCredentials implements driver.CredentialUpdater.
func (r *Driver) UpdateCredentials(running backends.Store) error {
	s, ok := backends.As[keyringUser](running)
	if !ok {
		return driver.ErrOtherStore
	}
	return s.Reconnect()
}

// PrepareCredentials implements driver.CredentialTester. The key is in Ceph's files, so each reload tests it.
func (r *Driver) PrepareCredentials(running backends.Store) (tryNew, tryOld func(context.Context) error) {
	s, ok := backends.As[keyringUser](running)
	if !ok {
		return nil, nil
	}
	return s.prepareKeyring()
}

func (s *Store) prepareKeyring() (tryNew, tryOld func(context.Context) error) {
	c := s.currentCluster()
	if c == nil { // only a connection remembers the previous key
		return nil, nil
	}
	c.release()
	tryNew = func(ctx context.Context) error {
		_, err := s.callBlocking(ctx, func() (none struct{}, _ error) {
			conn, err := connectCluster(s.cfg, oneThread)
			if err == nil {
				conn.Shutdown()
			}
			return none, err
		}, nil)
		if err == nil || ctx.Err() != nil || errnoOf(err) == syscall.ETIMEDOUT {
			return err
		}
		return fmt.Errorf("%w: %w", dial.NoLogin, err) // Ceph has many codes for a wrong, broken or missing key
	}
	return tryNew, func(ctx context.Context) error {
		_, err := s.callBlocking(ctx, func() (any, error) {
			c, err := s.acquire(ctx)
			if err != nil {
				return nil, err
			}
			defer c.release()
			return c.conn.GetClusterStats()
		}, nil)
		if err != nil { // a connection that can't renew its ticket fails like one in an outage
			return dial.NoLogin
		}
		return nil
	}
}
