package search

import (
	"context"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/internal/engine"
)

func TestMain(m *testing.M) { testenv.Main(m) }

func openFinder(t *testing.T, url string) *Finder {
	pool, tables := dbtest.OpenPool(t, url)
	return New(pool, tables, func(ctx context.Context, q engine.Querier, imageID, project string) (image.Member, error) {
		row, err := engine.QueryRow(ctx, q, "SELECT 1 FROM image_members WHERE image_id = ? AND member = ?", imageID, project)
		if err == nil && row == nil {
			err = image.Errorf(image.NotFound, "no member")
		}
		return image.Member{}, err
	})
}
