//go:build servers

package engine_test

import (
	"fmt"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/sqltest"
)

func TestServerWithoutAutocommitKeepsWrites(t *testing.T) {
	t.Parallel()
	c := sqlstore.Config{URL: testenv.MariaDBWithOptions(t, "--autocommit=0")}
	db := sqltest.Open(t, c)
	testkit.Must(t, db.Sync(t.Context()))
	m := dbtest.CreateImage(t, db, dbtest.NewQueuedImage())
	testkit.Must(t, db.SaveReadOrder(t.Context(), m.ID, []uint32{7})) // needs no transaction
	order, err := sqltest.Open(t, c).ReadOrder(t.Context(), m.ID)
	if err != nil || len(order) != 1 {
		t.Errorf("another node reads %v, %v", order, err)
	}
}

func TestBinaryLogOfStatementsIsNamed(t *testing.T) {
	t.Parallel()
	c := sqlstore.Config{URL: testenv.MariaDBWithOptions(t, "--log-bin=log", "--binlog-format=MIXED")}
	admin := sqltest.Open(t, c)
	testkit.Must(t, admin.Sync(t.Context()))
	for format, isRefused := range map[string]bool{"ROW": false, "MIXED": false, "STATEMENT": true} {
		dbtest.ExecAll(t, admin.Pool, "SET GLOBAL binlog_format = "+format)
		db, err := sqlstore.Open(t.Context(), c)
		testkit.Must(t, err)
		_, ofWrite := db.Images.Create(t.Context(), dbtest.NewQueuedImage())
		for _, err := range []error{db.CheckBinaryLog(t.Context()), ofWrite} {
			if (err != nil) != isRefused || strings.Contains(fmt.Sprint(err), "binlog_format = ROW") != isRefused {
				t.Errorf("%s: %v", format, err)
			}
		}
		testkit.Must(t, db.Close())
	}
}

func TestBinaryLogWithoutThisDatabaseIsNoFault(t *testing.T) {
	t.Parallel()
	url := testenv.MariaDBWithOptions(t, "--log-bin=log", "--binlog-format=STATEMENT", "--binlog-do-db=other")
	db := sqltest.Open(t, sqlstore.Config{URL: url})
	testkit.Must(t, db.Sync(t.Context()))
	dbtest.CreateImage(t, db, dbtest.NewQueuedImage())
	testkit.Must(t, db.CheckBinaryLog(t.Context()))
}
