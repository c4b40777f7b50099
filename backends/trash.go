package backends

import "context"

// TrashEmptier is an additional interface of stores in which a deleted object keeps its data while other data depends on it.
type TrashEmptier interface {
	// EmptyTrash frees the data of deleted objects on which nothing depends any more. It returns their number.
	EmptyTrash(ctx context.Context) (int, error)
}

// ParentCounter is an additional interface of the same stores.
type ParentCounter interface {
	// CountParents returns the number of deleted objects on which other data still depends.
	CountParents(ctx context.Context) (int, error)
}

// VersionKeeper is an additional interface of stores whose server can keep deleted objects as versions.
type VersionKeeper interface {
	// DescribeVersions returns a warning with its remedy if deletions free no space, and else "". Call it after a
	// deletion, which may be the only way to find that out.
	DescribeVersions(ctx context.Context) string
}
