//go:build servers

package sqlstore

import (
	"testing"

	"glimpse/bench/testenv"
	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/dbtest"
)

func TestTasksOfImageReadNoOtherTasks(t *testing.T) {
	db := openSyncedDB(t, Config{URL: testenv.MariaDB(t)})
	dbtest.ExecAll(t, db.pool, "INSERT INTO tasks (id, type, status, owner, image_id, expires_at, created_at, deleted)"+
		" SELECT seq, 'import', 'success', 'p1', seq, NOW() + INTERVAL 1 DAY, NOW(), 0 FROM seq_1_to_1000",
		"ANALYZE TABLE tasks")
	for _, owner := range []string{"", "p1"} {
		rows := countRowsRead(t, db, func() {
			all, err := db.ImportTasks.Tasks(t.Context(), registry.TaskQuery{ImageID: "7", Owner: owner, Limit: 1000})
			if err != nil || len(all) != 1 {
				t.Errorf("got %v, %v", all, err)
			}
		})
		if rows == 0 || rows > 5 {
			t.Errorf("owner %q: the server has read %d rows", owner, rows)
		}
	}
}
