package open

import (
	"context"

	"glimpse/backends"
	"glimpse/backends/s3"
)

// S3 contains the keys of the type s3.
type S3 struct {
	s3.Config
}

// Resolve adds the region and checks the other keys.
func (c *S3) Resolve(Dirs) error {
	k := c.driverConfig(CommonConfig{})
	k.CAFile = "" // the file may not exist yet
	s, err := s3.Open(k)
	if err != nil {
		return err
	}
	c.Region = s.Region()
	return s.Close()
}

// Open opens the store.
func (c *S3) Open(_ context.Context, _ string, common CommonConfig) (backends.Store, error) {
	return s3.Open(c.driverConfig(common))
}

func (c *S3) driverConfig(common CommonConfig) s3.Config {
	k := c.Config
	k.PartSize = Size(common.roundPartSize(c.PartSize, s3.MinPart))
	k.Timeout, k.Retries = common.Timeout, common.Retries
	return k
}

func (c *S3) updateCredentials(running backends.Store) error {
	s, ok := backends.As[interface {
		SetKeys(access, secret backends.Secret) error
	}](running)
	if !ok {
		return errOtherStore
	}
	return s.SetKeys(c.AccessKey, c.SecretKey)
}

// Owns recognizes the objects in the store's bucket.
func (c *S3) Owns() func(backends.Locator) bool { return c.driverConfig(CommonConfig{}).Owns() }

// Properties returns those of Glance for an S3 store. Glimpse sends the parts one after another.
func (c *S3) Properties() map[string]any {
	return map[string]any{
		"s3_store_large_object_size": int64(c.PartSize), "s3_store_large_object_chunk_size": int64(c.PartSize), "s3_store_thread_pools": 1,
	}
}

// Place returns the endpoint and the bucket.
func (c *S3) Place() Place {
	return Place{Server: publicPart(c.Endpoint), Container: c.Bucket}
}

// OwnsAt recognizes the objects in the bucket of a place.
func (*S3) OwnsAt(p Place) func(backends.Locator) bool {
	return s3.Config{Endpoint: p.Server, Bucket: p.Container}.Owns()
}
