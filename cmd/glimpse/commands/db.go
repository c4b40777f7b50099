package commands

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/node"
	"glimpse/cmd/glimpse/node/storage"
	"glimpse/cmd/glimpse/ops/opsapi"
	"glimpse/registry"
	"glimpse/registry/sqlstore"
)

type dbCmd struct {
	Sync     dbSync      `cmd:"" help:"Create Glimpse's tables. In an empty database, also create Glance's tables."`
	Version  dbVersion   `cmd:"" help:"Print the schema versions."`
	Optimize dbOptimize  `cmd:"" help:"Add indexes that make image lists faster."`
	Backup   dbBackup    `cmd:"" help:"Write all records to a file, while nodes run. The file contains credentials: the locations of images."`
	Restore  dbRestore   `cmd:"" help:"Load the records of a backup into a database, also of another type. Stop all nodes first."`
	Check    dbCheck     `cmd:"" help:"Compare the database with the image stores and the caches. Exit code 1 if something disagrees."`
	Reattach dbReattach  `cmd:"" help:"After a restore: give images without data the unused objects with their hashes."`
	Purge    dbPurge     `cmd:"" help:"Remove the rows of deleted images and expired tasks. Glance's tables keep them until then."`
	Claim    dbClaim     `cmd:"" help:"Let the nodes delete stored data: after they have taken over from a Glance, and after a move or a restore of the database. Never run it on a copy whose original is in use."`
	Metadefs metadefsCmd `cmd:"" help:"Load, export and delete metadata definitions."`
	Remove   dbRemove    `cmd:"" help:"Drop Glimpse's tables and indexes. Glance's tables stay as they are."`
}

type (
	dbSync struct {
		configFlags
		AcceptEmpty bool `help:"Begin again after the database has lost its records. The stores keep their data."`
	}
	dbVersion  struct{ configFlags }
	dbOptimize struct{ configFlags }
	dbRemove   struct {
		configFlags
		Yes bool `help:"Confirm that manifests, computed hashes and upload attempts are deleted."`
	}
)

// withDB opens the database of the configuration and calls fn. Some of Glimpse's tables may be missing.
func (f configFlags) withDB(ctx context.Context, fn func(*sqlstore.DB) error) error {
	return f.callWithDB(func(c config.Config) (*sqlstore.DB, error) { return openDatabase(ctx, c) }, fn)
}

// openDatabase explains a missing database with the running node, if that node needs no database.
func openDatabase(ctx context.Context, c config.Config) (*sqlstore.DB, error) {
	if err := storage.RequireDatabase(c); err != nil && c.Registry.Upstream == "" && runsWithUpstream(ctx, c) {
		return nil, fmt.Errorf("the running node is in front of another Image service (--upstream), "+
			"and caches images only when clients download them; this command needs a node with a database. "+
			"If you mean another node, check %w", err)
	}
	return storage.OpenDatabase(ctx, c)
}

// runsWithUpstream asks the running node, because no configuration shows the flag --upstream.
func runsWithUpstream(ctx context.Context, c config.Config) bool {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second) // the answer only improves a message
	defer cancel()
	n, err := opsapi.NewClient(c, opsapi.Credentials{})
	if err != nil {
		return false
	}
	defer n.Close()
	_, err = n.CachedImages(ctx)
	return err == nil
}

// withNewDB is like withDB for commands that create the database.
func (f configFlags) withNewDB(ctx context.Context, fn func(*sqlstore.DB) error) error {
	return f.callWithDB(func(c config.Config) (*sqlstore.DB, error) { return storage.OpenNewDatabase(ctx, c) }, fn)
}

// withSchema is like withDB for commands that use Glimpse's tables.
func (f configFlags) withSchema(ctx context.Context, use storage.Use, fn func(*sqlstore.DB) error) error {
	return f.withDB(ctx, prepared(ctx, use, fn))
}

// withEvents is like withSchema for commands that change images, about which other services receive events.
func (f configFlags) withEvents(ctx context.Context, fn func(*sqlstore.DB) error) error {
	open := func(c config.Config) (*sqlstore.DB, error) {
		return storage.OpenDatabase(ctx, c, storage.EventTargets(c)...)
	}
	return f.callWithDB(open, prepared(ctx, storage.Writing, fn))
}

// prepared returns fn for a database that may have the schema of an earlier version.
func prepared(ctx context.Context, use storage.Use, fn func(*sqlstore.DB) error) func(*sqlstore.DB) error {
	return func(db *sqlstore.DB) error {
		if err := use.Prepare(ctx, db); err != nil {
			return err
		}
		return fn(db)
	}
}

func (f configFlags) callWithDB(open func(config.Config) (*sqlstore.DB, error), fn func(*sqlstore.DB) error) error {
	c, err := f.load()
	if err != nil {
		return err
	}
	return callWithConfig(c, open, fn)
}

func callWithConfig(
	c config.Config, open func(config.Config) (*sqlstore.DB, error), fn func(*sqlstore.DB) error,
) error {
	return asNodeUser(c, func() error {
		db, err := open(c)
		if err != nil {
			return err
		}
		defer db.Close()
		db.ReportWaitsTo(os.Stderr)
		return fn(db)
	})
}

// exportFromDB is like withDB for commands that only read the database. The files that fn creates belong to the operator.
func (f configFlags) exportFromDB(ctx context.Context, fn func(*sqlstore.DB) error) error {
	c, err := f.load()
	if err != nil {
		return err
	}
	var db *sqlstore.DB
	if err := asNodeUser(c, func() (err error) { db, err = storage.OpenDatabase(ctx, c); return err }); err != nil {
		return err
	}
	defer db.Close()
	return fn(db)
}

func (c dbSync) Run(ctx context.Context, out io.Writer) error {
	cfg, err := c.load()
	if err != nil {
		return err
	}
	open := func(c config.Config) (*sqlstore.DB, error) { return storage.OpenNewDatabase(ctx, c) }
	return callWithConfig(cfg, open, func(db *sqlstore.DB) error {
		if err := db.Sync(ctx); err != nil {
			return err
		}
		if c.AcceptEmpty {
			if err := db.Settings.AcceptLoss(ctx); err != nil {
				return err
			}
		} else if storage.LacksRecords(ctx, cfg, db) { // no error: deployment tools run this command before each start
			fmt.Fprintln(os.Stderr, "warning:", storage.ErrRecordsGone)
		}
		if err := db.TryOwnIndexes(ctx); err != nil { // a deployment must not wait for a dump
			fmt.Fprintf(os.Stderr, "an index is missing: %v. Nodes work without the index, and try to add it\n", err)
		}
		return printVersion(ctx, out, db)
	})
}

func (c dbVersion) Run(ctx context.Context, out io.Writer) error {
	return c.withDB(ctx, func(db *sqlstore.DB) error { return printVersion(ctx, out, db) })
}

func printVersion(ctx context.Context, out io.Writer, db *sqlstore.DB) error {
	heads, own, err := db.Version(ctx)
	if err != nil {
		return err
	}
	if len(heads) == 0 {
		heads = []string{"none"}
	}
	_, err = fmt.Fprintf(out, "glance schema: %s\nglimpse schema: %d\n", strings.Join(heads, ", "), own)
	return err
}

func (c dbOptimize) Run(parent context.Context, out io.Writer) error {
	ctx, stop := signal.NotifyContext(parent, syscall.SIGINT, syscall.SIGTERM) // the command then frees the schema lock
	defer stop()
	return c.withDB(ctx, func(db *sqlstore.DB) error {
		added, err := db.Optimize(ctx)
		for _, name := range added {
			fmt.Fprintln(out, "added", name)
		}
		if err == nil && len(added) == 0 {
			_, err = fmt.Fprintln(out, "all indexes exist already")
		}
		return err
	})
}

func (c dbRemove) Run(ctx context.Context, out io.Writer) error {
	//mutate:false TestCommandsRemoveOnlyWhatTheirFlagsName
	if !c.Yes {
		return fmt.Errorf("this command drops Glimpse's tables from the database; stop all nodes, then run it again with --yes")
	}
	return c.withDB(ctx, func(db *sqlstore.DB) error {
		if err := c.cleanUp(ctx, out, db); err != nil {
			return err
		}
		if err := db.RemoveSchema(ctx); err != nil {
			return err
		}
		_, err := fmt.Fprintln(out, "removed Glimpse's tables and indexes")
		return err
	})
}

// cleanUp ends all imports and removes data that only Glimpse's tables know.
func (c dbRemove) cleanUp(ctx context.Context, out io.Writer, db *sqlstore.DB) error {
	_, version, err := db.Version(ctx)
	if err != nil || version < importsVersion {
		return err
	}
	if err := db.UpgradeEarlierSchema(ctx); err != nil {
		return err
	}
	held, err := db.Disks.ReleaseHeldImages(ctx)
	if err != nil {
		return err
	}
	if held > 0 {
		fmt.Fprintf(out, "compute hosts use %d deleted images: glance-scrubber deletes their data\n", held)
	}
	if err := db.ImportTasks.ReleaseImages(ctx); err != nil {
		return err
	}
	left, err := db.Deletions.UploadsToClean(ctx, 1, registry.StoreAccess{})
	if err != nil || len(left) == 0 {
		return err
	}
	cfg, err := c.load()
	if err != nil {
		return err
	}
	if err := storage.CleanUploads(ctx, cfg, newLog(cfg.Log, cfg.Log.ParseLevel(), os.Stderr)); err != nil {
		fmt.Fprintln(out, "some data of unfinished uploads could not be removed from its store:", err)
	}
	return nil
}

// importsVersion is the first version of Glimpse's tables that stores imports.
const importsVersion = 4

// load reads the configuration that the flags select.
func (f configFlags) load() (config.Config, error) {
	if f.loaded != nil {
		return *f.loaded, nil
	}
	file := f.Config
	if _, err := os.Stat(defaultConfig); file == "" && err == nil {
		file = defaultConfig
	}
	return config.Load(file, environ(), f.Set)
}

// loadOnce keeps the configuration for later calls of load, because a pipe can't be read again.
func (f *configFlags) loadOnce() error {
	c, err := f.load()
	if err == nil {
		f.loaded = &c
	}
	return err
}

type dbPurge struct {
	configFlags
	Age    time.Duration `default:"720h" help:"Remove only rows that were deleted longer than this time ago."`
	Images bool          `help:"Also remove the rows of the images themselves. New images can then have the ids of deleted ones."`
}

// Run removes deleted rows from the tables of Glance and Glimpse. The nodes can run.
func (c dbPurge) Run(ctx context.Context, out io.Writer) error {
	if c.Age < 0 {
		return errors.New("--age must not be negative")
	}
	return c.withEvents(ctx, func(db *sqlstore.DB) error {
		var uerr error
		if c.Images {
			uerr = c.abandonUnfoundFiles(ctx, db, out)
		}
		own, oerr := db.Purger.PurgeLeftovers(ctx, min(c.Age, node.PurgeAge)) // it also soft-deletes expired tasks
		//mutate:replace TestCommandsRemoveOnlyWhatTheirFlagsName c.Age => 0
		//mutate:replace TestCommandsRemoveOnlyWhatTheirFlagsName c.Images => true
		deleted, err := db.Purger.PurgeDeleted(ctx, c.Age, c.Images)
		fmt.Fprintf(out, "removed %d rows from Glance's tables and %d from Glimpse's\n", deleted, own.Done)
		return errors.Join(err, oerr, uerr)
	})
}

// abandonUnfoundFiles ends the deletions of lost files, which would keep the rows of their images for ever.
func (c dbPurge) abandonUnfoundFiles(ctx context.Context, db *sqlstore.DB, out io.Writer) error {
	ended, err := db.Deletions.AbandonUnfoundFiles(ctx, c.Age)
	for _, up := range ended {
		fmt.Fprintf(out, "ended the deletion of a file that no node has found: image %s, store %s\n",
			up.ImageID, up.Store)
	}
	return err
}
