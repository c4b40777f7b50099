package backup

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/base64"
	"encoding/hex"
	"encoding/json/v2"
	"errors"
	"fmt"
	"hash"
	"io"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
	"glimpse/registry/sqlstore/internal/schema"

	"github.com/klauspost/compress/zstd"
)

// Backups writes and restores the backups of one database.
type Backups interface {
	Backup(ctx context.Context, w io.Writer) (rows int64, err error)
	Restore(ctx context.Context, file io.ReadSeeker, replace bool) (RestoreReport, error)
}

// Config has all that a restore must know about the meaning of records.
type Config struct {
	// Decrypt returns the URL for the text of a location, or the same text if it needs another key.
	Decrypt func(text string) secret.Text
	// AdaptRecords corrects the loaded records before the last commit. keepsCredentials: see schema.IsBeforeCleanLocations.
	AdaptRecords func(w *PartWriter, keepsCredentials bool)
}

// Archiver implements Backups.
type Archiver struct {
	pool   *engine.Pool
	schema *schema.Schema
	config Config
}

// New returns the Archiver of a database.
func New(pool *engine.Pool, tables *schema.Schema, cfg Config) *Archiver {
	return &Archiver{pool: pool, schema: tables, config: cfg}
}

// parentTables are the tables that foreign keys refer to. Their rows are inserted first.
var parentTables = []string{"images", "tasks", "metadef_namespaces", "metadef_resource_types"}

// temporaryTables are not a part of backups. They describe the schema, running nodes and caches.
var temporaryTables = []string{
	engine.LockTable, schema.VersionTable, schema.CreatingTable, "alembic_version", "migrate_version",
	engine.TablePrefix + "nodes", engine.TablePrefix + "caching_nodes", engine.TablePrefix + "cached_objects", engine.TablePrefix + "cache_removals", engine.TablePrefix + "cache_counters",
	engine.TablePrefix + "keep_rules", engine.TablePrefix + "keep_rates", engine.TablePrefix + "calls",
	"cached_images", "node_reference",
}

// listBackupTables returns the tables that backups contain, in the order of insertion.
func (a *Archiver) listBackupTables(ctx context.Context, q engine.Querier) ([]string, error) {
	names, err := a.pool.ListTables(ctx, q)
	if err != nil {
		return nil, err
	}
	names = slices.DeleteFunc(names, func(name string) bool {
		return slices.Contains(temporaryTables, name) || strings.HasPrefix(name, "sqlite_")
	})
	slices.SortFunc(names, func(a, b string) int {
		return cmp.Or(cmp.Compare(insertionRank(a), insertionRank(b)), cmp.Compare(a, b))
	})
	return names, nil
}

func insertionRank(table string) int {
	if slices.Contains(parentTables, table) {
		return 0
	}
	return 1
}

// Backup writes all records of one moment to w, also while nodes and Glance write. Its memory does not depend on
// their number. The backup contains credentials, in the URLs of locations.
func (a *Archiver) Backup(ctx context.Context, w io.Writer) (rows int64, err error) {
	out, err := newBackupWriter(w)
	if err != nil {
		return 0, err
	}
	known, err := a.newestSchema(ctx)
	if err != nil {
		return 0, a.pool.Wrap(ctx, "backup", err)
	}
	err = a.pool.RunReadTransaction(ctx, "backup", func(tx *sql.Tx) error {
		//mutate:false TestBackupWaitsForASlowReader
		if a.pool.HasServer() { // the reader of w may pause, and the transaction locks no rows
			if _, err := tx.ExecContext(ctx, "SET SESSION wait_timeout = 86400"); err != nil {
				return err
			}
		}
		heads, version, err := a.schema.QueryVersion(ctx, tx)
		if err != nil {
			return err
		}
		//mutate:false TestIncompleteBackupIsAnError
		if len(heads) == 0 {
			return image.Errorf(image.Invalid, "the database has no image tables: check registry.url in the configuration")
		}
		//mutate:false TestOnlyRestoreAcceptsHalfRestoredDatabase
		if err := schema.RefuseHalfRestored(heads); err != nil { // the backup would replace the complete one
			return err
		}
		if err := out.write(backupLine{Header: &backupHeader{backupFormat, time.Now().UTC(), heads, version, known}}); err != nil {
			return err
		}
		names, err := a.listBackupTables(ctx, tx)
		if err != nil {
			return err
		}
		for _, name := range names {
			n, err := backUpTable(ctx, tx, name, out)
			if err != nil {
				return err
			}
			rows += n
		}
		return out.close()
	})
	return rows, err
}

func backUpTable(ctx context.Context, tx *sql.Tx, name string, out *backupWriter) (n int64, err error) {
	rows, err := tx.QueryContext(ctx, "SELECT * FROM `"+name+"`")
	if err != nil {
		return 0, err
	}
	defer rows.Close()
	columns, err := rows.Columns()
	if err != nil {
		return 0, err
	}
	if err := out.write(backupLine{Table: &backupTable{name, columns}}); err != nil {
		return 0, err
	}
	values, to := make([]any, len(columns)), make([]any, len(columns))
	for i := range values {
		to[i] = &values[i]
	}
	for ; rows.Next(); n++ {
		if err := rows.Scan(to...); err != nil {
			return n, err
		}
		for i, v := range values {
			values[i] = encodeValue(v)
		}
		if err := out.write(backupLine{Row: values}); err != nil {
			return n, err
		}
	}
	//mutate:replace TestIncompleteBackupIsAnError rows.Err() => error(nil)
	return n, rows.Err()
}

// A backup has one JSON object per line, compressed with zstd. The first line is the header. Each table has a line with its name
// and columns, and then a line per row. The last line has the SHA-256 of all lines before.

const (
	backupFormat = 1
	// maxBackupLine limits the memory for one row, in bytes. No column holds more than 16 MiB.
	maxBackupLine = 64 << 20
	// maxBackupWindow limits the memory for decompression, in bytes.
	maxBackupWindow = 32 << 20
	// backupTime is the format of times in a backup.
	backupTime = "2006-01-02 15:04:05.999999"
)

// backupLine has exactly one of these fields.
type backupLine struct {
	Header *backupHeader `json:"header,omitzero"`
	Table  *backupTable  `json:"table,omitzero"`
	Row    []any         `json:"row,omitzero"` // null, a text or a binaryText for each column
	SHA256 string        `json:"sha256,omitzero"`
}

type backupHeader struct {
	Format        int       `json:"format"`
	Created       time.Time `json:"created"`
	GlanceSchema  []string  `json:"glance_schema"`
	GlimpseSchema int64     `json:"glimpse_schema"` // of the database
	WriterSchema  int64     `json:"writer_schema"`  // the newest one that the writer knows; 0 in old backups
}

// neededSchema returns the schema that a reader must know. A version restores its own backups, also those of a
// database that a later version has upgraded.
func (h backupHeader) neededSchema() int64 {
	return min(h.GlimpseSchema, cmp.Or(h.WriterSchema, h.GlimpseSchema))
}

// newestSchema returns the number of the last migration.
func (a *Archiver) newestSchema(ctx context.Context) (int64, error) {
	p, err := a.schema.NewMigrations(ctx, a.pool.DB)
	if err != nil {
		return 0, err
	}
	all := p.ListSources()
	return all[len(all)-1].Version, nil
}

type backupTable struct {
	Name    string   `json:"name"`
	Columns []string `json:"columns"`
}

// binaryText is a value that is not valid UTF-8.
type binaryText struct {
	Base64 []byte `json:"base64"`
}

// encodeValue converts a value of a database driver for a row of a backup.
func encodeValue(v any) any {
	var text string
	switch v := v.(type) {
	case nil:
		return nil
	case []byte:
		text = string(v)
	case string:
		text = v
	case time.Time:
		text = v.UTC().Format(backupTime)
	default: // a number
		text = fmt.Sprint(v)
	}
	if !utf8.ValidString(text) {
		return binaryText{[]byte(text)}
	}
	return text
}

// decodeValue is the inverse of encodeValue, after the conversion to and from JSON.
func decodeValue(v any) (engine.Cell, error) {
	switch v := v.(type) {
	case nil:
		return engine.Cell{}, nil
	case string:
		return engine.Cell{String: v, Valid: true}, nil
	case map[string]any:
		text, _ := v["base64"].(string)
		b, err := base64.StdEncoding.DecodeString(text)
		return engine.Cell{String: string(b), Valid: true}, err
	}
	return engine.Cell{}, fmt.Errorf("a row contains a value of the type %T", v)
}

// backupWriter writes a backup. Its errors are complete messages for the operator.
type backupWriter struct {
	zip  *zstd.Encoder
	hash hash.Hash
}

func newBackupWriter(w io.Writer) (*backupWriter, error) {
	zip, err := zstd.NewWriter(w, zstd.WithEncoderConcurrency(1))
	return &backupWriter{zip, sha256.New()}, err
}

func (w *backupWriter) write(l backupLine) error {
	b, err := json.Marshal(l)
	if err == nil && len(b) > maxBackupLine {
		err = fmt.Errorf("a row has %d bytes; the limit is %d", len(b), maxBackupLine)
	}
	if err == nil {
		b = append(b, '\n')
		w.hash.Write(b)
		_, err = w.zip.Write(b)
	}
	return writeError(err)
}

// close writes the digest and the rest of the compressed data.
func (w *backupWriter) close() error {
	if err := w.write(backupLine{SHA256: hex.EncodeToString(w.hash.Sum(nil))}); err != nil {
		return err
	}
	return writeError(w.zip.Close())
}

func writeError(err error) error {
	if err == nil {
		return nil
	}
	return image.Errorf(image.Internal, "the backup can't be written: %w", err)
}

// backupReader reads a backup. Its errors are complete messages for the operator.
type backupReader struct {
	zip   *zstd.Decoder
	lines *bufio.Scanner
	hash  hash.Hash
}

// newBackupReader returns a reader that needs a call of close.
func newBackupReader(r io.Reader) (*backupReader, error) {
	zip, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(maxBackupWindow))
	if err != nil {
		return nil, readError(err)
	}
	lines := bufio.NewScanner(zip)
	lines.Buffer(nil, maxBackupLine+2) // with the newline
	return &backupReader{zip, lines, sha256.New()}, nil
}

func (r *backupReader) close() { r.zip.Close() }

// next returns the next line. After the last row, it compares the digest and returns io.EOF.
func (r *backupReader) next() (l backupLine, err error) {
	if !r.lines.Scan() {
		if err := r.lines.Err(); err != nil {
			return l, readError(err)
		}
		return l, readError(io.ErrUnexpectedEOF)
	}
	if err := json.Unmarshal(r.lines.Bytes(), &l); err != nil {
		return l, readError(errors.New("it contains an invalid line")) // the error of json may contain a part of the line
	}
	if l.SHA256 == "" {
		r.hash.Write(r.lines.Bytes())
		r.hash.Write([]byte{'\n'})
		return l, nil
	}
	//mutate:false TestDamagedBackupChangesNothing
	if l.SHA256 != hex.EncodeToString(r.hash.Sum(nil)) {
		return l, readError(errors.New("its checksum is wrong"))
	}
	if r.lines.Scan() || r.lines.Err() != nil {
		return l, readError(errors.New("it has more data after its end"))
	}
	return l, io.EOF
}

func readError(err error) error {
	return image.Errorf(image.Invalid, "the file is damaged, or it is not a backup of Glimpse: %w", err)
}
