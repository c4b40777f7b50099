package node

import (
	"context"
	"sync/atomic"
	"time"

	"glimpse/cmd/glimpse/node/storage"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/registry/base/pause"
	"glimpse/registry/sqlstore"
)

const (
	recordsInterval = 10 * time.Second // between two checks of a running node
	recordsPatience = 2 * time.Second  // for the checks at the start and at the stop
)

// recordsWatch notices a database that has lost the records of the images. The node stays in service, as it does for a
// deliberate new start. Only one goroutine at a time checks.
type recordsWatch struct {
	areGone atomic.Bool
	trace   sqlstore.Trace
	isSaved bool // this process has written the trace to data_dir
}

// watchRecords leaves out the nodes on hypervisors, because thousands of them would only repeat the same question.
func (s *imageService) watchRecords(ctx context.Context) error {
	if s.config.Node.Role == "client" {
		return nil
	}
	s.health.records.trace = storage.ReadTrace(s.config)
	s.checkRecords(ctx, recordsPatience)
	s.inBackground(func(ctx context.Context) {
		for pause.For(ctx, recordsInterval) == nil {
			s.checkRecords(ctx, recordsInterval)
		}
	})
	s.onClose(func(ctx context.Context) error {
		if !s.isDataFolderSick() { // otherwise the last check may still wait for the folder
			s.checkRecords(ctx, recordsPatience) // for the images of the last seconds
		}
		return nil
	})
	return nil
}

// checkRecords keeps its last result during an outage of the database.
func (n *Node) checkRecords(ctx context.Context, patience time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	w := &n.health.records
	if reachable, _ := n.databaseState(); !reachable {
		return
	}
	r, err := n.db.Settings.CheckRecords(ctx, w.trace)
	if err != nil {
		return
	}
	// The node has started with tables, and users may have added images since the last check.
	if !r.HasTables && !r.AreGone {
		r.AreGone, r.Trace = true, sqlstore.Trace{Newest: time.Now().Add(-time.Second)}
	}
	if wereGone := w.areGone.Swap(r.AreGone); r.AreGone && !wereGone {
		n.log.ErrorContext(ctx, "the database has lost its records", "problem", diagnosis.LostRecords.Text())
	}
	_ = n.db.Settings.ShareRecords(ctx, r) // the next check tries again
	w.trace, w.isSaved = r.Trace, w.isSaved && w.trace == r.Trace
	if !w.isSaved && !n.isDataFolderSick() {
		w.isSaved = storage.WriteTrace(n.config, w.trace) == nil
	}
}
