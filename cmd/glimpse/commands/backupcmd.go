package commands

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/node/storage"
	"glimpse/registry/sqlstore"

	"github.com/alecthomas/kong"
	"github.com/dustin/go-humanize"
	"github.com/google/renameio/v2"
	"golang.org/x/term"
)

type dbBackup struct {
	configFlags
	File string `arg:"" help:"File for the backup, or - for standard output. A complete backup replaces an existing file. Only its owner can read it." type:"path"`
}

// Run writes the backup to a temporary file in the same folder, which then gets its final name.
func (c dbBackup) Run(parent context.Context, out io.Writer) error {
	ctx, stop := signal.NotifyContext(parent, syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := c.loadOnce(); err != nil {
		return err
	}
	//mutate:false TestDashIsStandardInputOrOutput
	if c.File == "-" || c.File == "/dev/stdout" {
		return c.stream(ctx, out)
	}
	if err := c.checkTarget(); err != nil {
		return err
	}
	//mutate:replace TestFilesOfCommandsBelongToNode exportFromDB => withDB
	return c.exportFromDB(ctx, func(db *sqlstore.DB) error {
		if storage.LacksRecords(ctx, *c.loaded, db) {
			//mutate:false TestLostRecordsAreNamedAndKeepTheirBackup
			if _, err := os.Lstat(c.File); err == nil {
				return fmt.Errorf("%s stays as it is, because it may be the last backup with the images: %w",
					c.File, storage.ErrRecordsGone)
			}
			fmt.Fprintln(os.Stderr, "warning:", storage.ErrRecordsGone)
		}
		//mutate:replace TestBackupIsReadableByItsOwnerOnly 0o600 => 0o644
		f, err := renameio.NewPendingFile(c.File, renameio.WithTempDir(filepath.Dir(c.File)), renameio.WithStaticPermissions(0o600))
		if err != nil {
			return err
		}
		defer func() { _ = f.Cleanup() }()
		rows, err := db.Backup(ctx, f)
		if err != nil {
			return err
		}
		size, err := f.Seek(0, io.SeekCurrent)
		if err != nil {
			return err
		}
		if err := f.CloseAtomicallyReplace(); err != nil {
			return err
		}
		_, err = fmt.Fprintf(out, "wrote %d records to %s (%s); the file contains credentials\n", rows, c.File, humanize.IBytes(uint64(size)))
		return err
	})
}

// stream writes the backup to standard output, and the summary to standard error.
func (c dbBackup) stream(ctx context.Context, out io.Writer) error {
	if f, ok := out.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		return imageapi.Errorf(imageapi.Usage, "standard output is a terminal: name a file, or add a pipe")
	}
	return c.withDB(ctx, func(db *sqlstore.DB) error {
		if storage.LacksRecords(ctx, *c.loaded, db) {
			fmt.Fprintln(os.Stderr, "warning:", storage.ErrRecordsGone)
		}
		rows, err := db.Backup(ctx, out)
		if err == nil {
			fmt.Fprintf(os.Stderr, "wrote %d records to standard output; they contain credentials\n", rows)
		}
		return err
	})
}

// checkTarget returns an error if the backup would replace the database, the configuration or a device.
func (c dbBackup) checkTarget() error {
	target, err := os.Stat(c.File)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if !target.Mode().IsRegular() {
		return fmt.Errorf("%s is not a file: a backup needs the name of a file", c.File)
	}
	inUse := []string{c.Config, defaultConfig}
	if path, ok := sqlstore.SQLitePath(c.loaded.Registry.URL.Reveal()); ok {
		inUse = append(inUse, path, path+"-wal", path+"-shm", path+"-journal", path+".lock")
	}
	for _, name := range inUse {
		//mutate:false TestBackupDoesNotReplaceTheDatabase
		if st, err := os.Stat(name); err == nil && os.SameFile(st, target) {
			return fmt.Errorf("the node needs %s: choose another file for the backup", c.File)
		}
	}
	return nil
}

type dbRestore struct {
	configFlags
	File    string `arg:"" help:"Backup of this version of Glimpse or an older one, or - for standard input." type:"existingfile"`
	Replace bool   `help:"Delete all existing records of the database."`
}

func (c dbRestore) Run(parent context.Context, k *kong.Context, out io.Writer) error {
	ctx, stop := signal.NotifyContext(parent, syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	f, err := os.Open(c.File)
	if err != nil {
		return err
	}
	defer f.Close()
	return c.withNewDB(ctx, func(db *sqlstore.DB) error {
		//mutate:replace TestRestoredCopyDeletesNothingBeforeClaim c.Replace => true
		r, err := db.Restore(ctx, f, c.Replace)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "restored %d records as of %s\n", r.Rows, r.Created.Format(time.RFC3339))
		fmt.Fprintln(k.Stderr, "if data was moved, repaired or renamed since then, run glimpse db reattach")
		fmt.Fprintln(k.Stderr, "the nodes delete no stored data until you run glimpse db claim; "+
			"never claim a copy whose original is in use")
		if r.LaterRows > 0 {
			fmt.Fprintf(out, "left out %d records that only a later version of Glimpse uses; that version restores them, too\n", r.LaterRows)
		}
		if r.UnreadableURLs > 0 {
			_, err = fmt.Fprintf(out, "%d image locations are encrypted with another key: set api.metadata_encryption_key to the key that was in use, before you start a node\n", r.UnreadableURLs)
		}
		return err
	})
}
