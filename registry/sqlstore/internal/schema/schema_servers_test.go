//go:build servers

package schema_test

import (
	"net/url"
	"os"
	osexec "os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/internal/engine"
	"glimpse/registry/sqlstore/internal/schema"
	"glimpse/registry/sqlstore/sqltest"

	"github.com/google/go-cmp/cmp"
)

// Servers can refuse tables without a primary key: sql_require_primary_key in MySQL, and this variable in
// MariaDB.
func TestAllTablesHavePrimaryKeys(t *testing.T) {
	db := sqltest.Open(t, sqlstore.Config{URL: testenv.MariaDB(t)})
	if _, err := db.Pool.ExecContext(t.Context(), "SET GLOBAL innodb_force_primary_key = 1"); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if _, err := db.Pool.ExecContext(t.Context(), "SET GLOBAL innodb_force_primary_key = 0"); err != nil {
			t.Error(err)
		}
	}()
	if err := db.Sync(t.Context()); err != nil {
		t.Error(err)
	}
}

// glanceSync makes the schema with Glance's own tool.
func glanceSync(t *testing.T, raw string) {
	t.Helper()
	testenv.Need(t, "glance-manage")
	connection := "sqlite:///" + strings.TrimPrefix(raw, "sqlite:")
	if u, err := url.Parse(raw); err == nil && u.Scheme == "mysql" {
		u.Scheme, u.RawQuery = "mysql+pymysql", "charset=utf8"
		connection = u.String()
	}
	conf := filepath.Join(t.TempDir(), "glance.conf")
	text := "[database]\nconnection = " + strings.ReplaceAll(connection, "%", "%%") + "\n"
	testkit.Must(t, os.WriteFile(conf, []byte(text), 0o600))
	if out, err := osexec.CommandContext(t.Context(), "glance-manage", "--config-file", conf, "db_sync").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// plain has no characters that Glance's own tool stumbles over.
func plain(t *testing.T, engine string) string {
	if engine == "sqlite" {
		return "sqlite:" + filepath.Join(t.TempDir(), "r.db")
	}
	return dbtest.Engines[engine](t)
}

// describe lists the tables with their columns and indexes, without those of Glimpse.
func describe(t *testing.T, db *sqltest.Parts) []string {
	t.Helper()
	query := "SELECT CONCAT_WS('|', table_name, column_name, column_type, is_nullable, column_default, character_set_name, extra) FROM information_schema.columns WHERE table_schema = DATABASE()" +
		" UNION ALL SELECT CONCAT_WS('|', table_name, index_name, non_unique, seq_in_index, column_name) FROM information_schema.statistics WHERE table_schema = DATABASE()" +
		" UNION ALL SELECT CONCAT_WS('|', table_name, engine, table_collation) FROM information_schema.tables WHERE table_schema = DATABASE()" +
		" UNION ALL SELECT CONCAT_WS('|', table_name, constraint_name, referenced_table_name) FROM information_schema.referential_constraints WHERE constraint_schema = DATABASE()"
	if !db.Pool.HasServer() {
		query = "SELECT m.name || '|' || c.name || '|' || c.type || '|' || c.\"notnull\" || '|' || COALESCE(c.dflt_value, '') || '|' || c.pk FROM sqlite_master m, pragma_table_info(m.name) c WHERE m.type = 'table'" +
			" UNION ALL SELECT m.name || '|' || l.name || '|' || l.\"unique\" || '|' || i.seqno || '|' || i.name FROM sqlite_master m, pragma_index_list(m.name) l, pragma_index_info(l.name) i WHERE m.type = 'table'" +
			" UNION ALL SELECT m.name || '|' || f.\"table\" || '|' || f.\"from\" FROM sqlite_master m, pragma_foreign_key_list(m.name) f WHERE m.type = 'table'"
	}
	all, err := engine.QueryStrings(t.Context(), db.Pool, query)
	testkit.Must(t, err)
	all = slices.DeleteFunc(all, func(s string) bool {
		return strings.Contains(s, engine.TablePrefix) || strings.Contains(s, "sqlite_sequence")
	})
	slices.Sort(all)
	return all
}

func TestNewSchemaMatchesGlance(t *testing.T) {
	for engine := range dbtest.Engines {
		t.Run(engine, func(t *testing.T) {
			theirs := plain(t, engine)
			glanceSync(t, theirs)
			want := describe(t, sqltest.Open(t, sqlstore.Config{URL: theirs}))
			got := describe(t, sqltest.OpenSynced(t, sqlstore.Config{URL: plain(t, engine)}))
			if d := cmp.Diff(want, got); d != "" {
				t.Error(d)
			}
		})
	}
}

func TestGlanceSchemaIsUsedAndRestored(t *testing.T) {
	for engine := range dbtest.Engines {
		t.Run(engine, func(t *testing.T) {
			url := plain(t, engine)
			glanceSync(t, url)
			db := sqltest.Open(t, sqlstore.Config{URL: url})
			before, err := db.Pool.ListTables(t.Context(), db.Pool)
			testkit.Must(t, err)
			shape := describe(t, db)
			testkit.Must(t, db.Sync(t.Context()))
			added, err := db.Optimize(t.Context())
			if err != nil || len(added) != len(schema.Indexes) {
				t.Fatal(added, err)
			}
			if added, err := db.Optimize(t.Context()); err != nil || len(added) != 0 {
				t.Error(added, err)
			}
			name := "n"
			if _, err := db.Create(t.Context(), image.Image{ID: "i", Name: &name, Status: image.Queued, Visibility: image.Shared}); err != nil {
				t.Error(err)
			}
			testkit.Must(t, db.RemoveSchema(t.Context()))
			after, err := db.Pool.ListTables(t.Context(), db.Pool)
			testkit.Must(t, err)
			drop := func(s string) bool { return s == "sqlite_sequence" }
			slices.Sort(before)
			slices.Sort(after)
			if d := cmp.Diff(before, slices.DeleteFunc(after, drop)); d != "" {
				t.Error(d)
			}
			if d := cmp.Diff(shape, describe(t, db)); d != "" {
				t.Error(d)
			}
			if err := db.Sync(t.Context()); err != nil {
				t.Error(err)
			}
			if m, err := db.Get(t.Context(), "i"); err != nil || *m.Name != "n" || m.Version != 0 {
				t.Error(m, err)
			}
		})
	}
}

// A newer server has another default collation than the one that has created Glance's tables.
func TestTablesHaveCollationOfGlance(t *testing.T) {
	dbtest.RunOnServers(t, testTablesHaveCollationOfGlance)
}

func testTablesHaveCollationOfGlance(t *testing.T, url string) {
	db := sqltest.Open(t, sqlstore.Config{URL: url})
	glance := strings.ReplaceAll(db.Pool.Dialect.GlanceSchema(), "CHARSET=utf8mb3", "CHARSET=utf8mb3 COLLATE=utf8mb3_unicode_ci")
	if glance == db.Pool.Dialect.GlanceSchema() {
		t.Fatal("the tables have their usual collation")
	}
	testkit.Must(t, engine.RunStatements(t.Context(), db.Pool.DB, append(engine.SplitStatements(glance), "INSERT INTO alembic_version (version_num) VALUES ('"+schema.NewSchemaHead+"')")))
	testkit.Must(t, db.Sync(t.Context()))
	dbtest.Upload(t, db, "a", "key")
	if _, err := db.PurgeLeftovers(t.Context(), 0); err != nil {
		t.Error(err)
	}
}

func TestIndexesFitIntoOldRowFormats(t *testing.T) {
	for _, charset := range []string{"utf8mb3", "utf8mb4"} {
		t.Run(charset, func(t *testing.T) {
			dbtest.RunOnServers(t, func(t *testing.T, url string) {
				db := sqltest.OpenSynced(t, sqlstore.Config{URL: url})
				testkit.Must(t, db.RemoveSchema(t.Context()))
				for _, query := range []string{
					"ALTER TABLE images ROW_FORMAT=COMPACT, MODIFY name varchar(255) CHARACTER SET " + charset,
					"ALTER TABLE image_members ROW_FORMAT=COMPACT",
				} {
					if _, err := db.Pool.Exec(query); err != nil {
						t.Fatal(err)
					}
				}
				if added, err := db.Optimize(t.Context()); err != nil || len(added) != len(schema.Indexes) {
					t.Errorf("%v, %v", added, err)
				}
			})
		})
	}
}
