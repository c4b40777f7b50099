package backends

import "context"

// TrashEmptier is an additional interface of stores in which a deleted object keeps its data while other data depends on it.
type TrashEmptier interface {
	// EmptyTrash frees the data of deleted objects on which nothing depends any more. It returns their number.
	EmptyTrash(ctx context.Context) (int, error)
}
