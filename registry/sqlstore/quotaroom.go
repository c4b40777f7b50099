package sqlstore

import "sync"

// quotaRoom avoids most counts of tags and members, because counting 10,000 rows takes longer than adding one. After a count,
// the next count is due when the image may have used 1/256 of its remaining quota. Each addition on any node raises the version
// of the record, so the quota stays exact. A Glance does not raise the version: with a quota above 256, its rows can exceed the
// quota.
type quotaRoom struct {
	mu     sync.Mutex
	counts map[quotaKey]quotaCount
}

type quotaKey struct {
	table, imageID string
	limit          int
}

type quotaCount struct {
	version int64 // of the record
	left    int64 // additions without another count
}

const maxQuotaKeys = 1000

// has reports whether an image needs no count at a version.
func (q *quotaRoom) has(k quotaKey, version int64) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	added := version - q.counts[k].version
	return added >= 0 && added < q.counts[k].left
}

func (q *quotaRoom) set(k quotaKey, c quotaCount) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.counts == nil || len(q.counts) == maxQuotaKeys {
		q.counts = map[quotaKey]quotaCount{}
	}
	q.counts[k] = c
}

// countForQuota returns the number of rows that an image has in a table, or 0 if the limit is far away. The image is locked.
func (w *writer) countForQuota(table, imageID string, limit int) int {
	if limit < 0 {
		return 0
	}
	k, version := quotaKey{table, imageID, limit}, int64(0)
	if limit > 256 {
		version = w.Value("SELECT version FROM glimpse_image_version WHERE image_id = ?", imageID).Int()
		if w.db.quotaRoom.has(k, version) {
			return 0
		}
	}
	n := int(w.Value("SELECT COUNT(*) FROM "+table+" WHERE image_id = ? AND "+live, imageID).Int())
	if left := (limit - n) / 256; left > 0 && w.Err() == nil {
		w.db.quotaRoom.set(k, quotaCount{version, int64(left)})
	}
	return n
}
