package engine_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/sqltest"
)

func TestErrorsDoNotContainPasswords(t *testing.T) {
	for _, url := range []string{
		"mysql://u:s3cret@127.0.0.1:1/db", "mysql://u:s3cret@127.0.0.1", "mysql://u:s3cret%zz@127.0.0.1:1/db",
		"postgres://u:s3cret@127.0.0.1:1/db", "s3cret", "mysql://u:s3cret@127.0.0.1:1/db?tls=s3cret",
		"mysql://u:p@127.0.0.1:port/s3cret", "sqlite:/nowhere/at/all/r.db",
	} {
		db, err := sqlstore.Open(t.Context(), sqlstore.Config{URL: url})
		if err == nil {
			t.Errorf("opened %s", url)
			_ = db.Close()
			continue
		}
		if s := fmt.Sprintf("%v %+v %#v", err, err, err); strings.Contains(s, "s3cret") {
			t.Error(s)
		}
	}
}

func TestUnreachableDatabaseIsUnavailable(t *testing.T) {
	_, err := sqlstore.Open(t.Context(), sqlstore.Config{URL: "mysql://u:p@127.0.0.1:1/db"})
	if image.KindOf(err) != image.Unavailable {
		t.Error(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Nanosecond)
	defer cancel()
	db := sqltest.OpenSynced(t, sqlstore.Config{URL: dbtest.Engines["sqlite"](t)})
	if _, err := db.List(ctx, registry.Query{Admin: true, Limit: 1}); image.KindOf(err) != image.Unavailable {
		t.Error(err)
	}
}
