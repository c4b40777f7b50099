package s3

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"testing"

	"glimpse/backends"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/base/secret"
)

func TestMain(m *testing.M) {
	testenv.Main(m)
}

var buckets atomic.Int64

// config returns a configuration with a new bucket.
func config(endpoint, access, key string) Config {
	return Config{
		Endpoint: endpoint, AccessKey: secret.Text(access), SecretKey: secret.Text(key),
		Bucket: fmt.Sprintf("bucket-%d", buckets.Add(1)), CreateBucket: true,
		PartSize: MinPart, ConditionalWrites: On, Retries: 3, LocationCredentials: true,
	}
}

func openStore(t *testing.T, c Config) *Store {
	t.Helper()
	s, err := Open(c)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func read(ctx context.Context, s backends.Store, at backends.Locator, validator string, off, n int64) ([]byte, error) {
	r, err := s.Open(ctx, at, validator, off, n)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}
