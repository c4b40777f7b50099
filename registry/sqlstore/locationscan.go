package sqlstore

import (
	"cmp"
	"context"
	"database/sql"
	"hash/maphash"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
	"glimpse/registry/sqlstore/internal/urlcipher"
)

// Before each deletion of an object, a search reads all locations, because their URLs have no index. Services that delete many
// objects share one scan instead. The scan decides nothing: it only tells the search which rows can name the object, and the search
// reads these rows as they are now. Glimpse and Glance never change the object of a row, except that of a reserved one.
const (
	// scanLifetime limits the time for which a search can miss a URL that an operator has changed with SQL.
	scanLifetime = time.Minute
	// ownScans is the number of searches before a shared scan, which sends all URLs to the node and therefore costs more.
	ownScans = 2
	// newestRows is the number of rows before the end of the scan that every search reads, together with all later rows. Another
	// server of a cluster may commit a row with a lower id after the scan.
	newestRows = 100
	// maxScanRows is the number of rows from which a search reads the whole table again.
	maxScanRows = 5000
)

// locationScan knows the keys of the objects that the rows of image_locations name.
type locationScan struct {
	began time.Time
	ended time.Time
	seed  maphash.Seed
	keys  []rowKey // sorted
	open  []int64  // rows whose object is unknown
	only  []string // the keys of a scanBatch; nil: the scan knows all keys, and deleted rows too
	// The scan says nothing about the rows after the anchor. If the anchor has another image, the table was replaced.
	anchor      int64
	anchorImage string
}

type rowKey struct {
	hash uint64
	row  int64
}

// sharedScans holds the scan of a process.
type sharedScans struct {
	current atomic.Pointer[locationScan]
	batches scanBatches
	turn    chan struct{} // its holder scans
	own     atomic.Int64  // searches without a shared scan since the time began
	began   atomic.Int64  // Unix time
}

func (s *sharedScans) valid() *locationScan {
	scan := s.current.Load()
	//mutate:false TestSharedScanExpires
	if scan != nil && time.Since(scan.ended) >= scanLifetime {
		s.current.CompareAndSwap(scan, nil)
		return nil
	}
	return scan
}

func (s *sharedScans) countOwn() {
	if now := time.Now().Unix(); now-s.began.Load() >= int64(scanLifetime/time.Second) {
		s.began.Store(now)
		s.own.Store(0)
	}
	s.own.Add(1)
}

func usesSharedScan(ctx context.Context) bool {
	return registry.IsBulkDeletion(ctx) || !registry.DeletionsBefore(ctx).IsZero()
}

// prepareScan makes a shared scan if many deletions need one. It runs before their transactions, which hold a connection and locks.
func (db *Deletions) prepareScan(ctx context.Context) error {
	s, recorded := &db.scans, registry.DeletionsBefore(ctx)
	isDue := func() bool {
		scan := s.valid()
		if !recorded.IsZero() {
			//mutate:replace proxy/images/operations.TestSeriesKeepsObjectThatAnotherImageUses || scan.began.Before(recorded) =>
			return scan == nil || scan.began.Before(recorded)
		}
		return scan == nil && s.own.Load() >= ownScans && time.Since(time.Unix(s.began.Load(), 0)) < scanLifetime
	}
	if !usesSharedScan(ctx) || !isDue() {
		return nil
	}
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-ctx.Done():
		return db.pool.Wrap(ctx, "scan locations", ctx.Err())
	}
	if !isDue() {
		return nil
	}
	scan, err := db.scanLocations(ctx, engine.Clause{SQL: "1 = 1"})
	if err == nil {
		s.current.Store(scan)
		s.own.Store(0)
	}
	return db.pool.Wrap(ctx, "scan locations", err)
}

// scanLocations also reads the rows that are not committed yet: they have their ids already.
func (db *Deletions) scanLocations(ctx context.Context, which engine.Clause) (*locationScan, error) {
	defer db.pool.Observe("scan locations")()
	began := time.Now()
	//mutate:replace TestSharedScanSeesUncommittedLocation LevelReadUncommitted => LevelReadCommitted
	tx, err := db.pool.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadUncommitted, ReadOnly: true})
	if err != nil {
		return nil, err
	}
	defer func() { _ = tx.Rollback() }() // it has written nothing
	scan := &locationScan{seed: maphash.MakeSeed(), began: began}
	//mutate:replace TestSharedScanFindsLaterLocations newestRows => 0
	anchor, err := engine.QueryRow(ctx, tx, "SELECT id, image_id FROM image_locations ORDER BY id DESC LIMIT 1 OFFSET ?", newestRows)
	if err != nil {
		return nil, err
	}
	if anchor != nil {
		scan.anchor, scan.anchorImage = anchor[0].Int(), anchor[1].String
	}
	query := "SELECT l.id, l.value, " + usedLocations + " FROM image_locations l WHERE " + which.SQL + " AND l.id <= ?"
	for c, err := range engine.ReadRows(ctx, tx, query, append(which.Args, scan.anchor)...) {
		if err != nil {
			return nil, err
		}
		url := db.urlCipher.Decrypt(c[1].String)
		//mutate:replace TestSharedScanFindsLaterLocations url == reservedURL || =>
		//mutate:replace TestSharedScanKeepsDataOfUndecryptableLocation urlcipher.IsEncrypted(url) => false
		if url == reservedURL || urlcipher.IsEncrypted(url) && c[2].Bool() {
			scan.open = append(scan.open, c[0].Int())
			continue
		}
		scan.keys = append(scan.keys, rowKey{scan.hash(url), c[0].Int()})
	}
	slices.SortFunc(scan.keys, func(a, b rowKey) int { return cmp.Compare(a.hash, b.hash) })
	scan.ended = time.Now()
	return scan, nil
}

// hash is the same for all URLs that may name one object; see image.Location.MayShareObject.
func (s *locationScan) hash(url secret.Text) uint64 {
	return maphash.String(s.seed, image.ParseObject(url).Key)
}

// rowsOf returns the rows up to the anchor that may name the object.
func (s *locationScan) rowsOf(url secret.Text) []int64 {
	hash, rows := s.hash(url), slices.Clone(s.open)
	i, _ := slices.BinarySearchFunc(s.keys, hash, func(k rowKey, hash uint64) int { return cmp.Compare(k.hash, hash) })
	for ; i < len(s.keys) && s.keys[i].hash == hash; i++ {
		rows = append(rows, s.keys[i].row)
	}
	return rows
}

// scannedRows returns a condition on the locations l that includes all rows of the object. Without a usable scan, that is all rows.
// batch may be nil.
func (w *writer) scannedRows(url secret.Text, batch *locationScan) engine.Clause {
	all, shared := engine.Clause{SQL: "1 = 1"}, &w.db.scans
	scan := shared.valid()
	//mutate:false TestSingleDeletionReadsAllLocations
	if !usesSharedScan(w.Ctx) {
		if scan = batch; scan == nil || !slices.Contains(scan.only, image.ParseObject(url).Key) {
			return all
		}
	}
	//mutate:false TestSharedScanEndsWithItsTable
	if scan != nil && w.Value("SELECT image_id FROM image_locations WHERE id = ?", scan.anchor).String != scan.anchorImage {
		shared.current.CompareAndSwap(scan, nil)
		scan = nil
	}
	if scan == nil {
		shared.countOwn()
		return all
	}
	rows := scan.rowsOf(url)
	if len(rows) > maxScanRows {
		return all
	}
	ids := []string{"0"}
	for _, row := range rows {
		ids = append(ids, strconv.FormatInt(row, 10))
	}
	//mutate:replace TestSharedScanFindsLaterLocations l.id > ? => 0 > ?
	return engine.Clause{SQL: "(l.id IN (" + strings.Join(ids, ", ") + ") OR l.id > ?)", Args: []any{scan.anchor}}
}
