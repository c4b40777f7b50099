package chunk

import "context"

// StoredCopy is the data of an object in another store.
type StoredCopy struct {
	Store     string
	IsLighter bool // the operator prefers the store of the object
	// Resolve returns the object for requests. It fails unless both objects have the same manifest.
	Resolve func(ctx context.Context) (Object, error)
}

// CopyFinder is an origin that may have the data of an object in several stores.
type CopyFinder interface {
	// OtherCopies returns the copies in the order of preference.
	OtherCopies(ctx context.Context, o Object) ([]StoredCopy, error)
}
