package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"time"

	"glimpse/cachestore/auditing"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/ops/opsapi"
	"glimpse/proxy/images/hashing"
	"glimpse/proxy/images/operations"
	"glimpse/registry"
	"glimpse/registry/base/settings"
	"glimpse/registry/periodic"
	"glimpse/registry/sqlstore"
)

const (
	// unsavedLimit is the size of the hashes that wait for the database: enough for 3 TiB of images.
	unsavedLimit   = 32 << 20
	updateInterval = 5 * time.Second // between two attempts to store hashes that the database has missed

	reapInterval  = 30 * time.Second // between two searches for expired uploads
	scrubInterval = 5 * time.Minute  // between two searches for data of deleted images
	auditInterval = 10 * time.Minute // the longest time between two runs of the auditor
	sweepInterval = time.Hour        // between two searches for unfinished data without an upload
	purgeInterval = time.Hour        // between two removals of rows about deleted images

	// PurgeAge is the time for which delayed requests may need Glimpse's rows about a deleted image.
	PurgeAge = 24 * time.Hour
)

// serviceRunTimeout limits the wait for the end of a run. It is shorter than the limit of opsapi.Client.
const serviceRunTimeout = 20 * time.Second

// serviceLimits returns the configured limits of the periodic services.
func serviceLimits(c config.Config) map[string]periodic.Limits {
	all := map[string]periodic.Limits{}
	for name, l := range c.Services.Limits() {
		all[name] = periodic.Limits{Bytes: int64(l.BytesPerSecond), Requests: int64(l.RequestsPerSecond)}
	}
	setDefault := func(name string, bytes settings.Size, urgent bool) {
		l := all[name]
		l.Bytes, l.Urgent = cmp.Or(l.Bytes, int64(bytes)), urgent
		all[name] = l
	}
	setDefault("auditor", c.Audit.Rate, false)
	setDefault("store-auditor", c.Audit.StoreRate, false)
	// Without these two, the image store would send the data to clients.
	setDefault("rebalancer", c.Cluster.RebalanceRate, true)
	setDefault("replicator", c.Cluster.RebalanceRate, true)
	setDefault("hash-queue", 0, true)  // users wait until their images are verified
	setDefault("cache-queue", 0, true) // operators wait until the images are cached
	return all
}

// clientBytes counts the bytes that clients have sent and received. The data for clients of other nodes counts too.
func (n *Node) clientBytes() int64 {
	st := n.cache.Stats()
	total := st.SentMemory + st.SentDisk + st.SentPeer + st.SentOrigin + n.proxy.ReceivedBytes()
	if n.cluster != nil {
		total += n.cluster.server.Stats().Bytes
	}
	return total
}

// maintenanceServices returns the services that remove unneeded data. Client nodes have none.
func maintenanceServices(
	c config.Config, db *sqlstore.DB, reap func(context.Context) (registry.Report, error), svc *operations.Deleter,
) []periodic.Service {
	if c.Node.Role == "client" {
		return nil
	}
	//mutate:replace TestDataOfDeletedImageStaysAsConfigured c.API.ScrubTime => 0
	scrub := func(ctx context.Context) (registry.Report, error) { return svc.Scrub(ctx, c.API.ScrubTime) }
	sweep := func(ctx context.Context) (registry.Report, error) {
		//mutate:replace TestServicesDeleteOnlyDataWithoutAUse operations.SweepIdle => 0
		return svc.SweepDue(ctx, operations.SweepIdle, periodic.IsRequested(ctx))
	}
	return []periodic.Service{
		{Name: "reaper", Interval: reapInterval, Pass: reap},
		idleInTrial(periodic.Service{Name: "scrubber", Interval: scrubInterval, Pass: scrub}),
		idleInTrial(periodic.Service{Name: "sweeper", Interval: sweepInterval, Pass: sweep}),
		purger(db),
	}
}

// purger returns the service that removes rows without a use. In front of another Image service, these are events.
func purger(db *sqlstore.DB) periodic.Service {
	return periodic.Service{
		Name: "purger", Interval: purgeInterval, OncePerCluster: true,
		Postpone: time.Minute, // the purger reads all images, and the database is busy while the nodes start
		Pass:     func(ctx context.Context) (registry.Report, error) { return db.Purger.PurgeLeftovers(ctx, PurgeAge) },
	}
}

// hashingServices returns the services that hash images, and store late hashes in the database.
func hashingServices(c config.Config, h *hashing.Service) []periodic.Service {
	all := []periodic.Service{{Name: "updater", Interval: updateInterval, Pass: h.SaveUnsaved, Wake: h.Loaded()}}
	if c.Node.Role != "client" {
		all = append(all, periodic.Service{Name: "hash-queue", Interval: hashing.PollInterval, Pass: h.HashQueued, Wake: h.Due()})
	}
	return all
}

// auditServices returns the service that reads cached data again, unless the configuration disables it.
func (n *Node) auditServices() []periodic.Service {
	period := n.config.Audit.CachePeriod
	if period == 0 {
		return nil
	}
	n.cacheAuditor = auditing.New(auditing.Config{Cache: n.reads, Geometry: n.settings.Geometry, Period: period, File: filepath.Join(n.config.DataDir, "cache-audit")})
	n.metrics.registerAuditor(n.cacheAuditor)
	return []periodic.Service{{Name: "auditor", Interval: max(min(auditInterval, period/10), time.Second), Pass: func(ctx context.Context) (registry.Report, error) {
		r, err := n.cacheAuditor.RunOnce(ctx)
		return registry.Report{Seen: r.Read, Done: r.Repaired, Kept: r.Removed}, err
	}}}
}

// registerServiceHandlers adds the requests of glimpse service to the operator API.
func registerServiceHandlers(mux *http.ServeMux, r *periodic.Runner) {
	mux.HandleFunc("GET /services", func(w http.ResponseWriter, q *http.Request) {
		writeJSON(w, r.Status(q.Context()), nil)
	})
	handleCommand(mux, "/services", func(ctx context.Context, s opsapi.ServiceRequest) (_ any, err error) {
		ctx, cancel := context.WithTimeout(ctx, serviceRunTimeout)
		defer cancel()
		switch s.Do {
		case "run":
			err = r.RunNow(ctx, s.Name)
		case "pause":
			err = r.Pause(ctx, s.Name)
		case "resume":
			err = r.Resume(ctx, s.Name)
		case "limit":
			if err = config.CheckServiceLimits(s.Name, s.Bytes != nil, s.Requests != nil); err == nil {
				err = r.SetLimits(s.Name, s.Bytes, s.Requests)
			}
		default:
			err = errors.New("use run, pause, resume or limit")
		}
		if err != nil {
			err = fmt.Errorf("%.64s: %w", s.Name, err)
		}
		return struct{}{}, err
	})
}
