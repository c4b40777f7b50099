package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/config/datadir"
	"glimpse/cmd/glimpse/node/listen"
	"glimpse/cmd/glimpse/node/memlimit"
	"glimpse/cmd/glimpse/node/storage"
	"glimpse/cmd/glimpse/node/tracing"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/registry/base/pause"
	"glimpse/registry/periodic"

	"github.com/prometheus/client_golang/prometheus"
)

// Options are the input of New.
type Options struct {
	Config config.Config
	Log    *slog.Logger
	Reload Reload

	// WaitForDatabase makes New wait until the database answers or its context ends.
	WaitForDatabase bool

	Version   string     // of the program
	RecentLog *RecentLog // receives the log; nil: support reports have no log

	DroppedLogLines func() int64 // may be nil
}

// New checks the configuration, opens all parts of a node and joins the cluster. After an error, it closes the parts
// again.
//
// There are two kinds of node. Both have a cache, a cluster and an operator API. An imageService also has a database, and
// is a complete Image service. An upstreamCache stands in front of another one.
func New(ctx context.Context, o Options) (*Node, error) {
	n := &Node{config: o.Config, work: work{indexDelay: indexDelay}}
	n.program.version, n.program.recentLog = o.Version, cmp.Or(o.RecentLog, &RecentLog{})
	n.program.droppedLogLines, n.metrics = o.DroppedLogLines, newMetrics(prometheus.NewRegistry())
	n.log = slog.New(n.program.warnings.Attach(o.Log.Handler()))
	n.questions, n.stores = questions{}, &storage.Stores{}
	n.toClients, n.wait.enabled = n.trackClients(), o.WaitForDatabase
	n.reloader = reloader{Reload: o.Reload, node: n, startFiles: diagnosis.ReadStartFiles(o.Config)}
	n.reloader.latest.Store(&o.Config)
	n.sendRate.SetLimit(int64(o.Config.Limits.SendRate))

	first := []step{n.openFolder, n.openHistory, n.openSaved, n.openRegistry}
	var images []step
	if n.config.Registry.Upstream == "" {
		s := &imageService{Node: n}
		images = []step{
			s.openDelegate, s.openRecords, s.openStores, s.openKeeping, s.openCache, s.openOperations, s.openAPI,
			s.addServices, s.watchUndecryptable, s.watchRecords, s.followDatabase, s.describeImages, s.openDoctor,
		}
	} else {
		u := &upstreamCache{Node: n}
		images = []step{u.openUpstream, u.openCache, u.openAPI, u.addServices, u.openDoctor}
	}
	last := []step{n.openRenewal, n.openOperatorAPI, n.listen, n.joinCluster}

	if err := runSteps(ctx, slices.Concat(first, images, last)); err != nil {
		return nil, errors.Join(err, n.close(ctx))
	}
	return n, nil
}

// step opens some parts of a node. They can use the parts of earlier steps, and are closed before them.
type step func(context.Context) error

func runSteps(ctx context.Context, steps []step) error {
	for _, open := range steps {
		if err := open(ctx); err != nil {
			return err
		}
	}
	return nil
}

// openFolder checks the machine and reserves the data folder for this node.
func (n *Node) openFolder(ctx context.Context) error {
	c := n.config
	needed := c
	needed.Cache.Disk.Size = 0 // a node starts with a sick cache disk
	if err := checkMachine(ctx, needed); err != nil {
		return err
	}
	heap, err := memlimit.HeapLimit(c.Cache.Memory.Size)
	if err != nil {
		return err
	}
	memlimit.LimitHeap(heap)
	if n.id, err = datadir.EnsureID(c.DataDir); err != nil {
		return err
	}
	unlock, err := datadir.Lock(c.DataDir)
	if err != nil {
		return err
	}
	n.onClose(func(context.Context) error { return unlock() })
	n.recordStart()
	if err := datadir.RemoveTempFiles(c.DataDir); err != nil {
		return err
	}
	//mutate:replace cmd/glimpse/commands.TestInviteNoticesTrialOutsideOfTheFile datadir.MarkTrial(c) => error(nil)
	if err := datadir.MarkTrial(c); err != nil {
		return fmt.Errorf("data_dir: %w", err)
	}
	n.dataFolder.Health = datadir.NewHealth(c.DataDir)
	n.inBackground(func(ctx context.Context) { n.dataFolder.Watch(ctx, n.log) })
	n.metrics.reg.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "glimpse_log_dropped_lines_total", Help: "Lines of the log that an output did not take.",
	}, n.program.countDroppedLines))
	if n.tracer, err = tracing.New(ctx, tracing.Config{Endpoint: c.Tracing.Endpoint, Ratio: float64(c.Tracing.SamplingRatio), NodeID: n.id, NodeName: c.NodeName(), Log: n.log}); err != nil {
		return err
	}
	n.onClose(n.tracer.Close)
	return nil
}

// indexDelay keeps the search for missing indexes out of the start: the server opens all tables for it.
const indexDelay = 10 * time.Second

// openRegistry opens the database. In front of another Image service, it is a file of this node, and has no images.
func (n *Node) openRegistry(ctx context.Context) (err error) {
	c := n.config
	if n.notifier.targets, err = openTargets(c.Notifications); err != nil {
		return err
	}
	//mutate:replace cmd/glimpse/commands.TestRestoredCopyDeletesNothingBeforeClaim , n.joinOwners =>
	if err := n.waitForDatabase(ctx, n.openDatabase, n.joinOwners); err != nil {
		return err
	}
	n.inBackground(func(context.Context) { n.db.ShareAccount(n.countNodes) })
	n.inBackground(func(ctx context.Context) {
		if pause.For(ctx, n.work.indexDelay) == nil {
			n.db.AddOwnIndexes(ctx, n.id)
		}
	})
	n.cluster = newCluster(c, n.db.Nodes)
	n.health.server = n.db
	n.health.database, n.health.grace, n.health.disableFile = n.databaseState, c.Registry.OutageGrace, newDisableFile(c.API.DisableByFilePath)
	return nil
}

// openOperatorAPI opens the operator API and the sources of its reports: the periodic services and the status of the node.
func (n *Node) openOperatorAPI(ctx context.Context) (err error) {
	c := n.config
	n.runner = periodic.New(periodic.Config{Leases: n.db.Services, Node: cmp.Or(c.NodeName(), n.id), Log: n.log, Limits: serviceLimits(c), ClientBytes: n.clientBytes})
	n.health.deletionPause.runner.Store(n.runner)
	n.metrics.registerServices(n.runner)
	n.metrics.registerFeature(directDescs, n.directCounts)
	n.metrics.registerFeature(compressionDescs, n.compressionCounts)
	n.status = newStatusCollector(n)
	n.onClose(func(context.Context) error { n.status.Close(); return nil })
	routes := append(n.opsRoutes, cacheVerification{n.cacheAuditor, n.runner}.registerHandlers, n.status.Register, n.registerSupport)
	if n.cluster != nil {
		routes = append(routes, n.registerClusterCommands)
	}
	if err := n.wait.end(); err != nil {
		return err
	}
	if n.ops, err = newOpsServer(ctx, c, n.metrics.reg, &n.health, n.runner, n.log, routes...); err != nil {
		return err
	}
	n.onClose(func(context.Context) error { return n.ops.close() })
	if c.Listen.Monitoring == "" {
		return nil
	}
	if n.monitoring, err = newMonitoringServer(ctx, c.Listen.Monitoring, n.metrics.reg, &n.health, n.log); err != nil {
		return err
	}
	n.onClose(func(context.Context) error { return n.monitoring.close() })
	return nil
}

// listen opens the listeners of the Image API.
func (n *Node) listen(ctx context.Context) error {
	ln, err := listen.TCP(ctx, n.config.Listen.API)
	if err != nil {
		return fmt.Errorf("listen.api: %w", err)
	}
	//mutate:replace TestStopWaitsUntilClientsHaveAllBytes n.toClients.Track(ln, false) => ln
	n.api = n.toClients.Track(ln, false)
	n.onClose(func(context.Context) error { return ignoreClosed(n.api.Close()) })
	if t := n.config.Listen.TLS; t.Address != "" {
		//mutate:replace TestTLSListenerRequiresClientCertificate t.ClientCA => ""
		if n.tlsCert, err = listen.OpenCertificate("listen.tls", listen.CertificateFiles{Cert: t.Cert, Key: t.Key, ClientCA: t.ClientCA}); err != nil {
			return err
		}
		if ln, err = listen.TCP(ctx, t.Address); err != nil {
			return fmt.Errorf("listen.tls: %w", err)
		}
		//mutate:replace TestStopWaitsUntilClientsHaveAllBytes n.toClients.Track(ln, true) => ln
		n.tls = n.tlsCert.Secure(n.toClients.Track(ln, true))
		n.onClose(func(context.Context) error { return ignoreClosed(n.tls.Close()) })
	}
	return nil
}
