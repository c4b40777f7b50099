package backup_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/metadef"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/internal/backup"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/internal/engine"
	"glimpse/registry/sqlstore/internal/schema"
	"glimpse/registry/sqlstore/sqltest"

	"github.com/google/go-cmp/cmp"
	"github.com/klauspost/compress/zstd"
)

// fillTables creates records with unusual values in many tables.
func fillTables(t *testing.T, db *sqltest.Parts) {
	t.Helper()
	dbtest.Upload(t, db, "i1", "key")
	_, err := db.Update(t.Context(), "i1", func(m *image.Image) error {
		m.Properties = map[string]string{"quotes": "'\"`\\ \n%", "umlaut": "ü\x01", "kernel_id": "", "number": "1e5"}
		m.Tags = []string{"b", "a"}
		m.Visibility, m.Hidden = image.Shared, true
		return nil
	})
	content := registry.VerifiedContent{LocationID: 77, Algo: "sha512", Hash: "h", Size: 1 << 40, Key: "binary"}
	namespace, nerr := metadef.ParseNamespace([]byte(`{"namespace": "N", "owner": "p", "visibility": "private", "objects": [{"name": "o", "properties": {"x": {"title": "X", "type": "string"}}}],
		"tags": [{"name": "t"}], "resource_type_associations": [{"name": "A", "prefix": "a_"}]}`))
	err = errors.Join(err, nerr, db.SaveContent(t.Context(), content, [][]byte{{0xff, 0, '\'', '\\'}, {}}),
		db.AddEvents(t.Context(), []registry.Event{{ID: "e", Type: "image.update", Priority: "INFO", Subject: "i1", Time: time.Now(), Payload: []byte(`{}`)}}))
	for _, f := range []func() error{
		func() error { _, err := db.AddMember(t.Context(), "i1", "other", 5); return err },
		func() error { _, err := db.CreateNamespace(t.Context(), namespace); return err },
		func() error { _, err := db.InitSetting(t.Context(), "secret", "s"); return err },
	} {
		err = errors.Join(err, f())
	}
	testkit.Must(t, err)
}

func backUp(t *testing.T, db *sqltest.Parts) []byte {
	t.Helper()
	var file bytes.Buffer
	if _, err := db.Backup(t.Context(), &file); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

// listRows returns the rows of a backup in a stable order.
func listRows(t *testing.T, file []byte) (rows []string) {
	t.Helper()
	lines, err := backup.NewReader(bytes.NewReader(file))
	testkit.Must(t, err)
	defer lines.Close()
	table := backup.Table{}
	for {
		l, err := lines.Next()
		if errors.Is(err, io.EOF) {
			slices.Sort(rows)
			return rows
		}
		testkit.Must(t, err)
		if l.Table != nil {
			table = *l.Table
		}
		if l.Row != nil {
			rows = append(rows, fmt.Sprintf("%v %q", table, l.Row))
		}
	}
}

func TestBackupsMoveBetweenEngines(t *testing.T) {
	open := func(t *testing.T, url string) *sqltest.Parts {
		return sqltest.Open(t, sqlstore.Config{URL: url, EncryptionKey: dbtest.Key, EventTargets: dbtest.EventTargets})
	}
	for _, from := range dbtest.EngineNames() {
		old := open(t, dbtest.NewSyncedURL(t, from))
		fillTables(t, old)
		file := backUp(t, old)
		want := listRows(t, file)
		// The restored database remembers that other nodes know its images, and that the stores may have newer objects.
		restored := slices.Sorted(slices.Values(append(slices.Clone(want),
			`{glimpse_members [node confirmed since]} ["restored" "0" "0"]`, `{glimpse_setting [name value]} ["restored" "true"]`)))
		for _, to := range dbtest.EngineNames() {
			t.Run(strings.Join(slices.Compact([]string{from, to}), " to "), func(t *testing.T) {
				db := open(t, dbtest.Engines[to](t))
				r, err := db.Restore(t.Context(), bytes.NewReader(file), false)
				if err != nil || r.Rows != int64(len(want)) || r.Rows < 20 || r.UnreadableURLs != 0 {
					t.Fatalf("%+v, %v, want %d rows", r, err, len(want))
				}
				if d := cmp.Diff(restored, listRows(t, backUp(t, db))); d != "" {
					t.Error(d)
				}
				a, err := old.Get(t.Context(), "i1")
				b, berr := db.Get(t.Context(), "i1")
				if d := cmp.Diff(a, b); d != "" || err != nil || berr != nil {
					t.Error(d, err, berr)
				}
				if b, ok, err := db.ManifestSegment(t.Context(), "binary", 0); !ok || err != nil || !bytes.Equal(b, []byte{0xff, 0, '\'', '\\'}) {
					t.Errorf("%q, %v, %v", b, ok, err)
				}
				dbtest.Upload(t, db, "new", "new key") // gets new row numbers
			})
		}
	}
}

type writerFunc func(b []byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

// The database changes after the backup has read some of the tables.
func TestBackupShowsOneMoment(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db := sqltest.OpenSynced(t, sqlstore.Config{URL: url})
		dbtest.Upload(t, db, "old", "key")
		data := make([]byte, 1<<20) // more than the buffers hold
		_, _ = rand.NewChaCha8([32]byte{}).Read(data)
		testkit.Must(t, db.SaveContent(t.Context(), registry.VerifiedContent{LocationID: 5, Algo: "sha512", Hash: "h", Size: 1, Key: "large"}, [][]byte{data}))
		want := listRows(t, backUp(t, db))
		var file bytes.Buffer
		changed := false
		_, err := db.Backup(t.Context(), writerFunc(func(b []byte) (int, error) {
			if !changed {
				changed = true
				dbtest.Upload(t, db, "new", "new key")
				if _, err := db.Update(t.Context(), "old", func(m *image.Image) error { m.Status = image.Deleted; return nil }); err != nil {
					t.Error(err)
				}
			}
			return file.Write(b)
		}))
		testkit.Must(t, err)
		if d := cmp.Diff(want, listRows(t, file.Bytes())); d != "" {
			t.Errorf("%.2000s", d)
		}
		if cmp.Equal(want, listRows(t, backUp(t, db))) {
			t.Error("the database has not changed")
		}
	})
}

func TestRestoreKeepsExistingRecords(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		source := sqltest.OpenSynced(t, sqlstore.Config{URL: dbtest.Engines["sqlite"](t)})
		dbtest.Upload(t, source, "new", "key")
		file := bytes.NewReader(backUp(t, source))
		db := sqltest.OpenSynced(t, sqlstore.Config{URL: url})
		dbtest.Upload(t, db, "old", "key")
		_, err := db.Restore(t.Context(), file, false)
		if image.KindOf(err) != image.Conflict || !strings.Contains(err.Error(), "--replace") {
			t.Error(err)
		}
		if _, err := db.Get(t.Context(), "old"); err != nil {
			t.Error(err)
		}
		_, _ = file.Seek(0, io.SeekStart)
		if _, err := db.Restore(t.Context(), file, true); err != nil {
			t.Fatal(err)
		}
		if _, err := db.Get(t.Context(), "old"); image.KindOf(err) != image.NotFound {
			t.Error(err)
		}
		if _, err := db.Get(t.Context(), "new"); err != nil {
			t.Error(err)
		}
	})
}

func TestRestoreNeedsStoppedNodes(t *testing.T) {
	db := sqltest.OpenSynced(t, sqlstore.Config{URL: dbtest.Engines["sqlite"](t)})
	file := backUp(t, db)
	for _, step := range []struct {
		ttl  time.Duration
		kind image.Kind
	}{{time.Hour, image.Conflict}, {0, image.Internal}} {
		testkit.Must(t, db.ReportCachingNode(t.Context(), registry.CachingNode{ID: "n1", TTL: step.ttl}))
		if _, err := db.Restore(t.Context(), bytes.NewReader(file), true); image.KindOf(err) != step.kind || (err == nil) != (step.ttl == 0) {
			t.Errorf("%v: %v", step, err)
		}
	}
}

// checkUnchanged restores a file that must be refused with this text.
func checkUnchanged(t *testing.T, db *sqltest.Parts, file []byte, text string) {
	t.Helper()
	before := listRows(t, backUp(t, db))
	if _, err := db.Restore(t.Context(), bytes.NewReader(file), true); err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want %q", err, text)
	}
	if d := cmp.Diff(before, listRows(t, backUp(t, db))); d != "" {
		t.Error(d)
	}
}

func TestDamagedBackupChangesNothing(t *testing.T) {
	db := sqltest.OpenSynced(t, sqlstore.Config{URL: dbtest.Engines["sqlite"](t)})
	dbtest.Upload(t, db, "i1", "key")
	file := backUp(t, db)
	// repack changes the text in the file.
	repack := func(change func(text string) string) []byte {
		unzip, err := zstd.NewReader(bytes.NewReader(file))
		testkit.Must(t, err)
		defer unzip.Close()
		text, err := io.ReadAll(unzip)
		testkit.Must(t, err)
		var b bytes.Buffer
		zip, err := zstd.NewWriter(&b)
		if err == nil {
			_, err = io.WriteString(zip, change(string(text)))
		}
		testkit.Must(t, errors.Join(err, zip.Close()))
		return b.Bytes()
	}
	flipped := bytes.Clone(file)
	flipped[len(flipped)/2] ^= 1
	for name, damaged := range map[string][]byte{
		"empty":                 nil,
		"another file":          []byte("SQLite format 3\x00"),
		"cut":                   file[:len(file)/2],
		"a flipped bit":         flipped,
		"a changed text":        repack(func(s string) string { return strings.Replace(s, "file:///i1", "file:///i2", 1) }),
		"without its last line": repack(func(s string) string { return s[:strings.LastIndex(s, `{"sha256"`)] }),
		"a further line":        repack(func(s string) string { return s + "{}\n" }),
		"without a header":      backup.WriteBackup(t),
	} {
		t.Run(name, func(t *testing.T) { checkUnchanged(t, db, damaged, "the file is damaged") })
	}
}

func TestFailedRestoreChangesNothing(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db := sqltest.OpenSynced(t, sqlstore.Config{URL: url})
		dbtest.Upload(t, db, "i1", "key")
		lines := []backup.Line{{Header: &backup.Header{Format: 1}}, {Table: &backup.Table{Name: "glimpse_setting", Columns: []string{"name", "value"}}}}
		for i := range backup.LoadRows + 1 {
			lines = append(lines, backup.Line{Row: []any{fmt.Sprint(i % backup.LoadRows), "v"}})
		}
		checkUnchanged(t, db, backup.WriteBackup(t, lines...), "two records of the table glimpse_setting equal")
	})
}

func TestBackupOfUnknownTableIsRefused(t *testing.T) {
	db := sqltest.OpenSynced(t, sqlstore.Config{URL: dbtest.Engines["sqlite"](t)})
	dbtest.Upload(t, db, "i1", "key")
	header := backup.Line{Header: &backup.Header{Format: 1}}
	table := func(name, column string) backup.Line {
		return backup.Line{Table: &backup.Table{Name: name, Columns: []string{column}}}
	}
	row := backup.Line{Row: []any{"x"}}
	checkUnchanged(t, db, backup.WriteBackup(t, header, table("tasks` (id) VALUES (1); --", "id"), row), "the database lacks the table tasks`")
	checkUnchanged(t, db, backup.WriteBackup(t, header, table("images", "color"), row), "the database lacks the column color")
	checkUnchanged(t, db, backup.WriteBackup(t, backup.Line{Header: &backup.Header{Format: 1, GlimpseSchema: 10_000}}), "newer version")
	if _, err := db.Restore(t.Context(), bytes.NewReader(backup.WriteBackup(t, header, table("unused", "id"))), true); err != nil {
		t.Errorf("a missing table without rows: %v", err)
	}
}

func TestLocationsOfAnotherKeyAreCounted(t *testing.T) {
	source := sqltest.OpenSynced(t, sqlstore.Config{URL: dbtest.Engines["sqlite"](t), EncryptionKey: dbtest.Key})
	dbtest.Upload(t, source, "i1", "key")
	file := backUp(t, source)
	for k, want := range map[string]int64{"": 1, strings.Repeat("x", 16): 1, dbtest.Key: 0} {
		db := sqltest.Open(t, sqlstore.Config{URL: dbtest.Engines["sqlite"](t), EncryptionKey: k})
		if r, err := db.Restore(t.Context(), bytes.NewReader(file), false); err != nil || r.UnreadableURLs != want {
			t.Errorf("key %q: %+v, %v", k, r, err)
		}
	}
}

func TestBackupOfHalfRestoredDatabaseIsRefused(t *testing.T) {
	db := sqltest.OpenSynced(t, sqlstore.Config{URL: dbtest.Engines["sqlite"](t)})
	dbtest.Upload(t, db, "i1", "key")
	header := &backup.Header{Format: 1, GlanceSchema: []string{backup.IncompleteMark, "wallaby_contract01"}}
	checkUnchanged(t, db, backup.WriteBackup(t, backup.Line{Header: header}), "half-restored")
}

// After the way back from an upgrade, the database still has the tables of the later version.
func TestBackupOfLaterVersionsDatabaseIsRestored(t *testing.T) {
	later := []string{
		"CREATE TABLE glimpse_later (id int PRIMARY KEY)",
		"INSERT INTO " + schema.VersionTable + " (version_id, is_applied) VALUES (9999, 1)",
	}
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db := sqltest.OpenSynced(t, sqlstore.Config{URL: url})
		fillTables(t, db)
		known := listRows(t, backUp(t, db))
		testkit.Must(t, engine.RunStatements(t.Context(), db.Pool.DB, append(later, "INSERT INTO glimpse_later VALUES (1), (2)")))
		file := backUp(t, db)

		empty := sqltest.Open(t, sqlstore.Config{URL: dbtest.Engines["sqlite"](t)})
		r, err := empty.Restore(t.Context(), bytes.NewReader(file), false)
		if err != nil || r.LaterRows != 2 {
			t.Fatalf("%+v, %v", r, err)
		}
		restored := listRows(t, backUp(t, empty))
		if lost := slices.DeleteFunc(known, func(row string) bool { return slices.Contains(restored, row) }); len(lost) > 0 {
			t.Errorf("lost rows: %q", lost)
		}

		r, err = db.Restore(t.Context(), bytes.NewReader(file), true)
		testkit.Must(t, err)
		if ids, err := engine.QueryStrings(t.Context(), db.Pool, "SELECT id FROM glimpse_later"); len(ids) != 2 || r.LaterRows != 0 {
			t.Errorf("a database with the table has the rows %v: %+v, %v", ids, r, err)
		}
	})
}

// Only the tables of Glimpse can belong to a later version.
func TestBackupOfLaterVersionsDatabaseKeepsTablesOfGlance(t *testing.T) {
	db := sqltest.OpenSynced(t, sqlstore.Config{URL: dbtest.Engines["sqlite"](t)})
	header := backup.Line{Header: &backup.Header{Format: 1, GlimpseSchema: 9999, WriterSchema: 17}}
	table := backup.Line{Table: &backup.Table{Name: "new_in_glance", Columns: []string{"id"}}}
	checkUnchanged(t, db, backup.WriteBackup(t, header, table, backup.Line{Row: []any{"1"}}), "the database lacks the table new_in_glance")
	header.Header.WriterSchema = 9999
	checkUnchanged(t, db, backup.WriteBackup(t, header), "newer version")
}
