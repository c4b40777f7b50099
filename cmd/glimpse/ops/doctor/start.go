package doctor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"glimpse/backends/file"
	"glimpse/cluster/membership"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/proxy/access/identity"
	"glimpse/proxy/reports/notifications"
	"glimpse/proxy/services/consistency"
	"glimpse/registry/sqlstore"
)

// Parts opens the parts of a node with the code of its start, so that a check finds the same errors.
type Parts struct {
	// CheckMachine checks files, folders and memory. It changes nothing.
	CheckMachine func(context.Context, config.Config) error
	// Warn logs the settings of the policy and of the memory that are mistakes, and those that are choices with a price.
	Warn func(ctx context.Context, c config.Config, mistakes, choices *slog.Logger)
	// DirectObstacle returns why api.direct_downloads has no effect, or "".
	DirectObstacle func(config.Config) string
	// IsRunning reports whether a node runs with this data folder.
	IsRunning func(dataDir string) bool

	OpenAuth     func(context.Context, config.Config, *slog.Logger) (identity.Authenticator, error)
	OpenTargets  func(config.Notifications) ([]notifications.Target, error)
	OpenDatabase func(context.Context, config.Config, *slog.Logger) (*sqlstore.DB, error)
	// CheckUpstream tests the Image service in registry.url.
	CheckUpstream func(context.Context, config.Config, *slog.Logger) error
	// ConnectStores runs CheckStore on each store. The database may be nil.
	ConnectStores func(context.Context, config.Config, *sqlstore.DB, *slog.Logger, *ServiceTests) error
	// SurveyAlone opens the stores for a survey of all locations. It changes nothing.
	SurveyAlone func(context.Context, config.Config, *sqlstore.DB) (consistency.Places, error)
	// LacksRecords reports whether the database is known to have lost the records of the images.
	LacksRecords func(context.Context, config.Config) bool
	// FilesIn returns the names of at most n images that the database has in a folder.
	FilesIn func(ctx context.Context, db *sqlstore.DB, folder string, n int) ([]string, error)
}

// Check reports every error that would prevent a start with this configuration. It changes nothing and does not disturb a
// running node. With connect, it also tests the database, Keystone and every store, and writes and deletes a small object
// in writable stores. It lists these tests, also after errors.
func (p Parts) Check(ctx context.Context, c config.Config, log *slog.Logger, connect bool) (tests ServiceTests, err error) {
	errs := []error{c.CheckNames(), p.CheckMachine(ctx, c), checkFolders(c), p.checkListeners(ctx, c), checkGossipAddress(ctx, c, log)}
	p.Warn(ctx, c, log, log)
	warnOfUnsharedStores(ctx, c, log)
	WarnOfZonedStores(ctx, c, log)
	diagnosis.WarnOfExpiries(ctx, diagnosis.ReadExpiries(c), log)
	if connect {
		failed := p.checkServices(ctx, c, log, &tests)
		errs = append(errs, failed)
		if failed == nil && p.lacksRecords(ctx, c) { // no error, because the node would start
			log.WarnContext(ctx, "the database has lost its records", "problem", diagnosis.LostRecords.Text())
		}
	} else if c.Registry.Upstream != "" {
		tests.Skip("the upstream service; add --connect")
	} else {
		tests.Skip("the database, Keystone and the stores; add --connect")
		checkLocationQuota(ctx, c, nil, log, tests.Skip)
	}
	return tests, errors.Join(errs...)
}

func (p Parts) lacksRecords(ctx context.Context, c config.Config) bool {
	return p.LacksRecords != nil && p.LacksRecords(ctx, c)
}

// checkFolders checks the folders of file stores. A node also starts without them, and answers 503 for their images.
func checkFolders(c config.Config) error {
	var errs []error
	for id, oc := range diagnosis.DecodeStores(c) {
		if f, ok := oc.Driver.(*file.Driver); ok {
			if err := f.CheckFolders(oc.ReadOnly); err != nil {
				errs = append(errs, fmt.Errorf("stores.%s: %w", id, err))
			}
		}
	}
	return errors.Join(errs...)
}

// checkListeners opens each address for a moment. A node with this data_dir may use them already.
func (p Parts) checkListeners(ctx context.Context, c config.Config) error {
	runs := p.IsRunning(c.DataDir)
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

// warnOfUnsharedStores is a part of Check. Such a store is the default, so operators often have not chosen it.
func warnOfUnsharedStores(ctx context.Context, c config.Config, log *slog.Logger) {
	if ids := diagnosis.UnsharedStores(c); len(ids) > 0 && c.IsClustered() {
		log.WarnContext(ctx, "these stores are not shared: an image in them is on one node only, and is unavailable while this node does not run. "+
			"Use a store that all nodes reach. If all nodes mount the same folder, set shared: true", "stores", strings.Join(ids, " "))
	}
}

// WarnOfZonedStores logs the mistakes that cost Nova its clones at several sites.
func WarnOfZonedStores(ctx context.Context, c config.Config, log *slog.Logger) {
	var cloned []string
	for id, oc := range diagnosis.DecodeStores(c) {
		if oc.Zone != "" || oc.Traits().Clones {
			cloned = append(cloned, id)
		}
		if oc.Zone != "" && oc.Traits().FSIDKey != "" && oc.Place().Server == "" {
			log.WarnContext(ctx, "the Ceph configuration of a store with a zone has no fsid, so the nodes can't tell its snapshots "+
				"from those of other sites", "remedy", "add the fsid to the file", "store", id)
		}
	}
	for _, text := range config.DescribeConfusedStores(cloned, slices.Collect(maps.Keys(c.Stores))) {
		log.WarnContext(ctx, "Nova confuses the ids of two stores", "problem", text)
	}
}
