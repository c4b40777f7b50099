package registry

import "context"

// NodeFile is a location with the node that wrote it to a folder of its own.
type NodeFile struct {
	ImageLocation
	Node string // id; "": none is noted
}

// NodeFiles finds the data that depends on single nodes.
type NodeFiles interface {
	// FilesOutside returns at most n locations after an id, in order. It skips deleted locations and the files of these
	// nodes. The node "" stands for locations without a node.
	FilesOutside(ctx context.Context, nodes []string, after int64, n int) ([]NodeFile, error)
	// Holder returns the node of a location, or "".
	Holder(ctx context.Context, locationID int64) (node string, err error)
	ObjectOwners(ctx context.Context, imageIDs []string) (ObjectOwners, error)
}
