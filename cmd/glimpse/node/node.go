package node

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"glimpse/cachestore"
	"glimpse/cachestore/auditing"
	"glimpse/cluster/placement"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/config/policyfiles"
	"glimpse/cmd/glimpse/node/listen"
	"glimpse/cmd/glimpse/node/storage"
	"glimpse/cmd/glimpse/node/tracing"
	"glimpse/cmd/glimpse/ops/activity"
	"glimpse/cmd/glimpse/ops/status"
	"glimpse/proxy/api"
	"glimpse/proxy/api/imageschema"
	"glimpse/proxy/images/importing"
	"glimpse/proxy/images/operations"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/reports/hostreport"
	"glimpse/proxy/sending/delivery"
	"glimpse/proxy/services/keeping"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/delegate"
	"glimpse/registry/offline"
	"glimpse/registry/periodic"
	"glimpse/registry/sqlstore"

	"golang.org/x/sync/errgroup"
)

// closeTimeout limits the time for closing the cache, which writes chunks to disk.
const closeTimeout = time.Minute

// leaveTimeout limits the last message to the database.
const leaveTimeout = 5 * time.Second

// Node is a running node. It closes its parts in reverse order: listeners first and the database last.
type Node struct {
	id       string
	config   config.Config
	log      *slog.Logger
	tracer   *tracing.Tracer // nil: tracing is off
	metrics  *metrics
	reloader reloader
	closers  []func(context.Context) error

	// Records and data of images.
	dataFolder dataFolder
	db         *sqlstore.DB
	saved      *offline.Records // nil: the node saves no records for an outage
	offline    *offlineStart    // nil: the node has started with its database
	wait       startWait
	settings   storage.ClusterSettings
	stores     *storage.Stores
	origin     *origin.Parts // read the stores; nil: the node has no database
	cache      *cachestore.Store
	reads      clientCache // the same cache as clients see it
	cacheSpace cacheSpace
	sendRate   pause.Rate // of the data for clients and for other nodes together

	cluster   *clusterNode      // nil: the node does not belong to a cluster
	delegate  *delegate.Service // nil: the node is no member of a cluster with a database
	questions questions
	activity  *activity.Cluster // with the history of this node

	// The Image API.
	api, tls    net.Listener
	toClients   *delivery.Tracker   // of api and tls
	tlsCert     *listen.Certificate // certificate of the listener tls
	proxy       *api.Server
	policy      *policyfiles.Rules
	imageSchema *imageschema.Properties // nil: the node has no database
	direct      directDownloads
	compression compressedDownloads
	notifier    notifier
	hostReports hostreport.Table

	// The operator API.
	ops        *opsServer
	opsRoutes  []func(*http.ServeMux) // further requests of ops
	monitoring *opsServer             // nil: no such listener
	health     health
	aside      aside
	writes     writeWatch
	endpoints  *endpointWatch // nil: the node tries no endpoints
	status     *status.Collector
	program    programInfo

	// Work without a request.
	work         work
	runner       *periodic.Runner
	operations   *operations.Set    // nil: the node has no database
	importer     *importing.Service // nil: the node imports no images
	keeping      *keeping.Service   // nil: the node has no stores
	reaper       *registry.Reaper
	storeAuditor storeAuditor
	cacheAuditor *auditing.Auditor // nil: disabled
}

// work is what the steps of New leave for Run.
type work struct {
	repeated   []periodic.Service                                     // services for the runner
	registered []func(context.Context, *periodic.Runner) (run func()) // parts that add services to the runner themselves
	background []func(context.Context)                                // run until the node stops
	indexDelay time.Duration                                          // tests shorten it
}

// inBackground adds a function that runs from the start of Run until the node stops.
func (n *Node) inBackground(run func(context.Context)) {
	n.work.background = append(n.work.background, run)
}

func (n *Node) onClose(fn func(context.Context) error) { n.closers = append(n.closers, fn) }

func (n *Node) close(ctx context.Context) error { return n.closeFrom(ctx, 0) }

// closeFrom closes all parts but those that were opened first.
func (n *Node) closeFrom(ctx context.Context, kept int) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	var errs []error
	for _, fn := range slices.Backward(n.closers[kept:]) {
		errs = append(errs, n.stopStep(func() error { return fn(ctx) }))
	}
	n.closers = n.closers[:kept]
	return errors.Join(errs...)
}

// awaitShutdown waits for a signal, a request to drain, or the failure of a listener. Then it reports the node as not
// ready, calls leaveRing, moves cached data if a drain was requested, and gives load balancers time to notice.
func (n *Node) awaitShutdown(drain, cut context.Context, failed <-chan error, leaveRing func()) (err error) {
	var drainRequested, moved chan struct{}
	if n.cluster != nil {
		drainRequested, moved = n.cluster.handover.drainRequested, make(chan struct{})
	}
	select {
	case <-drainRequested:
		n.log.Info("draining: moving cached data to other nodes", "within", n.cluster.handover.drainTimeout)
	case <-drain.Done():
	case err = <-n.offline.refusal():
	case err = <-failed:
	}
	//mutate:delete TestConnectionsEndDuringShutdownDelay
	n.proxy.EndConnections()
	n.health.draining.Store(true)
	began := time.Now()
	leaveRing()
	if err == nil && drain.Err() == nil {
		give, stop := context.WithCancel(drain)
		go func() {
			defer close(moved)
			n.cluster.handOverData(give, n.log)
		}()
		select {
		case <-moved:
		case err = <-failed:
		}
		stop()
		<-moved
	}
	n.log.Info("draining: waiting for running transfers", "grace", n.config.Limits.ShutdownGrace)
	if err == nil {
		_ = pause.For(cut, n.config.Limits.ShutdownDelay-time.Since(began))
	}
	return err
}

// Run serves requests until drain ends. Transfers may continue until limits.shutdown_grace is over or cut ends.
func (n *Node) Run(drain, cut context.Context) error {
	services, stopServices := context.WithCancel(context.WithoutCancel(drain))
	defer stopServices()
	var background sync.WaitGroup // these goroutines use the database and must end before it is closed
	heartbeat, stopHeartbeat := context.WithCancel(services)
	defer stopHeartbeat()
	heartbeatStopped, warmedUp := make(chan struct{}), make(chan struct{})
	rebalancing, stopRebalancing := context.WithCancel(services)
	defer stopRebalancing()
	if cl := n.cluster; cl != nil {
		cl.handover.transfers, cl.handover.limiter = rebalancing, n.runner.Limiter("rebalancer")
		background.Go(func() { defer close(heartbeatStopped); cl.heartbeat.Run(heartbeat) })
		background.Go(cl.registerWarmUp(rebalancing, n.runner, n.log, func() { close(warmedUp) }))
		for range 2 {
			background.Go(func() { cl.uploadFetcher.Run(services) })
		}
		background.Go(func() { cl.reportReads(services) })
		background.Go(func() { cl.edges.Run(services) })
	}
	for _, run := range n.work.background {
		background.Go(func() { run(services) })
	}
	//mutate:delete TestPolicyFilesDecideAboutRequests
	background.Go(func() { n.policy.Watch(services) })
	background.Go(func() { n.status.Run(services) })
	acceptImports, stopImporting := context.WithCancel(services)
	defer stopImporting()
	cutImports, stopImports := context.WithCancel(services)
	defer stopImports()
	importsStopped, runImports := make(chan struct{}), func() {}
	if n.importer != nil {
		runImports = n.importer.Register(acceptImports, cutImports, n.runner)
	}
	background.Go(func() { defer close(importsStopped); runImports() })
	background.Go(func() { n.reloader.run(services) })
	background.Go(n.notifier.register(services, n.runner))
	for _, register := range n.work.registered {
		background.Go(register(services, n.runner))
	}
	background.Go(n.runner.Register(services, n.work.repeated...))
	// The listeners are last, so that the first request finds all services.
	var g errgroup.Group
	failed := make(chan error, 5)
	serve := func(fn func() error) {
		g.Go(func() error {
			err := fn()
			if err != nil {
				failed <- err
			}
			return err
		})
	}
	if cl := n.cluster; cl != nil {
		serve(func() error { return cl.server.Serve(listen.Retrying(cl.listener, n.log)) })
	}
	serve(n.ops.serve)
	if n.monitoring != nil {
		serve(n.monitoring.serve)
	}
	serve(func() error { return n.proxy.Serve(listen.Retrying(n.api, n.log)) })
	if n.tls != nil {
		serve(func() error { return n.proxy.Serve(listen.Retrying(n.tls, n.log)) })
	}

	err := n.awaitShutdown(drain, cut, failed, func() {
		stopImporting()
		if n.cluster != nil {
			stopRebalancing()
			<-warmedUp // otherwise the node could be marked as ready again after the drain
			n.cluster.setState(cut, placement.Draining, n.log)
		}
	})
	grace, cancel := context.WithTimeout(cut, n.config.Limits.ShutdownGrace)
	defer cancel()
	context.AfterFunc(grace, stopImports) // other nodes continue the imports
	n.toClients.LiftLimit()
	if derr := n.drainRequests(grace); derr != nil {
		n.log.Warn("running transfers were canceled after limits.shutdown_grace", "error", derr)
	}
	n.awaitStop(func() { <-importsStopped })
	if n.cluster != nil {
		stopHeartbeat()
		n.awaitStop(func() { <-heartbeatStopped }) // from now on, other nodes do not report writes to this node
		// In front of a Glance, the search for other nodes reads a database in the data folder.
		left := n.stopStep(func() error { return n.cluster.members.Leave(grace) })
		if lerr := errors.Join(left, n.cluster.server.Shutdown(grace)); lerr != nil {
			n.log.Warn("other nodes may not know yet that this node has stopped", "error", lerr)
		}
		n.cluster.toPeers.Wait(grace)
	}
	//mutate:replace TestStopWaitsUntilClientsHaveAllBytes n.toClients.Wait(grace) => 0
	if resets := n.toClients.Wait(grace); resets > 0 {
		n.log.Warn("clients have not received the end of their responses within limits.shutdown_grace and limits.pause_timeout: "+
			"their connections were reset", "clients", resets)
	}
	stopServices()
	n.awaitStop(background.Wait)
	err = errors.Join(err, n.close(cut), n.stopStep(g.Wait))
	n.log.Info("stopped")
	return err
}
