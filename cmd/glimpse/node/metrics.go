package node

import (
	"context"
	"sync/atomic"
	"time"

	"glimpse/backends"
	"glimpse/cachestore"
	"glimpse/cachestore/auditing"
	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
	"glimpse/proxy/access/quota"
	"glimpse/proxy/images/hashing"
	"glimpse/proxy/images/importing"
	"glimpse/proxy/reports/history"
	"glimpse/registry/periodic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
)

// metrics contains the metrics of a node. Dashboards depend on their names.
// Counters of rare events exist from the start, because Prometheus sees no increase in the first value of a series.
type metrics struct {
	reg         *prometheus.Registry
	queries     *prometheus.HistogramVec
	stale       prometheus.Counter
	http        *prometheus.HistogramVec
	requests    *prometheus.CounterVec // http has too many series to create them all at the start
	firstByte   prometheus.Histogram
	readBytes   *prometheus.CounterVec
	readsOpened *prometheus.CounterVec
	imports     *prometheus.HistogramVec
	overQuota   *prometheus.CounterVec
	forwarded   atomic.Int64 // image data that clients have got from the upstream service without the cache

	eventsQueued    *prometheus.GaugeVec
	eventsDelivered *prometheus.CounterVec
	eventsDropped   *prometheus.CounterVec
}

func newMetrics(reg *prometheus.Registry) *metrics {
	m := &metrics{
		reg: reg,
		queries: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "glimpse_registry_query_seconds", Help: "Duration of database queries.", Buckets: prometheus.ExponentialBuckets(0.0001, 3, 11),
		}, []string{"op"}),
		stale: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "glimpse_registry_stale_total", Help: "Records served from the cache during an outage of the database.",
		}),
		http: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "glimpse_http_request_seconds", Help: "Duration of requests to the Image API. A download counts until its first byte.", Buckets: prometheus.ExponentialBuckets(0.0005, 4, 11),
		}, []string{"route", "code"}),
		readBytes: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "glimpse_origin_read_bytes_total", Help: "Bytes read from image stores.",
		}, []string{"store", "for"}),
		readsOpened: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "glimpse_origin_reads_total", Help: "Number of reads from image stores.",
		}, []string{"store"}),
	}
	m.imports = prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "glimpse_import_seconds", Help: "Duration of imports, by method and result.", Buckets: prometheus.ExponentialBuckets(0.01, 6, 9),
	}, []string{"method", "result"})
	m.overQuota = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "glimpse_over_quota_total", Help: "Requests that were refused because of a quota, by limit.",
	}, []string{"limit"})
	m.eventsQueued = prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "glimpse_events_queued", Help: "Events that wait for a target, as last seen by the node that delivers them.",
	}, []string{"target"})
	m.eventsDelivered = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "glimpse_events_delivered_total", Help: "Events that a target has accepted.",
	}, []string{"target"})
	m.eventsDropped = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "glimpse_events_dropped_total", Help: "Events that were dropped, because too many waited or the target refused them.",
	}, []string{"target"})
	reg.MustRegister(m.imports, m.eventsQueued, m.eventsDelivered, m.eventsDropped, m.overQuota, m.queries, m.stale, m.http, m.readBytes, m.readsOpened,
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	m.requests = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "glimpse_http_requests_total", Help: "Requests to the Image API. Failed ones got a status from 500.",
	}, []string{"route", "result"})
	m.firstByte = prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: "glimpse_first_byte_seconds", Help: "Wait of downloads for their first byte, also before a redirect.",
		Buckets: []float64{0.002, 0.01, 0.03, 0.1, 0.25, 0.5, 1, 2, 3, 5, 7.5, 10, 15, 30, 60, 120},
	})
	reg.MustRegister(m.requests, m.firstByte)
	m.addFixedSeries()
	return m
}

func (m *metrics) addFixedSeries() {
	for _, method := range []importing.Method{
		importing.GlanceDirect, importing.WebDownload, importing.CopyImage, importing.GlanceDownload,
	} {
		m.imports.WithLabelValues(string(method), "success")
		m.imports.WithLabelValues(string(method), "failure")
	}
	for _, limit := range []quota.Resource{
		quota.SizeTotal, quota.StageTotal, quota.CountTotal, quota.CountUploading, quota.UserStorage,
	} {
		m.overQuota.WithLabelValues(string(limit))
	}
}

func (m *metrics) observeQuery(op string, d time.Duration) {
	m.queries.WithLabelValues(op).Observe(d.Seconds())
}

func (m *metrics) observeEvents(target string, queued, delivered, dropped int64) {
	m.eventsQueued.WithLabelValues(target).Set(float64(queued))
	m.eventsDelivered.WithLabelValues(target).Add(float64(delivered))
	m.eventsDropped.WithLabelValues(target).Add(float64(dropped))
}

// upstreamStore stands for the Image service that replaces the database in the metrics of stores.
const upstreamStore = history.Upstream

// countUpstreamBytes counts image data from the Image service that replaces the database, like data from a store.
func (m *metrics) countUpstreamBytes(n int) {
	m.readBytes.WithLabelValues(upstreamStore, string(backends.PurposeFetch)).Add(float64(n))
}

func (m *metrics) observeStale(string, time.Duration) { m.stale.Inc() }

// collector exports values that other packages count, when Prometheus requests them.
type collector func(samples)

// samples receives the values.
type samples chan<- prometheus.Metric

func (s samples) gauge(d *prometheus.Desc, v float64, labels ...string) {
	s <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
}

func (s samples) count(d *prometheus.Desc, v int64, labels ...string) {
	s <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v), labels...)
}

// Describe sends nothing, because the set of metrics can depend on the configuration.
func (collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) { c(out) }

var (
	serviceItemsDesc    = prometheus.NewDesc("glimpse_service_items", "Items that the last run of a service has seen, done and left for later.", []string{"service", "result"}, nil)
	serviceLastRunDesc  = prometheus.NewDesc("glimpse_service_last_run_timestamp_seconds", "End of the last run of a service on this node.", []string{"service"}, nil)
	serviceDurationDesc = prometheus.NewDesc("glimpse_service_last_run_seconds", "Duration of the last run of a service on this node.", []string{"service"}, nil)
	serviceFailuresDesc = prometheus.NewDesc("glimpse_service_failures_total", "Failed runs of a service on this node.", []string{"service"}, nil)
)

// registerServices exports the last runs of the periodic services on this node.
func (m *metrics) registerServices(r *periodic.Runner) {
	m.reg.MustRegister(collector(func(to samples) {
		for _, s := range r.LocalStatus() {
			to.count(serviceFailuresDesc, int64(s.Failures), s.Name)
			if s.LastRun.IsZero() {
				continue
			}
			to.gauge(serviceLastRunDesc, float64(s.LastRun.UnixMilli())/1000, s.Name)
			to.gauge(serviceDurationDesc, s.Took.Seconds(), s.Name)
			to.gauge(serviceItemsDesc, float64(s.Report.Seen), s.Name, "seen")
			to.gauge(serviceItemsDesc, float64(s.Report.Done), s.Name, "done")
			to.gauge(serviceItemsDesc, float64(s.Report.Kept), s.Name, "left")
		}
	}))
}

// registerAuditor exports the work of the auditor.
func (m *metrics) registerAuditor(a *auditing.Auditor) {
	m.reg.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "glimpse_audited_bytes_total", Help: "Bytes of the cache that were read again to find damage.",
	}, func() float64 { return float64(a.Bytes()) }), prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "glimpse_repaired_chunks_total", Help: "Damaged chunks of the cache that were fetched again.",
	}, func() float64 { return float64(a.Repaired()) }))
}

var (
	descSent     = prometheus.NewDesc("glimpse_sent_bytes_total", "Bytes sent to clients, by source.", []string{"tier"}, nil)
	descCache    = prometheus.NewDesc("glimpse_cache_bytes", "Size of the cached data.", []string{"tier"}, nil)
	descLimit    = prometheus.NewDesc("glimpse_cache_disk_limit_bytes", "Bytes that the disk cache may use now. Less than cache.disk.size if the file system is full.", nil, nil)
	descPinned   = prometheus.NewDesc("glimpse_cache_pinned_bytes", "Size of the data of pinned images in the disk cache that is not evicted.", nil, nil)
	descEvicted  = prometheus.NewDesc("glimpse_cache_evicted_bytes_total", "Bytes evicted from the cache.", []string{"tier"}, nil)
	descFailures = prometheus.NewDesc("glimpse_chunk_verify_failures_total", "Chunks with a wrong digest, by source.", []string{"source"}, nil)
	descNotKept  = prometheus.NewDesc("glimpse_cache_not_kept_bytes_total", "Bytes served but not written to the disk cache, because the disk was full, failing or slow, or the data was not popular.", nil, nil)
	descSlabs    = prometheus.NewDesc("glimpse_cache_buffers", "Chunk buffers, by state.", []string{"state"}, nil)
	descFailing  = prometheus.NewDesc("glimpse_cache_disk_failing", "1 while writing to the disk cache fails, else 0.", nil, nil)
	descLearned  = prometheus.NewDesc("glimpse_hashed_images_total", "Images from other sources that were hashed in the background, by result.", []string{"result"}, nil)
	descUnsaved  = prometheus.NewDesc("glimpse_unsaved_hashes", "Hashes of images that wait for the database.", nil, nil)
	descUnsavedB = prometheus.NewDesc("glimpse_unsaved_hashes_bytes", "Size of the hashes that wait for the database.", nil, nil)
	descUnsavedA = prometheus.NewDesc("glimpse_unsaved_hashes_age_seconds", "Age of the oldest hash that waits for the database.", nil, nil)
	descLost     = prometheus.NewDesc("glimpse_unsaved_hashes_lost_total", "Hashes that were lost, because they could not be stored on disk while the database did not answer.", nil, nil)
)

var (
	refetchedDesc = prometheus.NewDesc("glimpse_cache_refetched_bytes_total",
		"Bytes that image stores have sent again, because the cache had no space for them.", nil, nil)
	detoursDesc = prometheus.NewDesc("glimpse_origin_detours_total",
		"Reads of an image store that another node has made for this node.", nil, nil)
	copyChangesDesc = prometheus.NewDesc("glimpse_origin_copy_changes_total",
		"Reads that have changed from a slow copy in another zone to another copy.", nil, nil)
)

// registerCache exports the statistics of the cache and of background hashing.
func (m *metrics) registerCache(cache *cachestore.Store, hasher *hashing.Service) {
	m.reg.MustRegister(collector(func(to samples) {
		st := cache.Stats()
		st.SentOrigin += m.forwarded.Load()
		for tier, n := range map[string]int64{"memory": st.SentMemory, "disk": st.SentDisk, "peer": st.SentPeer, "origin": st.SentOrigin} {
			to.count(descSent, n, tier)
		}
		for tier, n := range map[string]int64{"memory": st.MemoryBytes, "disk": st.DiskBytes} {
			to.gauge(descCache, float64(n), tier)
		}
		for tier, n := range map[string]int64{"memory": st.EvictedMemory, "disk": st.EvictedDisk} {
			to.count(descEvicted, n, tier)
		}
		for source, n := range st.VerifyFailures {
			to.count(descFailures, n, source)
		}
		for state, n := range map[string]int{"all": st.Buffers, "used": st.BuffersInUse, "dirty": st.BuffersDirty, "waited_for": st.BufferWaiters} {
			to.gauge(descSlabs, float64(n), state)
		}
		to.gauge(descLimit, float64(st.DiskLimit))
		to.gauge(descPinned, float64(st.RetainedBytes))
		to.count(refetchedDesc, st.Refetched)
		to.count(descNotKept, st.BytesNotOnDisk)
		to.gauge(descFailing, map[bool]float64{true: 1}[st.DiskFailing])
		unsaved, age := hasher.UnsavedStats(), time.Duration(0)
		if !unsaved.Oldest.IsZero() {
			age = time.Since(unsaved.Oldest)
		}
		to.gauge(descUnsaved, float64(unsaved.Count))
		to.gauge(descUnsavedB, float64(unsaved.Bytes))
		to.gauge(descUnsavedA, age.Truncate(time.Second).Seconds())
		to.count(descLost, unsaved.Lost)
		hashed := hasher.Stats()
		to.count(descLearned, hashed.Matched, "match")
		to.count(descLearned, hashed.Mismatched, "mismatch")
	}))
}

// observeStore counts the reads from a store and their bytes.
func (m *metrics) observeStore(id string) backends.Observer {
	reads := m.readsOpened.WithLabelValues(id)
	fill, audit := m.readBytes.WithLabelValues(id, string(backends.PurposeFetch)), m.readBytes.WithLabelValues(id, string(backends.PurposeAudit))
	return backends.Observer{
		Opened: reads.Inc,
		Read: func(n int, p backends.Purpose) {
			if p == backends.PurposeAudit {
				audit.Add(float64(n))
				return
			}
			fill.Add(float64(n))
		},
	}
}

// countingPeers counts the bytes from other nodes, separately for this zone and other zones.
type countingPeers struct {
	cluster.Peers
	zone        string
	same, other atomic.Int64 // bytes
}

func (p *countingPeers) OpenRange(ctx context.Context, at placement.Node, q cluster.Request, off, n int64) (chunk.Stream, error) {
	st, err := p.Peers.OpenRange(ctx, at, q, off, n)
	if err != nil {
		return nil, err
	}
	to := &p.same
	if at.Zone != p.zone {
		to = &p.other
	}
	return &countingStream{st, to}, nil
}

type countingStream struct {
	chunk.Stream
	counter *atomic.Int64
}

func (s *countingStream) IsPopular() bool { return cluster.IsPopular(s.Stream) }

func (s *countingStream) Next() (chunk.Piece, error) { return s.NextInto(nil) }

// NextInto implements chunk.DirectStream.
func (s *countingStream) NextInto(buf []byte) (chunk.Piece, error) {
	p, err := chunk.NextInto(s.Stream, buf)
	if err == nil {
		s.counter.Add(int64(len(p.Data))) // chunks of zeros are not sent
	}
	return p, err
}

var (
	membersDesc        = prometheus.NewDesc("glimpse_members", "Nodes of the cluster, by state.", []string{"state"}, nil)
	peerReadDesc       = prometheus.NewDesc("glimpse_peer_read_bytes_total", "Bytes read from other nodes.", []string{"zone"}, nil)
	peerFailuresDesc   = prometheus.NewDesc("glimpse_peer_request_failures_total", "Failed requests to other nodes, by reason.", []string{"reason"}, nil)
	refusedDesc        = prometheus.NewDesc("glimpse_peer_rejected_total", "Rejected requests and messages of other nodes, by reason.", []string{"reason"}, nil)
	peerRequestsDesc   = prometheus.NewDesc("glimpse_peer_requests_total", "Requests to owners of extents.", nil, nil)
	relayedDesc        = prometheus.NewDesc("glimpse_relay_read_bytes_total", "Bytes read from nodes that passed on the data of an owner.", nil, nil)
	relaysLeftDesc     = prometheus.NewDesc("glimpse_relay_bypasses_total", "Reads that left such a node, because it was unreachable or slow.", nil, nil)
	hedgeDesc          = prometheus.NewDesc("glimpse_peer_hedged_requests_total", "Requests to owners with a backup request to another node, by reason.", []string{"reason"}, nil)
	hedgeWonDesc       = prometheus.NewDesc("glimpse_peer_hedged_requests_won_total", "Backup requests that were answered before the request to the owner, by reason.", []string{"reason"}, nil)
	uploadsFetchedDesc = prometheus.NewDesc("glimpse_uploads_fetched_bytes_total", "Bytes of new uploads that this node fetched from other nodes as their owner.", nil, nil)
	uploadsMissedDesc  = prometheus.NewDesc("glimpse_uploads_missed_chunks_total", "Chunks of new uploads that the receiving nodes no longer held.", nil, nil)
	uploadsDroppedDesc = prometheus.NewDesc("glimpse_uploads_dropped_total", "New uploads that this node did not fetch, because its queue was full.", nil, nil)
	lateQueriesDesc    = prometheus.NewDesc("glimpse_peer_incomplete_queries_total", "Peer queries that ended before all nodes had answered.", nil, nil)
	silentDesc         = prometheus.NewDesc("glimpse_invalidations_unconfirmed_total", "Missing confirmations of other nodes that they removed a changed record from their cache.", nil, nil)
	certDesc           = prometheus.NewDesc("glimpse_cluster_certificate_seconds", "Remaining validity of the certificate of this node.", nil, nil)
	movedDesc          = prometheus.NewDesc("glimpse_handover_bytes_total", "Bytes that moved to new owners: in from other nodes, out during a drain.", []string{"direction"}, nil)
	copiesDesc         = prometheus.NewDesc("glimpse_second_copies", "Popular extents that need a second copy on this node: complete ones, and missing or incomplete ones.", []string{"state"}, nil)
	copiesMissingDesc  = prometheus.NewDesc("glimpse_second_copies_missing_bytes", "Bytes of popular extents that are missing in the second copies on this node.", nil, nil)
	copiesReceivedDesc = prometheus.NewDesc("glimpse_second_copies_received_bytes_total", "Bytes that this node has copied from owners for second copies.", nil, nil)
	savedDesc          = prometheus.NewDesc("glimpse_peer_saved_bytes_total", "Bytes saved by compression between zones.", nil, nil)
	linksDesc          = prometheus.NewDesc("glimpse_edge_links", "Open connections between this node and nodes of edge zones.", nil, nil)
)

// registerCluster exports the metrics of the cluster. cl is nil if the node does not belong to a cluster.
func (m *metrics) registerCluster(cl *clusterNode) {
	m.reg.MustRegister(collector(cl.sendMetrics))
}

func (cl *clusterNode) sendMetrics(to samples) {
	if cl == nil {
		to.gauge(membersDesc, 1, "ready")
		to.count(peerReadDesc, 0, "same")
		to.count(peerReadDesc, 0, "other")
		return
	}
	seen := cl.members.Stats()
	for state, n := range seen.States {
		to.gauge(membersDesc, float64(n), state)
	}
	to.count(peerReadDesc, cl.peerCounter.same.Load(), "same")
	to.count(peerReadDesc, cl.peerCounter.other.Load(), "other")
	r := cl.router.Stats()
	to.count(peerRequestsDesc, r.Requests)
	to.count(relayedDesc, r.RelayedBytes)
	to.count(relaysLeftDesc, r.RelaysLeft)
	to.count(detoursDesc, r.Detours)
	to.count(copyChangesDesc, r.CopyChanges)
	to.count(lateQueriesDesc, r.LateQueries)
	to.count(hedgeDesc, r.Hedged, "slow")
	to.count(hedgeDesc, r.Stalled, "stalled")
	to.count(hedgeWonDesc, r.HedgesWon, "slow")
	to.count(hedgeWonDesc, r.StallsWon, "stalled")
	f := cl.uploadFetcher.Stats()
	to.count(uploadsFetchedDesc, f.Bytes)
	to.count(uploadsMissedDesc, f.MissedChunks)
	to.count(uploadsDroppedDesc, f.DroppedUploads)
	to.count(movedDesc, cl.handover.ReceivedBytes(), "in")
	to.count(movedDesc, cl.handover.HandedOverBytes(), "out")
	copies := cl.handover.CopyStats()
	to.gauge(copiesDesc, float64(copies.Extents-copies.MissingExtents), "complete")
	to.gauge(copiesDesc, float64(copies.MissingExtents), "missing")
	to.gauge(copiesMissingDesc, float64(copies.MissingBytes))
	to.count(copiesReceivedDesc, cl.handover.CopiedBytes())
	p := cl.peers.Stats()
	to.count(savedDesc, p.SavedBytes)
	to.gauge(linksDesc, float64(cl.edges.LinkCount()))
	for reason, n := range map[string]int64{
		"unreachable": p.Unreachable, "refused": p.Refused, "stalled": p.Stalled, "slow": p.Slow, "disconnected": p.Broken, "invalid_response": p.BadProtocol, "wrong_checksum": p.BadChecksum, "wrong_digest": r.WrongChunks,
	} {
		to.count(peerFailuresDesc, n, reason)
	}
	s := cl.server.Stats()
	for reason, n := range map[string]int64{
		"busy": s.Busy, "too_many_connections": s.ExcessConns, "certificate": s.Refused, "invalid_request": s.Bad, "incomplete_request": s.IncompleteConns, "invalid_node_list": cl.edges.InvalidLists(),
		"duplicate_node_id": int64(seen.DuplicateIDs), "invalid_node_description": int64(seen.InvalidMeta),
		"wrong_label": int64(seen.WrongLabel), "missing_label": int64(seen.NoLabel), "gossip_flood": int64(seen.Overrun), "wrong_gossip_key": int64(seen.WrongKey), "invalid_gossip": int64(seen.Malformed),
	} {
		to.count(refusedDesc, n, reason)
	}
	to.count(silentDesc, cl.silentNodes.Load())
	if cl.identity != nil {
		to.gauge(certDesc, cl.identity.ValidFor().Seconds())
	}
}
