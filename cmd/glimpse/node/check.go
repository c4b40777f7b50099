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

	"glimpse/backends/file"
	"glimpse/cachestore"
	"glimpse/cachestore/chunk"
	"glimpse/cluster/ca"
	"glimpse/cluster/membership"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/config/datadir"
	"glimpse/cmd/glimpse/config/policyfiles"
	"glimpse/cmd/glimpse/node/listen"
	"glimpse/cmd/glimpse/node/memlimit"
	"glimpse/cmd/glimpse/node/storage"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/cmd/glimpse/ops/doctor"
	"glimpse/proxy/images/importing/plugins"
	"glimpse/proxy/upstream"
	"glimpse/registry/base/pemfile"
	"glimpse/registry/sqlstore"
)

var parts = doctor.Parts{
	CheckMachine: checkMachine, Warn: warnOfSettings, DirectObstacle: directObstacle, IsRunning: datadir.IsLocked,
	OpenAuth: openAuth, OpenTargets: openTargets, CheckUpstream: checkUpstream, ConnectStores: storage.ConnectStores,
	OpenDatabase: func(ctx context.Context, c config.Config, log *slog.Logger) (*sqlstore.DB, error) {
		if err := storage.RequireDatabase(c); err != nil {
			return nil, err
		}
		return storage.OpenDB(ctx, c, log, nil)
	},
	FilesIn: storage.FilesIn, SurveyAlone: storage.SurveyAlone, LacksRecords: storage.LacksRecordsAlone,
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
	return parts.ExamineAlone(ctx, c, c.NodeName())
}

func warnOfSettings(ctx context.Context, c config.Config, mistakes, choices *slog.Logger) {
	_, _ = policyfiles.Open(c, mistakes) // logs rules without effect; checkMachine returns the errors
	for _, p := range policyfiles.Copies(c) {
		if differs, err := p.Differs(); err != nil {
			choices.WarnContext(ctx, "the node reads a copy of the policy, and can't compare it with the original", "copy", p.Path, "error", err)
		} else if differs {
			mistakes.WarnContext(ctx, "the node reads a copy of the policy that differs from the original on this machine",
				"copy", p.Path, "original", p.Source, "remedy", "update the copy, or name the original in "+p.Key)
		}
	}
	files := diagnosis.CertificateFiles(c)
	files["api.image_schema_file"], files["signatures.certificates"] = c.API.ImageSchemaFile, c.Signatures.Certificates
	for _, key := range slices.Sorted(maps.Keys(files)) {
		p := policyfiles.Copy{Path: files[key], Source: policyfiles.SourceOf(files[key])}
		if differs, _ := p.Differs(); differs { // the node needs no right to read the original
			mistakes.WarnContext(ctx, "the node reads a copy that differs from the original on this machine",
				"remedy", "make the files equal, or name the original in the key",
				"key", key, "copy", p.Path, "original", p.Source)
		}
	}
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
	add("", storage.CheckStores(ctx, c))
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

// checkAuth checks the policy, the Keystone settings and the certificates of signed images.
func checkAuth(ctx context.Context, c config.Config) error {
	_, perr := policyfiles.Open(c, slog.New(slog.DiscardHandler))
	auth, err := openAuth(ctx, c, slog.New(slog.DiscardHandler))
	if err == nil {
		err = auth.Close()
	}
	keys, cerr := openKeyManager(c, slog.New(slog.DiscardHandler)) // opens no connection
	if cerr == nil {
		_, cerr = openCertificates(c, keys)
	}
	return errors.Join(perr, err, cerr)
}

func checkUpstream(ctx context.Context, c config.Config, log *slog.Logger) error {
	//mutate:replace cmd/glimpse/commands.TestCheckLeavesDataFolderAsItIs "" => filepath.Join(c.DataDir, "upstream-images")
	u, err := openUpstream(c, upstream.Config{NodeID: "check", Geometry: chunk.DefaultGeometry, Folder: "", Log: log})
	if err != nil {
		return err
	}
	defer u.Close()
	return u.Client.Check(ctx)
}
