package sqlstore

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"

	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/engine"
)

// Each node looks for uploads to clean twice a minute. Nearly all uploads are complete and in use, so a node reads only:
//
//   - the uploads that run or have failed
//   - the complete uploads with the lease dueLease, which they get when the data of their image may go
//   - the next walkedUploads of all uploads. This walk finds the images that Glance or an earlier version has deleted.
//
// These are only candidates. The conditions of UploadsToClean select among them, and ReapUpload decides.
const (
	dueLease      = -2
	walkedUploads = 100
)

// markUploadsDue makes all nodes look at the complete uploads of an image, until these uploads are clean.
func (w *writer) markUploadsDue(imageID string) {
	w.Exec("UPDATE glimpse_uploads SET lease_until = ? WHERE image_id = ? AND state = 'done'", dueLease, imageID)
}

// UploadsToClean returns expired uploads only after another lease.
func (db *Deletions) UploadsToClean(
	ctx context.Context, n int, within registry.StoreAccess,
) ([]registry.Upload, error) {
	defer db.pool.Observe("lapsed uploads")()
	candidates, err := db.candidateUploads(ctx)
	if err != nil {
		return nil, db.pool.Wrap(ctx, "lapsed uploads", err)
	}
	where := db.needsCleaning(within)
	all, err := db.queryUploads(ctx, db.pool, "SELECT "+db.dialect.KeepOrder()+uploadColumns+" FROM "+candidates+
		" LEFT JOIN images i ON i.id = u.image_id WHERE "+where.SQL+" ORDER BY u.id LIMIT ?", append(where.Args, max(n, 0))...)
	return all, db.pool.Wrap(ctx, "lapsed uploads", err)
}

// WaitingUploads does not advance the walk, so that UploadsToClean then finds the same uploads.
func (db *Deletions) WaitingUploads(ctx context.Context, after string, n int) ([]registry.Upload, error) {
	defer db.pool.Observe("lapsed uploads")()
	defer db.walkedUpload.Store(db.walkedUpload.Load())
	candidates, err := db.candidateUploads(ctx)
	if err != nil {
		return nil, db.pool.Wrap(ctx, "waiting uploads", err)
	}
	where := db.needsCleaning(registry.StoreAccess{})
	all, err := db.queryUploads(ctx, db.pool, "SELECT "+db.dialect.KeepOrder()+uploadColumns+" FROM "+candidates+
		" LEFT JOIN images i ON i.id = u.image_id WHERE "+where.SQL+" AND u.token > ? ORDER BY u.token LIMIT ?",
		append(where.Args, after, n)...)
	return all, db.pool.Wrap(ctx, "waiting uploads", err)
}

// AssignUpload corrects the store and the node of an upload.
func (db *Deletions) AssignUpload(ctx context.Context, up registry.Upload, store, node string) error {
	const query = "UPDATE glimpse_uploads SET store = ?, node = ? WHERE token = ? AND store = ? AND node = ?"
	_, err := db.runStatement(ctx, "assign upload", query, store, node, up.Token, up.Store, up.Node)
	return err
}

// candidateUploads returns the table u of the uploads to read. A command runs once, so it reads all uploads.
func (db *Deletions) candidateUploads(ctx context.Context) (string, error) {
	if u := db.user.Load(); u == nil || u.command {
		return "glimpse_uploads u", nil
	}
	walked, err := db.walkUploads(ctx)
	if err != nil {
		return "", err
	}
	queries := []string{
		"SELECT id FROM glimpse_uploads WHERE state IN ('live', 'failed', 'foreign', 'staged')",
		"SELECT id FROM glimpse_uploads WHERE state = 'done' AND lease_until = " + strconv.Itoa(dueLease),
		"SELECT (SELECT id FROM glimpse_uploads WHERE token = s.token) FROM glimpse_staged s",
	}
	if len(walked) > 0 {
		queries = append(queries, "SELECT id FROM glimpse_uploads WHERE id IN ("+strings.Join(walked, ", ")+")")
	}
	return "(" + strings.Join(queries, " UNION ") + ") c CROSS JOIN glimpse_uploads u ON u.id = c.id", nil
}

// walkUploads returns the ids of the next walkedUploads uploads. After the last upload, the walk continues with the first one.
// The walk begins at a random id, so that nodes and their restarts read different uploads.
func (db *Deletions) walkUploads(ctx context.Context) (ids []string, err error) {
	after := db.walkedUpload.Load()
	if after == 0 {
		if err := db.pool.QueryRowContext(ctx, "SELECT COALESCE(MAX(id), 0) FROM glimpse_uploads").Scan(&after); err != nil {
			return nil, err
		}
		after = rand.Int64N(after + 1)
	}
	start := after
	for _, side := range []string{"id > ?", "id <= ?"} {
		query := "SELECT id FROM glimpse_uploads WHERE " + side + " ORDER BY id LIMIT ?"
		for c, err := range engine.ReadRows(ctx, db.pool, query, start, walkedUploads-len(ids)) {
			if err != nil {
				return nil, err
			}
			after = c[0].Int()
			ids = append(ids, strconv.FormatInt(after, 10))
		}
		if len(ids) == walkedUploads {
			break
		}
	}
	db.walkedUpload.Store(after)
	return ids, nil
}

// needsCleaning selects the uploads u of images i for the reaper of a node.
func (db *Deletions) needsCleaning(within registry.StoreAccess) engine.Clause {
	var args []any
	here := ""
	if within.Stores != nil {
		here, args = " AND u.store"+engine.InList(within.Stores), engine.AppendStrings(args, within.Stores)
	}
	if len(within.LocalStores) > 0 {
		here += " AND (u.node = ? OR NOT u.store" + engine.InList(within.LocalStores) + ")"
		args = engine.AppendStrings(append(args, within.Node), within.LocalStores)
	}
	// Every node ends expired uploads, because their images wait. A replaced object is left to the nodes that can delete it:
	// the unused permission of another node would block the name of the object for a day.
	expired := fmt.Sprintf("u.state = 'live' AND u.lease_until < %s - %d", db.dialect.CurrentTime(), db.config.UploadLease.Microseconds())
	//mutate:replace proxy/images/operations.TestReaperOfAnotherNodeDoesNotBlockTheName " AND NOT (" + isReplacedObject => " AND NOT (1 = 0"
	onEveryNode := expired + " AND NOT (" + isReplacedObject + ")"
	// The data of an image with the status pending_delete must stay, and that of an image that hosts hold.
	ofDeletedImage := "(u.state = 'done' OR " + isReplacedObject + ") AND (i.id IS NULL OR i.deleted = 1 AND i.status <> 'pending_delete')" +
		andNo("glimpse_holds h WHERE h.image_id = u.image_id")
	const abandoned = "u.state = 'staged' AND (i.id IS NULL OR i.deleted = 1 OR i.status NOT IN ('uploading', 'importing'))"
	// An earlier version has ended these uploads, and did not know the tables.
	const halfClean = "u.state = 'clean' AND (SELECT COUNT(*) FROM glimpse_staged s WHERE s.token = u.token)" +
		" + (SELECT COUNT(*) FROM glimpse_names n WHERE n.token = u.token AND " + isUnsettledName + ") > 0"
	ended := strings.Join([]string{expired, "u.state IN ('failed', 'foreign')", ofDeletedImage, abandoned, halfClean}, " OR ")
	return engine.Clause{SQL: "(" + onEveryNode + " OR (" + ended + ")" + here + ")" + db.notWaiting(), Args: args}
}
