package s3

import (
	"context"
	"errors"
	"fmt"

	"glimpse/backends"
	"glimpse/backends/driver"
	"glimpse/registry/base/dial"
	"glimpse/registry/base/secret"
	"glimpse/registry/base/settings"

	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// Driver contains the keys of the type s3.
type Driver struct {
	Config
}

var (
	_ driver.Owner            = (*Driver)(nil)
	_ driver.CredentialTester = (*Driver)(nil)
)

// Resolve adds the region and checks the other keys.
func (c *Driver) Resolve(driver.Dirs) error {
	k := c.driverConfig(driver.CommonConfig{})
	k.CAFile = "" // the file may not exist yet
	s, err := Open(k)
	if err != nil {
		return err
	}
	c.Region = s.Region()
	return s.Close()
}

// Open opens the store.
func (c *Driver) Open(_ context.Context, _ string, common driver.CommonConfig) (backends.Store, error) {
	return Open(c.driverConfig(common))
}

func (c *Driver) driverConfig(common driver.CommonConfig) Config {
	k := c.Config
	k.PartSize = settings.Size(common.RoundPartSize(c.PartSize, MinPart))
	k.Timeout, k.Retries, k.Limited = common.Timeout, common.Retries, common.IsLimited()
	return k
}

// keyUser is the part of a Store that a reload needs. In a trial, backends.As finds no *Store.
type keyUser interface {
	SetKeys(access, secret secret.Text) error
	prepareKeys(access, secret string) (tryNew, tryOld func(context.Context) error)
}

// UpdateCredentials implements driver.CredentialUpdater.
func (c *Driver) UpdateCredentials(running backends.Store) error {
	s, ok := backends.As[keyUser](running)
	if !ok {
		return driver.ErrOtherStore
	}
	return s.SetKeys(c.AccessKey, c.SecretKey)
}

// PrepareCredentials implements driver.CredentialTester.
func (c *Driver) PrepareCredentials(running backends.Store) (tryNew, tryOld func(context.Context) error) {
	s, ok := backends.As[keyUser](running)
	if !ok {
		return nil, nil
	}
	return s.prepareKeys(c.AccessKey.Reveal(), c.SecretKey.Reveal())
}

func (s *Store) prepareKeys(access, secret string) (tryNew, tryOld func(context.Context) error) {
	old := s.keys.Load()
	if old.access == access && old.secret == secret {
		return nil, nil
	}
	try := func(c *s3.Client) func(context.Context) error {
		return func(ctx context.Context) error {
			_, err := s.callAPI(ctx, s.config.Timeout, c.HeadBucket, &s3.HeadBucketInput{Bucket: &s.config.Bucket})
			switch {
			case errors.Is(err, errRefused), isDenied(err):
				return fmt.Errorf("s3: %w", dial.NoLogin)
			case errors.Is(err, backends.ErrNotFound): // the first upload may create the bucket
				return nil
			}
			return err
		}
	}
	return try(s.newClient(access, secret)), try(old.client)
}

// Owns recognizes the objects in the store's bucket.
func (c *Driver) Owns() func(backends.Locator) bool {
	return c.driverConfig(driver.CommonConfig{}).Owns()
}

// Properties returns those of Glance for an S3 store.
func (c *Driver) Properties() map[string]any {
	return map[string]any{
		"s3_store_large_object_size": int64(c.PartSize), "s3_store_large_object_chunk_size": int64(c.PartSize), "s3_store_thread_pools": 1,
	}
}

// Place returns the endpoint and the bucket.
func (c *Driver) Place() driver.Place {
	return driver.Place{Server: driver.PublicPart(c.Endpoint), Container: c.Bucket, Former: c.FormerBuckets}
}

// OwnsAt recognizes the objects in the bucket of a place.
func (*Driver) OwnsAt(p driver.Place) func(backends.Locator) bool {
	return Config{Endpoint: p.Server, Bucket: p.Container, FormerBuckets: p.Former}.Owns()
}
