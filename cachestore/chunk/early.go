package chunk

import "context"

type earlyKey struct{}

// WithEarlyBytes marks a read whose receiver checks the data itself. The cache then sends a chunk while it arrives. The
// body still ends with an error if it has returned a wrong byte.
func WithEarlyBytes(ctx context.Context) context.Context {
	return context.WithValue(ctx, earlyKey{}, true)
}

// TakesEarlyBytes reports whether a read has the mark of WithEarlyBytes.
func TakesEarlyBytes(ctx context.Context) bool { return ctx.Value(earlyKey{}) != nil }
