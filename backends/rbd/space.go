//go:build ceph

package rbd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"glimpse/backends"
)

var _ backends.SpaceReporter = (*Store)(nil)

// poolUsage is a pool in the answer to "ceph df detail". The numbers are bytes before replication.
type poolUsage struct {
	Name  string
	Stats struct {
		Stored    int64
		Available int64 `json:"max_avail"`
		Quota     int64 `json:"quota_bytes"` // 0: none
	}
}

// Space returns the room in the pool that gets the data of new images, within its quota. The monitors have these numbers only
// in a cluster with a manager.
func (s *Store) Space(ctx context.Context) (free, total int64, err error) {
	pool, err := s.callBlocking(ctx, func() (poolUsage, error) { return s.readUsage(ctx) }, nil)
	if err != nil {
		return 0, 0, err
	}
	total = pool.Stats.Stored + pool.Stats.Available
	if pool.Stats.Quota > 0 {
		total = min(total, pool.Stats.Quota)
	}
	if total == 0 {
		return 0, 0, errors.ErrUnsupported
	}
	return max(total-pool.Stats.Stored, 0), total, nil
}

// readUsage blocks.
func (s *Store) readUsage(ctx context.Context) (poolUsage, error) {
	c, err := s.acquire(ctx)
	if err != nil {
		return poolUsage{}, err
	}
	defer c.release()
	dataPool, err := c.conn.GetConfigOption("rbd_default_data_pool")
	if err != nil {
		return poolUsage{}, err
	}
	text, _, err := c.conn.MonCommand([]byte(`{"prefix": "df", "detail": "detail", "format": "json"}`))
	if err != nil {
		return poolUsage{}, err
	}
	var answer struct{ Pools []poolUsage }
	if err := json.Unmarshal(text, &answer); err != nil {
		return poolUsage{}, fmt.Errorf("the usage of the pools: %w", err)
	}
	for _, pool := range answer.Pools {
		if pool.Name == cmp.Or(dataPool, s.cfg.Pool) {
			return pool, nil
		}
	}
	return poolUsage{}, errors.ErrUnsupported
}
