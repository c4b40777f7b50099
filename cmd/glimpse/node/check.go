package node

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"

	"glimpse/backends"
	"glimpse/backends/file"
	"glimpse/backends/open"
	"glimpse/cachestore"
	"glimpse/cachestore/chunk"
	"glimpse/cluster/ca"
	"glimpse/cluster/membership"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/doctor"
	"glimpse/cmd/glimpse/internal/datadir"
	"glimpse/cmd/glimpse/internal/listen"
	"glimpse/cmd/glimpse/internal/memlimit"
	"glimpse/cmd/glimpse/internal/policyfiles"
	"glimpse/proxy/importing/plugins"
	"glimpse/proxy/operations"
	"glimpse/proxy/origin"
	"glimpse/registry/pemfile"
	"glimpse/registry/sqlstore"

	"github.com/prometheus/client_golang/prometheus"
)

var parts = doctor.Parts{
	CheckMachine: checkMachine, Warn: warnOfSettings, DirectObstacle: directObstacle, IsRunning: datadir.IsLocked,
	OpenAuth: openAuth, OpenTargets: openTargets, CheckUpstream: checkUpstream, ConnectStores: connectStores,
	OpenDatabase: func(ctx context.Context, c config.Config, log *slog.Logger) (*sqlstore.DB, error) {
		if err := requireDatabase(c); err != nil {
			return nil, err
		}
		return openDB(ctx, c, log, nil)
	},
	FilesIn: func(ctx context.Context, db *sqlstore.DB, folder string, n int) ([]string, error) {
		return folderRegistry{registry: db}.Files(ctx, folder, n)
	},
}

// Check finds errors without starting a node; see doctor.Parts.Check.
func Check(ctx context.Context, c config.Config, log *slog.Logger, connect bool) (doctor.ServiceTests, error) {
	return parts.Check(ctx, c, log, connect)
}

// CheckGlance examines the services of a Glance; see doctor.Parts.CheckGlance.
func CheckGlance(ctx context.Context, c config.Config, log *slog.Logger) doctor.GlanceCheck {
	return parts.CheckGlance(ctx, c, log)
}

// ExamineAlone runs the checks of glimpse doctor that need no running node.
func ExamineAlone(ctx context.Context, c config.Config) doctor.Report {
	return parts.ExamineAlone(ctx, c, nodeName(c))
}

func warnOfSettings(ctx context.Context, c config.Config, mistakes, choices *slog.Logger) {
	_, _ = policyfiles.Open(c, mistakes) // logs rules without effect; checkMachine returns the errors
	warnOfOpenRules(ctx, c, choices)
	if heap, err := memlimit.HeapLimit(c.Cache.Memory.Size); err == nil { // checkMachine has returned the error
		isEnough := func(buffers int64) bool { return buffers >= cachestore.MinBuffers*chunk.DefaultGeometry.ChunkSize }
		memlimit.FitIntoOwnCgroup(ctx, memlimit.Plan{Buffers: int64(c.Cache.Memory.Size), Heap: heap}, isEnough, mistakes)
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
	_, err := memlimit.HeapLimit(c.Cache.Memory.Size)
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
	_, err = openTargets(c.Notifications) // they connect only for the first event
	add("", err)
	if c.Registry.Upstream != "" && c.Registry.CAFile != "" {
		add("registry.ca_file", pemfile.ReadCertificates(x509.NewCertPool(), c.Registry.CAFile))
	}
	_, err = openImageSchema(c.API.ImageSchemaFile)
	add("", err)
	if t := c.Listen.TLS; t.Address != "" {
		_, err := listen.OpenCertificate("listen.tls", listen.CertificateFiles{Cert: t.Cert, Key: t.Key, ClientCA: t.ClientCA})
		add("", err)
	}
	if t := c.Listen.OpsTLS; t.ClientCA != "" {
		_, err := listen.OpenCertificate("listen.ops_tls", listen.CertificateFiles{Cert: t.Cert, Key: t.Key, ClientCA: t.ClientCA})
		add("", err)
	}
	id, err := datadir.ReadID(c.DataDir)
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

// checkAuth checks the policy, the Keystone settings and the certificates of signed images.
func checkAuth(ctx context.Context, c config.Config) error {
	_, perr := policyfiles.Open(c, slog.New(slog.DiscardHandler))
	auth, err := openAuth(ctx, c, slog.New(slog.DiscardHandler))
	if err == nil {
		err = auth.Close()
	}
	n := &Node{config: c, log: slog.New(slog.DiscardHandler)}
	_, cerr := openCertificates(n)
	return errors.Join(perr, err, cerr, n.close(ctx))
}

// newCheckNode returns a node that only opens parts for a check.
func newCheckNode(c config.Config, log *slog.Logger) *Node {
	settings := clusterSettings{geometry: chunk.DefaultGeometry}
	return &Node{config: c, log: log, id: "check", metrics: newMetrics(prometheus.NewRegistry()), settings: settings}
}

func checkUpstream(ctx context.Context, c config.Config, log *slog.Logger) error {
	n := newCheckNode(c, log)
	//mutate:replace cmd/glimpse.TestCheckLeavesDataFolderAsItIs "" => filepath.Join(c.DataDir, "upstream-images")
	u, err := openUpstream(n, "")
	if err == nil {
		err = u.Check(ctx)
	}
	return errors.Join(err, n.close(ctx))
}

// connectStores runs the test of "glimpse store check" on each store. Before the first start of a node, it skips file stores: the
// database does not know their folders yet, and checkMachine checks them.
func connectStores(ctx context.Context, c config.Config, db *sqlstore.DB, log *slog.Logger, tests *doctor.ServiceTests) (err error) {
	n := newCheckNode(c, log)
	n.db = db
	defer func() { err = errors.Join(err, n.close(ctx)) }()
	if n.id, err = datadir.ReadID(n.config.DataDir); err != nil {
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
			tests.Skip("store " + store + ": a folder is tested only with the database, after the first start of the node")
			continue
		}
		st, err := n.openStore(ctx, store)
		if err != nil {
			errs = append(errs, tests.Record("store "+store, "", err))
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
		if n.db == nil && !doctor.IsWritable(st) {
			tests.Skip("store " + st.ID + ": it is read-only, and no image is known without the database")
			continue
		}
		done := "wrote, read and deleted an object"
		if !doctor.IsWritable(st) {
			done = "read an image, if the store has one"
		}
		if _, err := w.CheckStore(ctx, st); errors.Is(err, backends.ErrVacant) {
			tests.Skip("store " + st.ID + ": " + backends.ErrVacant.Error())
		} else if tests.Record("store "+st.ID, done, err) != nil {
			errs = append(errs, fmt.Errorf("stores.%s: %w", st.ID, err))
		}
	}
	return errors.Join(errs...)
}
