package sqlstore

import (
	"context"
	"crypto/sha1"
	"database/sql"
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"time"
	"uuid"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

const (
	// clockMargin is the largest difference between the clocks of services, as Keystone's tokens permit.
	clockMargin = 10 * time.Minute
	// namesLife is the time after which the names are read again, without those of deleted images.
	namesLife     = 24 * time.Hour
	namesLoadTime = time.Minute
)

// diskNames finds images by the SHA-1 of their id, for which the database has no column. The names are read at the
// first use: about 50 MB for a million images. An unknown name may be that of a new image, so a search for it reads
// the images since the last one.
type diskNames struct {
	loading chan struct{} // holds one value while a caller reads all names

	mu     sync.Mutex
	ids    map[uint64]uuid.UUID // by the first 8 bytes of the SHA-1
	loaded time.Time
	newest time.Time // all images that were created before are in ids
}

func newDiskNames() *diskNames { return &diskNames{loading: make(chan struct{}, 1)} }

func (n *diskNames) find(sum [sha1.Size]byte) (id string, ok bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	u, ok := n.ids[binary.BigEndian.Uint64(sum[:])]
	if id = u.String(); !ok || sha1.Sum([]byte(id)) != sum {
		return "", false
	}
	return id, true
}

// nameID returns the key and the value of an id. ok: it has the form that Glance creates.
func nameID(id string) (name uint64, u uuid.UUID, ok bool) {
	u, err := uuid.Parse(id)
	sum := sha1.Sum([]byte(id))
	return binary.BigEndian.Uint64(sum[:]), u, err == nil && u.String() == id
}

// add adds the ids of all images that were created since the last call, before now.
func (n *diskNames) add(ids []string, now time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, id := range ids {
		if name, u, ok := nameID(id); ok {
			n.ids[name] = u
		}
	}
	if now.After(n.newest) {
		n.newest = now
	}
}

func (n *diskNames) isLoaded() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.ids != nil && time.Since(n.loaded) < namesLife
}

// ImageBySHA1 returns the id of the image whose id has this SHA-1.
func (db *Disks) ImageBySHA1(ctx context.Context, sum [sha1.Size]byte) (id string, err error) {
	defer db.pool.Observe("image by sha1")()
	if err := db.loadDiskNames(ctx); err != nil {
		return "", db.pool.Wrap(ctx, "image by sha1", err)
	}
	if id, ok := db.diskNames.find(sum); ok {
		return id, nil
	}
	now := time.Now()
	db.diskNames.mu.Lock()
	since := db.diskNames.newest.Add(-clockMargin)
	db.diskNames.mu.Unlock()
	//mutate:replace TestConformance/sqlite/disks created_at >= ? => created_at < ?
	ids, err := engine.QueryStrings(ctx, db.pool, "SELECT id FROM images WHERE created_at >= ?", db.dialect.FormatTime(since))
	if err != nil {
		return "", db.pool.Wrap(ctx, "image by sha1", err)
	}
	db.diskNames.add(ids, now)
	if id, ok := db.diskNames.find(sum); ok {
		return id, nil
	}
	return "", image.Errorf(image.NotFound, "No image has this name in Nova's image cache.")
}

// loadDiskNames reads all ids once. Other callers wait. It continues when its client has left, because the next one
// needs them too.
func (db *Disks) loadDiskNames(ctx context.Context) error {
	n := db.diskNames
	if n.isLoaded() {
		return nil
	}
	select {
	case n.loading <- struct{}{}:
		defer func() { <-n.loading }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if n.isLoaded() {
		return nil
	}
	now := time.Now()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), namesLoadTime)
	defer cancel()
	ids := map[uint64]uuid.UUID{}
	for c, err := range engine.ReadRows(ctx, db.pool, "SELECT id FROM images WHERE deleted = 0 UNION ALL SELECT image_id FROM glimpse_holds") {
		if err != nil {
			return err
		}
		if name, u, ok := nameID(c[0].String); ok {
			ids[name] = u
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ids, n.loaded, n.newest = ids, now, now
	return nil
}

// ReadOrder returns the blocks that a boot reads.
func (db *Disks) ReadOrder(ctx context.Context, imageID string) ([]uint32, error) {
	defer db.pool.Observe("read order")()
	blocks, err := loadReadOrder(ctx, db.pool, imageID)
	return registry.StoredReadOrder(blocks), db.pool.Wrap(ctx, "read order", err)
}

func loadReadOrder(ctx context.Context, q engine.Querier, imageID string) (blocks []uint32, err error) {
	var b []byte
	err = q.QueryRowContext(ctx, "SELECT blocks FROM glimpse_read_orders WHERE image_id = ?", imageID).Scan(&b)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, nil
	}
	return registry.DecodeReadOrder(b), err
}

// SaveReadOrder merges the order of a boot with the stored one. Most boots change nothing.
func (db *Disks) SaveReadOrder(ctx context.Context, imageID string, blocks []uint32) error {
	blocks = blocks[:min(len(blocks), registry.MaxReadOrder)]
	old, err := loadReadOrder(ctx, db.pool, imageID)
	merged := registry.MergeReadOrder(old, blocks)
	if err != nil || slices.Equal(merged, old) {
		return db.pool.Wrap(ctx, "read order", err)
	}
	b := registry.EncodeReadOrder(merged)
	_, err = db.runStatement(ctx, "save read order", "INSERT INTO glimpse_read_orders (image_id, blocks) VALUES (?, ?)"+db.dialect.OnDuplicateKey("image_id", "blocks = ?"), imageID, b, b)
	return err
}
