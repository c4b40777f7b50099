package node

import (
	"context"
	"slices"
	"time"

	"glimpse/backends"
	"glimpse/cluster/placement"
	"glimpse/cluster/transport"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/cmd/glimpse/ops/status"

	dto "github.com/prometheus/client_model/go"
)

// statusSource gives the status page access to a node.
type statusSource struct {
	node     *Node
	started  time.Time
	problems *problems
}

func newStatusCollector(n *Node) *status.Collector {
	s := statusSource{n, time.Now(), newProblems(n)}
	c := status.Config{Self: n.id, Members: s.members, Local: s.report, Traffic: s.traffic, Warnings: &n.program.warnings}
	c.Direct, c.Compression, c.Copies, c.Check = n.directCounts, n.compressionCounts, n.missingCopies, s.check
	c.Week = n.activity.Week
	s.registerDiagnosis()
	n.inBackground(func(ctx context.Context) { n.proxy.MeasureTransfers(ctx) })
	if n.cluster != nil {
		c.Cluster, c.Failed, c.Fetch = n.config.Cluster.Label, n.cluster.missedNodes, s.fetch
	}
	return status.NewCollector(c)
}

// toMember describes a node. Without a placement, it has no share of the data.
func toMember(n placement.Node, current *placement.Map) status.Member {
	m := status.Member{ID: n.ID, Name: n.Name, Zone: n.Zone, Role: n.Role.String(), State: n.State.String()}
	if current != nil {
		m.Share = current.Share(n.ID)
	}
	return m
}

// describeMembers returns the nodes in the order of the placement.
func describeMembers(current *placement.Map) (all []status.Member) {
	for _, n := range current.Nodes() {
		all = append(all, toMember(n, current))
	}
	return all
}

func (s statusSource) members() []status.Member {
	cl := s.node.cluster
	if cl == nil {
		m := status.Member{ID: s.node.id, Name: s.node.config.NodeName(), Zone: s.node.config.Node.Zone, Role: placement.Member.String(), State: placement.Ready.String(), Share: 1}
		if s.node.health.draining.Load() {
			m.State = placement.Draining.String()
		}
		return []status.Member{m}
	}
	all := describeMembers(cl.members.Placement())
	for i, m := range all {
		all[i].Fault = cl.peers.Fault(m.ID)
	}
	// A node that has left the gossip runs until its clients have their last bytes.
	if !slices.ContainsFunc(all, func(m status.Member) bool { return m.ID == s.node.id }) {
		all = append(all, toMember(cl.members.Self(), nil))
	}
	return all
}

// fetch returns the report of another node.
func (s statusSource) fetch(ctx context.Context, id string) (status.NodeReport, error) {
	b, err := s.node.cluster.Report(ctx, id, nil)
	if err != nil {
		return status.NodeReport{}, err
	}
	return status.Decode(b)
}

// report answers a question of another node about this one: without a question, about its status.
func (n *Node) report(ctx context.Context, question []byte) ([]byte, error) {
	if answer := n.cluster.images.Report; answer != nil && len(question) > 0 {
		return answer(ctx, question)
	}
	return n.status.Encode(transport.MaxAnswer)
}

func (s statusSource) traffic() status.Traffic {
	st := s.node.cache.Stats()
	own := st.SentMemory + st.SentDisk
	t := status.Traffic{Clients: own + st.SentPeer + st.SentOrigin, OwnCache: own, Direct: s.node.proxy.DirectBytes()}
	t.Clients += s.node.metrics.forwarded.Load()
	t.Compression = s.node.compression.Stats().Saved
	for _, store := range s.node.reads.images.CountedStores {
		t.Stores += s.node.metrics.fetchedBytes(store)
	}
	if cl := s.node.cluster; cl != nil {
		t.Peers = cl.peerCounter.same.Load() + cl.peerCounter.other.Load() + cl.handover.ReceivedBytes() + cl.handover.CopiedBytes()
	}
	return t
}

// fetchedBytes returns the bytes that a store has sent, without those for audits.
func (m *metrics) fetchedBytes(store string) int64 {
	var v dto.Metric
	if err := m.readBytes.WithLabelValues(store, string(backends.PurposeFetch)).Write(&v); err != nil {
		return 0
	}
	return int64(v.GetCounter().GetValue())
}

// report describes this node.
func (s statusSource) report() status.NodeReport {
	n, st := s.node, s.node.cache.Stats()
	r := status.NodeReport{
		Version: s.node.program.version, Uptime: int64(time.Since(s.started).Seconds()),
		Cache:   status.Cache{Memory: st.MemoryBytes, MemoryLimit: int64(st.Buffers) * n.settings.Geometry.ChunkSize, Disk: st.DiskBytes, DiskLimit: st.DiskLimit},
		Traffic: s.traffic(),
	}
	if n.config.Cache.Disk.Size > 0 {
		r.Cache.DiskSize = int64(n.reloader.latest.Load().Cache.Disk.Size)
	}
	_, r.TLSAddress = directAddresses(n.config, n.gossipHost())
	ready, state := s.problems.state()
	r.Ready, r.Problems = ready, state.Problems()
	r.Reasons, r.ReasonsCoverServices = diagnosis.Texts(r.Problems), true
	if n.cluster != nil {
		h := n.cluster.handover
		r.Activity, r.Received, r.HandedOver = h.Status(), h.ReceivedBytes(), h.HandedOverBytes()
		r.Slowdown = n.cluster.capacity.Slowdown(n.id)
	}
	if err := n.delegate.Obstacle(); err != nil {
		r.NoDelegate = err.Error()
	}
	r.TransfersFail, r.Failures, r.Stores = state.TransfersFail, n.activity.History.LastFailures(status.MaxFailures), n.describeStores()
	r.Uploads, r.APIURL = n.activity.History.LastUploads(), n.apiURL()
	if !n.activity.History.KnowsImages() {
		r.FirstCommands = firstCommands(n.config, r.APIURL)
	}
	r.Events = n.activity.History.LastEvents(status.MaxEvents)
	r.Hosts, r.Unchecked = state.Hosts, n.storeAuditor.unchecked.Load()
	s.addTransfers(&r)
	addServices(&r, state)
	return r
}

func (s statusSource) addTransfers(r *status.NodeReport) {
	for _, t := range s.node.proxy.Transfers() {
		kind := status.Download
		switch {
		case t.Upload:
			kind = status.Upload
		case t.Partial:
			kind = status.PartialDownload
		}
		r.Transfers = append(r.Transfers, status.NewTransfer(t.ImageID, t.ImageName, kind, status.Client{
			Address: t.Client, User: t.Caller.UserID, UserName: t.Caller.UserName,
			Project: t.Caller.ProjectID, ProjectName: t.Caller.ProjectName, Done: t.Done, Size: t.Size, Rate: t.Rate,
			Age: int64(time.Since(t.Start).Seconds()), Idle: int64(t.Idle.Seconds()),
		}))
	}
}

func addServices(r *status.NodeReport, state diagnosis.State) {
	for _, v := range state.Services {
		if !state.HasOwnCause(v) {
			v.Error = ""
		}
		age := int64(-1)
		if !v.LastRun.IsZero() {
			age = int64(time.Since(v.LastRun).Seconds())
		}
		r.Services = append(r.Services, status.Service{
			Name: v.Name, State: string(v.State), OncePerCluster: v.OncePerCluster, LastRun: age,
			Seen: v.Report.Seen, Done: v.Report.Done, Left: v.Report.Kept, Bytes: v.Report.Bytes, Error: v.Error,
		})
	}
}
