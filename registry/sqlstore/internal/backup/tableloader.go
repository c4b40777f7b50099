package backup

import (
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"

	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

// Limits for one INSERT statement.
const (
	loadRows  = 200
	loadBytes = 1 << 20
)

// tableLoader inserts the rows of one table.
type tableLoader struct {
	to      *PartWriter
	report  *RestoreReport
	table   string
	missing string   // the table or column that the database lacks, or ""
	isLater bool     // the missing table belongs to a later version
	insert  string   // the statement without its values
	types   []string // types of the columns
	urls    int      // index of the column with URLs, or -1

	args        []any
	rows, bytes int
}

// newTableLoader accepts only existing names, because they become a part of statements.
func (w *PartWriter) newTableLoader(t backupTable, existing []string, r *RestoreReport) (*tableLoader, error) {
	l := &tableLoader{to: w, report: r, table: t.Name, urls: -1}
	//mutate:false TestBackupOfUnknownTableIsRefused
	if !slices.Contains(existing, t.Name) {
		//mutate:replace TestReplacementKeepsRecordsAfterAnyError r.hasLaterTables && =>
		l.missing, l.isLater = "table "+t.Name, r.hasLaterTables && strings.HasPrefix(t.Name, engine.TablePrefix)
		return l, nil
	}
	rows, err := w.QueryContext(w.Ctx, "SELECT * FROM `"+t.Name+"` LIMIT 0")
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	columns, err := rows.ColumnTypes()
	if err != nil {
		return nil, err
	}
	for _, name := range t.Columns {
		i := slices.IndexFunc(columns, func(c *sql.ColumnType) bool { return c.Name() == name })
		if i < 0 {
			l.missing = "column " + name + " of the table " + t.Name
			return l, nil
		}
		l.types = append(l.types, columns[i].DatabaseTypeName())
	}
	l.insert = "INSERT INTO `" + t.Name + "` (`" + strings.Join(t.Columns, "`, `") + "`) VALUES "
	if t.Name == "image_locations" {
		l.urls = slices.Index(t.Columns, "value")
	}
	return l, rows.Err()
}

func (l *tableLoader) add(values []any) error {
	if l.isLater {
		l.report.LaterRows++
		return nil
	}
	if l.missing != "" {
		return image.Errorf(image.Invalid, "the database lacks the %s, and the backup has records for it. "+
			"Create the tables with \"glance-manage db sync\" of the Glance release that was in use, then restore again", l.missing)
	}
	if len(values) != len(l.types) || len(values) == 0 {
		return readError(errors.New("a row has the wrong number of values"))
	}
	row, err := decodeRow(values)
	if err != nil {
		return err
	}
	if err := l.to.reserve(measureRow(row), l.flush); err != nil {
		return err
	}
	for i, c := range row {
		if i == l.urls && c.String != "" && !strings.Contains(l.to.archiver.config.Decrypt(c.String).Reveal(), "://") {
			l.report.UnreadableURLs++
		}
		l.args = append(l.args, l.to.archiver.columnValue(c, l.types[i]))
		l.bytes += len(c.String)
	}
	l.report.Rows++
	//mutate:replace TestStatementsOfRestoreAreLimited || l.bytes >= loadBytes =>
	if l.rows++; l.rows == loadRows || l.bytes >= loadBytes {
		return l.flush()
	}
	return nil
}

// columnValue converts a value for a column. The engines convert numbers themselves.
func (a *Archiver) columnValue(c engine.Cell, columnType string) any {
	switch {
	case !c.Valid:
		return nil
	case strings.Contains(columnType, "BLOB"):
		return []byte(c.String)
	case columnType == "DATETIME":
		if t, err := c.Time(); err == nil {
			return a.pool.Dialect.FormatTime(t)
		}
	}
	return c.String
}

// flush inserts the rows that wait.
func (l *tableLoader) flush() error {
	if l.rows == 0 {
		return nil
	}
	row := "(" + engine.Placeholders(len(l.types)) + ")"
	_, err := l.to.ExecContext(l.to.Ctx, l.insert+row+strings.Repeat(", "+row, l.rows-1), l.args...)
	l.args, l.rows, l.bytes = l.args[:0], 0, 0
	if err == nil {
		return nil
	}
	if l.to.archiver.pool.IsDuplicateKey(err) {
		return image.Errorf(image.Conflict, "this database considers two records of the table %s equal. MySQL and MariaDB ignore the case of most names, SQLite does not", l.table)
	}
	return fmt.Errorf("table %s: %w", l.table, err)
}
