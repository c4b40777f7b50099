package registry

import "context"

// StoreRecord describes a store with a zone, as one node has configured it. It contains no secret.
type StoreRecord struct {
	Store, Zone    string
	Node, NodeName string
	Epoch          uint32 // of the node, when it wrote the record
	InZone         bool   // the node belongs to the store's zone
	Description    string // JSON
	// Live is true if the node still runs with this record. A node that went back to an earlier version has a later epoch.
	Live bool
}

// ZonedStores tells all nodes which stores belong to a zone, so that a node needs only the credentials of its own stores.
// Records stay when their nodes stop.
type ZonedStores interface {
	// RecordStores replaces the records of a node. It ignores the fields Node and Live of the records.
	RecordStores(ctx context.Context, node string, records []StoreRecord) error
	// StoreRecords returns all records by store. The first record of a store describes it: the latest one of a node in the
	// store's zone, or else the latest one.
	StoreRecords(ctx context.Context) ([]StoreRecord, error)
	// StoreWorkers returns the nodes that can work on a store now: live nodes of its zone that have recorded it since
	// their start. Draining nodes come last. A store without a zone has no workers.
	StoreWorkers(ctx context.Context, store string) ([]NodeRow, error)
	// ForgetStore removes the records and rules of a store. It returns NotFound without a record, and Conflict if one is live.
	ForgetStore(ctx context.Context, store string) error
}
