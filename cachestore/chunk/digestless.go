package chunk

import "context"

type digestlessKey struct{}

// WithoutDigests marks a read whose caller checks the data in a cheaper way, and repeats the read without this mark
// after a mismatch. So the source needn't look for wrong chunks. The read follows the pace of a client, so the
// source refuses each location that is not InOwnFolder.
func WithoutDigests(ctx context.Context) context.Context {
	return context.WithValue(ctx, digestlessKey{}, true)
}

// NeedsDigests reports whether a read lacks the mark of WithoutDigests.
func NeedsDigests(ctx context.Context) bool { return ctx.Value(digestlessKey{}) == nil }
