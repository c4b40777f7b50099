package sqlstore

import (
	"cmp"
	"context"
	"time"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

// replacedRecordAge is the age from which the record of a stopped node gives way to that of another node.
const replacedRecordAge = time.Hour

// isLiveRecord is the condition for a record s and the row n of its node.
func (db *Nodes) isLiveRecord() string {
	//mutate:replace TestStoreWorkersAreLiveNodesOfZone AND n.epoch = s.epoch =>
	return "n.id = s.node AND n.epoch = s.epoch AND n.beat + n.ttl > " + db.dialect.CurrentTime()
}

// RecordStores replaces the records of a node.
func (db *Nodes) RecordStores(ctx context.Context, node string, records []registry.StoreRecord) error {
	for _, r := range records {
		err := cmp.Or(registry.CheckText("A store's id", r.Store, 255), registry.CheckText("A store's zone", r.Zone, 255),
			registry.CheckText("The node's name", r.NodeName, 255))
		if err != nil {
			return err
		}
	}
	return db.write(ctx, "record stores", func(w *writer) error {
		w.Exec("DELETE FROM glimpse_zoned_stores WHERE node = ?", node)
		for _, r := range records {
			// Nodes that get a new id at each start would fill the table. A node that returns writes its records again.
			//mutate:replace TestStoresAndNodesKeepRecordsOfOthers store = ? AND in_zone => ? <> '' AND in_zone
			w.Exec("DELETE FROM glimpse_zoned_stores WHERE store = ? AND in_zone <= ? AND recorded < "+db.dialect.CurrentTime()+" - ?"+
				" AND node NOT IN (SELECT id FROM glimpse_nodes)", r.Store, r.InZone, replacedRecordAge.Microseconds())
			w.Exec("INSERT INTO glimpse_zoned_stores (node, store, node_name, epoch, zone, in_zone, description, recorded) VALUES ("+
				engine.Placeholders(7)+", "+db.dialect.CurrentTime()+")", node, r.Store, r.NodeName, r.Epoch, r.Zone, r.InZone, r.Description)
		}
		return nil
	})
}

// StoreRecords returns the records of all nodes.
func (db *Nodes) StoreRecords(ctx context.Context) ([]registry.StoreRecord, error) {
	defer db.pool.Observe("store records")()
	all, err := engine.QueryRows(ctx, db.pool, func(c []engine.Cell) (registry.StoreRecord, error) {
		return registry.StoreRecord{
			Store: c[0].String, Zone: c[1].String, Node: c[2].String, NodeName: c[3].String, Epoch: uint32(c[4].Int()),
			InZone: c[5].Int() != 0, Description: c[6].String, Live: c[7].String != "",
		}, nil
	}, "SELECT s.store, s.zone, s.node, s.node_name, s.epoch, s.in_zone, s.description, n.id FROM glimpse_zoned_stores s"+
		" LEFT JOIN glimpse_nodes n ON "+db.isLiveRecord()+" ORDER BY s.store, s.in_zone DESC, s.recorded DESC, s.node")
	return all, db.pool.Wrap(ctx, "store records", err)
}

// StoreWorkers returns the nodes that can work on a store now.
func (db *Nodes) StoreWorkers(ctx context.Context, store string) ([]registry.NodeRow, error) {
	defer db.pool.Observe("store workers")()
	all, err := engine.QueryRows(ctx, db.pool, parseNode, "SELECT "+nodeColumns+" FROM glimpse_zoned_stores s JOIN glimpse_nodes n ON "+
		//mutate:replace TestStoresAndNodesKeepRecordsOfOthers s.store = ? AND => ? <> '' AND
		db.isLiveRecord()+" WHERE s.store = ? AND s.in_zone = 1 AND n.role <> 'client' ORDER BY n.state = 'draining', n.id", store)
	return all, db.pool.Wrap(ctx, "store workers", err)
}

// ForgetStore removes the records of a store.
func (db *Nodes) ForgetStore(ctx context.Context, store string) error {
	return db.write(ctx, "forget store", func(w *writer) error {
		c := w.Row("SELECT s.node_name FROM glimpse_zoned_stores s JOIN glimpse_nodes n ON "+db.isLiveRecord()+" WHERE s.store = ?", store)
		if c != nil {
			return image.Errorf(image.Conflict, "The node %s runs with the store %s in its configuration.", c[0].String, store)
		}
		if w.Exec("DELETE FROM glimpse_zoned_stores WHERE store = ?", store) == 0 {
			return image.Errorf(image.NotFound, "No node has recorded a store %q.", store)
		}
		//mutate:delete TestStoreIsForgottenOnlyWithoutRunningNodes
		w.Exec("DELETE FROM glimpse_keep_rules WHERE store = ?", store)
		// No node is left that would claim these jobs and find them unwanted.
		//mutate:delete TestStoreIsForgottenOnlyWithoutRunningNodes
		//mutate:replace TestStoresAndNodesKeepRecordsOfOthers state = ? AND => ? <> '' AND
		w.Exec("DELETE FROM "+copyJobTable+" WHERE state = ? AND store = ?", string(registry.CopyByRule), store)
		return nil
	})
}
