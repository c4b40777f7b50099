package storage

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"

	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/config/datadir"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/registry/sqlstore"
)

// ErrRecordsGone is diagnosis.LostRecords for commands.
var ErrRecordsGone = errors.New(diagnosis.LostRecords.Text())

// traceFile is in data_dir, and has a savedTrace.
const traceFile = "database-trace"

type savedTrace struct {
	// Database is the name without the server, because a rebuilt server can have another address. An operator who
	// chooses another name, or goes from SQLite to a server, expects other records.
	Database string
	sqlstore.Trace
}

func nameWithoutServer(c config.Config) string { return path.Base(datadir.NameDatabase(c)) }

// ReadTrace returns what this node has last seen in its database. Trials have no trace, because operators replace their
// databases. A damaged file counts as missing: the trace only improves reports.
func ReadTrace(c config.Config) sqlstore.Trace {
	var saved savedTrace
	text, err := os.ReadFile(filepath.Join(c.DataDir, traceFile))
	if err != nil || json.Unmarshal(text, &saved) != nil || c.Trial || saved.Database != nameWithoutServer(c) {
		return sqlstore.Trace{}
	}
	return saved.Trace
}

// WriteTrace replaces the result of ReadTrace.
func WriteTrace(c config.Config, t sqlstore.Trace) error {
	text, err := json.Marshal(savedTrace{nameWithoutServer(c), t})
	if err != nil || c.Trial {
		return err
	}
	return datadir.WriteNodeFile(filepath.Join(c.DataDir, traceFile), text, 0o640)
}

// LacksRecords reports whether the records of the images are known to be gone. The caller's own queries report a
// database that fails.
func LacksRecords(ctx context.Context, c config.Config, db *sqlstore.DB) bool {
	r, _ := db.Settings.CheckRecords(ctx, ReadTrace(c))
	return r.AreGone
}

// LacksRecordsAlone is LacksRecords with a connection of its own. It creates no file for SQLite.
func LacksRecordsAlone(ctx context.Context, c config.Config) bool {
	if file, ok := sqlstore.SQLitePath(c.Registry.URL.Reveal()); ok {
		if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) {
			return !ReadTrace(c).Newest.IsZero()
		}
	}
	db, err := OpenDatabase(ctx, c)
	if err != nil {
		return false
	}
	defer db.Close()
	return LacksRecords(ctx, c, db)
}
