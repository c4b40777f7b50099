package backup

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// Tests that need a whole registry are in the package backup_test, because sqlstore imports this package.

type (
	Line   = backupLine
	Header = backupHeader
	Table  = backupTable
)

const (
	GaleraBytesLimit = galeraBytesLimit
	GaleraRowsLimit  = galeraRowsLimit
	GroupBytesLimit  = groupBytesLimit
	LogBytesLimit    = logBytesLimit
	IncompleteMark   = incompleteMark
	LoadRows         = loadRows
)

var (
	NewReader = newBackupReader
	NewWriter = newBackupWriter
)

func TestMain(m *testing.M) { testenv.Main(m) }

func (r *backupReader) Next() (Line, error) { return r.next() }
func (r *backupReader) Close()              { r.close() }
func (w *backupWriter) Write(l Line) error  { return w.write(l) }
func (w *backupWriter) Close() error        { return w.close() }

// PauseRestore begins a restore in parts, and stops it between two parts. undo continues as after an error.
func PauseRestore(t *testing.T, b Backups) (undo func() error) {
	a := b.(*Archiver)
	paused := &PartWriter{archiver: a, pool: a.pool.DB}
	testkit.Must(t, paused.begin(t.Context()))
	paused.mark()
	testkit.Must(t, paused.Rollback())
	return paused.undo
}

// WriteBackup returns a backup with a correct checksum.
func WriteBackup(t *testing.T, lines ...Line) []byte {
	t.Helper()
	var file bytes.Buffer
	w, err := NewWriter(&file)
	testkit.Must(t, err)
	for _, l := range lines {
		err = errors.Join(err, w.Write(l))
	}
	testkit.Must(t, errors.Join(err, w.Close()))
	return file.Bytes()
}

func CheckError(t *testing.T, what string, err error, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("%s: got %v, want %q", what, err, text)
		}
	}
}
