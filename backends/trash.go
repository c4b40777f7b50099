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
