package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"glimpse/backends/file"
	"glimpse/backends/open"
	"glimpse/cachestore"
	"glimpse/cachestore/chunk"
	"glimpse/cluster/ca"
	"glimpse/cluster/membership"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/diagnosis"
	"glimpse/proxy/identity"
	"glimpse/proxy/importing/plugins"
	"glimpse/proxy/operations"
	"glimpse/proxy/origin"
	"glimpse/registry/sqlstore"

	"github.com/gofrs/flock"
)

// Check reports every error that would prevent a start with this configuration. It changes nothing and does not disturb a
// running node. With connect, it also tests the database, Keystone and every store, and writes and deletes a small object
// in writable stores. It lists these tests, also after errors.
func Check(ctx context.Context, c config.Config, log *slog.Logger, connect bool) (tests ServiceTests, err error) {
	errs := []error{c.CheckNames(), checkMachine(ctx, c), checkFolders(c), checkListeners(ctx, c), checkGossipAddress(ctx, c, log)}
	_, _ = openPolicy(c, log) // logs rules without effect; checkMachine has returned the errors
	warnOfUnsharedStores(ctx, c, log)
	warnOfZonedStores(ctx, c, log)
	warnOfOpenRules(ctx, c, log)
	warnOfMemoryLimit(ctx, c, log)
	diagnosis.WarnOfExpiries(ctx, diagnosis.ReadExpiries(c), log)
	if connect {
		errs = append(errs, checkServices(ctx, c, log, &tests))
	} else if c.Registry.Upstream != "" {
		tests.skip("the upstream service; add --connect")
	} else {
		tests.skip("the database, Keystone and the stores; add --connect")
	}
	return tests, errors.Join(errs...)
}

func warnOfMemoryLimit(ctx context.Context, c config.Config, log *slog.Logger) {
	if heap, err := heapLimit(c.Cache.Memory.Size); err == nil { // checkMachine has returned the error
		isEnough := func(buffers int64) bool { return buffers >= cachestore.MinBuffers*chunk.DefaultGeometry.ChunkSize }
		fitIntoOwnCgroup(ctx, memoryPlan{int64(c.Cache.Memory.Size), heap}, isEnough, log)
	}
}

// checkMachine checks files, folders and memory with the functions that a start uses. It changes nothing.
func checkMachine(ctx context.Context, c config.Config) error {
	var errs []error
	add := func(key string, err error) {
		if err != nil && key != "" {
			err = fmt.Errorf("%s: %w", key, err)
		}
		errs = append(errs, err)
	}
	_, err := heapLimit(c.Cache.Memory.Size)
	add("", err)
	add("data_dir", file.CheckFolderAccess(c.DataDir, true))
	if c.Cache.Disk.Size > 0 {
		add("cache.disk.path", file.CheckFolderAccess(c.Cache.Disk.Path, true))
	}
	if path, ok := sqlstore.SQLitePath(c.Registry.URL.Reveal()); ok {
		add("registry.url", file.CheckFolderAccess(filepath.Dir(path), true))
	}
	add("import.plugins", plugins.Check(pluginsConfig(c, nil)))
	if slices.Contains(c.Import.Plugins, plugins.Conversion) {
		add("import.work_dir", file.CheckFolderAccess(c.Import.WorkDir, true))
	}
	add("", checkStores(ctx, c))
	add("", checkAuth(ctx, c))
	_, err = openImageSchema(c.API.ImageSchemaFile)
	add("", err)
	if t := c.Listen.TLS; t.Address != "" {
		_, err := openCertificate("listen.tls", certificateFiles{t.Cert, t.Key, t.ClientCA})
		add("", err)
	}
	if t := c.Listen.OpsTLS; t.ClientCA != "" {
		_, err := openCertificate("listen.ops_tls", certificateFiles{t.Cert, t.Key, t.ClientCA})
		add("", err)
	}
	id, err := readNodeID(c.DataDir)
	add("", err)
	if t := c.Cluster.TLS; c.IsClustered() && t.CA != "" {
		_, err := ca.OpenIdentity(ca.Config{CA: t.CA, Cert: t.Cert, Key: t.Key, Label: c.Cluster.Label, Node: id})
		add("", err)
	}
	if c.IsClustered() && c.Cluster.KeyringFile != "" {
		add("cluster.keyring_file", membership.CheckKeyFile(c.Cluster.KeyringFile))
	}
	return errors.Join(errs...)
}

// checkStores opens all stores that can be opened without a connection.
func checkStores(ctx context.Context, c config.Config) error {
	var errs []error
	quota := cachestore.UploadQuota(int64(c.Cache.Memory.Size), chunk.DefaultGeometry)
	for _, id := range slices.Sorted(maps.Keys(c.Stores)) {
		oc, err := open.Decode(id, c.Stores[id], open.Dirs{Data: c.DataDir, Config: c.FilesDir()})
		if err == nil {
			oc.ChunkSize = chunk.DefaultGeometry.ChunkSize
			var part int64
			if part, err = open.Check(ctx, id, oc); err == nil {
				err = operations.CheckPart(id, part, quota, chunk.DefaultGeometry)
			}
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// checkFolders checks the folders of file stores. A node also starts without them, and answers 503 for their images.
func checkFolders(c config.Config) error {
	var errs []error
	for id, keys := range c.Stores {
		oc, err := open.Decode(id, keys, open.Dirs{Data: c.DataDir, Config: c.FilesDir()})
		if err != nil {
			continue // checkStores reports it
		}
		if f, ok := oc.Driver.(*open.File); ok {
			if err := f.CheckFolders(oc.ReadOnly); err != nil {
				errs = append(errs, fmt.Errorf("stores.%s: %w", id, err))
			}
		}
	}
	return errors.Join(errs...)
}

// checkAuth checks the policy, the Keystone settings and the certificates of signed images.
func checkAuth(ctx context.Context, c config.Config) error {
	_, perr := openPolicy(c, slog.New(slog.DiscardHandler))
	auth, err := openAuth(ctx, c, slog.New(slog.DiscardHandler))
	if err == nil {
		err = auth.Close()
	}
	n := &Node{config: c, log: slog.New(slog.DiscardHandler)}
	_, cerr := openCertificates(n)
	return errors.Join(perr, err, cerr, n.close(ctx))
}

// checkListeners opens each address for a moment. A node with this data_dir may use them already.
func checkListeners(ctx context.Context, c config.Config) error {
	runs := isLocked(c.DataDir)
	var errs []error
	if path, unix := c.OpsSocket(); unix {
		if err := file.CheckFolderAccess(filepath.Dir(path), true); err != nil {
			errs = append(errs, fmt.Errorf("listen.ops: %w", err))
		}
	}
	for _, l := range c.Listeners() {
		ln, err := new(net.ListenConfig).Listen(ctx, "tcp", l.Address)
		if err == nil {
			err = ln.Close()
		}
		if err != nil && !(runs && errors.Is(err, syscall.EADDRINUSE)) {
			errs = append(errs, fmt.Errorf("%s: %w", l.Key, err))
		}
	}
	return errors.Join(errs...)
}

// checkGossipAddress warns if only the database could tell the node which of its addresses the others reach.
func checkGossipAddress(ctx context.Context, c config.Config, log *slog.Logger) error {
	if !c.IsClustered() {
		return nil
	}
	gossip := membership.Config{Bind: c.Listen.Gossip, Advertise: c.Cluster.Advertise.Gossip, Join: c.Cluster.Join, Log: log}
	_, err := membership.ChooseAddress(ctx, gossip)
	return err
}

// isLocked reports whether a node runs with this data folder.
func isLocked(dataDir string) bool {
	l := flock.New(LockFile(dataDir), flock.SetFlag(syscall.O_RDONLY))
	defer l.Close()
	free, err := l.TryLock() // an error means that no node has created the file
	return err == nil && !free
}

// checkServices tests the database, Keystone and every store. It continues after errors.
func checkServices(ctx context.Context, c config.Config, log *slog.Logger, tests *ServiceTests) (err error) {
	n := newCheckNode(c, log)
	defer func() { err = errors.Join(err, n.close(ctx)) }()
	defer tests.skipOthers(c)
	if c.Registry.Upstream != "" {
		//mutate:replace cmd/glimpse.TestCheckLeavesDataFolderAsItIs "" => filepath.Join(c.DataDir, "upstream-images")
		u, err := openUpstream(n, "")
		if err == nil {
			err = u.Check(ctx)
		}
		return tests.record("upstream service", "answers like an Image service", err)
	}
	dbErr := checkDatabase(ctx, n, tests)
	if dbErr != nil {
		dbErr = fmt.Errorf("registry.url: %w", dbErr)
	}
	errs := []error{dbErr, checkKeystone(ctx, c, log, tests)}
	if c.API.UseKeystoneLimits {
		errs = append(errs, tests.record("Keystone's limits", "read them", checkKeystoneLimits(ctx, c)))
	}
	return errors.Join(append(errs, connectStores(ctx, n, tests))...)
}

// checkDatabase leaves n.db nil if Glimpse's tables are missing: the first start of a node creates them.
func checkDatabase(ctx context.Context, n *Node, tests *ServiceTests) error {
	if path, ok := sqlstore.SQLitePath(n.config.Registry.URL.Reveal()); ok {
		if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
			tests.skip("database: the first start creates its file")
			return nil
		}
	}
	db, err := openDB(ctx, n.config, n.log, nil)
	if err != nil {
		return tests.record("database", "", err)
	}
	n.onClose(func(context.Context) error { return db.Close() })
	synced, err := db.CheckSchema(ctx)
	if err != nil || !synced {
		return tests.record("database", "connected; the first start creates the tables of Glimpse", err)
	}
	n.db = db
	return tests.record("database", "connected and checked the schema", db.ReadEarlierSchema(ctx))
}

func checkKeystone(ctx context.Context, c config.Config, log *slog.Logger, tests *ServiceTests) error {
	auth, err := openAuth(ctx, c, log)
	if err != nil {
		return nil //nolint:nilerr // checkMachine reports it
	}
	if k, ok := auth.(*identity.KeystoneAuth); ok {
		if err = tests.record("Keystone", "logged in as the service user", k.CheckLogin(ctx)); err != nil {
			err = fmt.Errorf("auth.keystone: %w", err)
		}
	}
	return errors.Join(err, auth.Close())
}

// connectStores runs the test of "glimpse store check" on each store, except on file stores before the first start of a
// node: the database does not know their folders yet, and checkMachine checks them.
func connectStores(ctx context.Context, n *Node, tests *ServiceTests) (err error) {
	if n.id, err = readNodeID(n.config.DataDir); err != nil {
		return nil //nolint:nilerr // checkMachine reports it
	}
	if n.db != nil {
		if n.settings, err = loadClusterSettings(ctx, n.db); err != nil {
			return err
		}
	}
	var errs []error
	var stores []origin.Store
	for _, store := range slices.Sorted(maps.Keys(n.config.Stores)) {
		if n.config.Stores[store]["type"] == "file" && (n.db == nil || n.id == "") {
			tests.skip("store " + store + ": a folder is tested only with the database, after the first start of the node")
			continue
		}
		st, err := n.openStore(ctx, store)
		if err != nil {
			errs = append(errs, tests.record("store "+store, "", err))
			continue
		}
		stores = append(stores, st)
	}
	w := &StoreAdmin{}
	if n.db != nil {
		if w, err = n.newStoreAdmin(stores); err != nil {
			return errors.Join(append(errs, err)...)
		}
	}
	for _, st := range stores {
		if n.db == nil && !IsWritable(st) {
			tests.skip("store " + st.ID + ": it is read-only, and no image is known without the database")
			continue
		}
		done := "wrote, read and deleted an object"
		if !IsWritable(st) {
			done = "read an image, if the store has one"
		}
		if _, err := w.CheckStore(ctx, st); tests.record("store "+st.ID, done, err) != nil {
			errs = append(errs, fmt.Errorf("stores.%s: %w", st.ID, err))
		}
	}
	return errors.Join(errs...)
}
