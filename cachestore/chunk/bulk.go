package chunk

import "context"

type bulkKey struct{}

// WithBulk tells sources whether a read belongs to a download, for which the throughput counts. For other reads, such as those
// of a booting guest, the time to the first byte counts.
func WithBulk(ctx context.Context, bulk bool) context.Context {
	if IsBulk(ctx) == bulk {
		return ctx
	}
	return context.WithValue(ctx, bulkKey{}, bulk)
}

// IsBulk returns the value of WithBulk, or false.
func IsBulk(ctx context.Context) bool { return ctx.Value(bulkKey{}) == true }
