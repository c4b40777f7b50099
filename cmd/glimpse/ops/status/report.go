package status

import (
	"time"

	"glimpse/cmd/glimpse/ops/activity"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/proxy/reports/history"
	"glimpse/proxy/reports/hostreport"
	"glimpse/proxy/services/keeping"
	"glimpse/registry/base/dial"
)

// Report describes a cluster or a single node. Its JSON form is an interface for scripts: fields may be added.
type Report struct {
	Cluster  string    `json:"cluster,omitempty"` // cluster.label; "": there is no cluster
	Self     string    `json:"self"`              // name of the node that made the report
	APIURL   string    `json:"api_url,omitempty"` // where users reach the Image API
	Summary  string    `json:"summary"`           // whether the nodes work
	Works    bool      `json:"works"`             // false: at least one problem is severe
	Limited  bool      `json:"limited,omitempty"` // some nodes can't change images or use a store, or their transfers fail
	Problems []Problem `json:"problems"`
	Notes    []Note    `json:"notes,omitempty"`
	Refresh  int64     `json:"refresh_seconds"` // time after which another report is useful
	// Level is the verdict.
	Level diagnosis.Level `json:"level,omitempty"`

	// FirstCommands are for the operator of new nodes, which have neither received nor sent an image.
	FirstCommands []string `json:"first_commands,omitempty"`
	// Uncounted has the names of the nodes without a report. All sums and lists lack their values.
	Uncounted []string `json:"uncounted_nodes,omitempty"`

	Total   Savings `json:"total"`  // since the start of each node
	Recent  Savings `json:"recent"` // in the time of History
	History History `json:"history"`
	Direct  int64   `json:"direct_bytes"` // sent past the load balancer, since the start of each node
	// Compression counts the bytes that clients did not have to receive, since the start of each node.
	Compression int64 `json:"compression_saved_bytes"`
	// The usage of a feature is nil if no node uses the feature.
	DirectUsage      *Usage `json:"direct_downloads,omitempty"`
	CompressionUsage *Usage `json:"compressed_downloads,omitempty"`
	// Copies has an entry for each store with rules in stores.ID.keep.
	Copies []keeping.StoreStatus `json:"kept_copies,omitempty"`
	// Hosts are the hypervisors with incomplete disks or waiting reads, the most urgent ones first.
	Hosts     []hostreport.Host `json:"hosts,omitempty"`
	MoreHosts int               `json:"more_hosts,omitempty"` // reports that are not in Hosts

	Nodes         []Node              `json:"nodes"` // in the order of their zones; within a zone, nodes with problems come first
	Transfers     []Transfer          `json:"transfers"`
	MoreTransfers int                 `json:"more_transfers,omitempty"` // that are not in Transfers
	Failures      []activity.Transfer `json:"failed_transfers"`         // the last ones since the start of each node, the newest first
	Uploads       []activity.Transfer `json:"complete_uploads"`         // the last uploads and imports, in the same way
	Events        []history.Event     `json:"events"`                   // the last ones, the newest first
	Stores        []Store             `json:"stores"`
	Services      []Service           `json:"services"`
	Warnings      []Warning           `json:"warnings"` // the newest first
}

// Problem is something that an operator should look at.
type Problem struct {
	Severe bool     `json:"severe"` // a node does not serve requests
	Nodes  []string `json:"nodes"`  // names
	Text   string   `json:"text"`
	// Kind and Subject identify the cause for scripts.
	Kind    diagnosis.Kind `json:"kind,omitempty"`
	Subject string         `json:"subject,omitempty"`

	Level diagnosis.Level `json:"level,omitempty"`
	Alert string          `json:"alert,omitempty"` // also the name of the section in the runbook
}

// Savings compares the data for clients with the data that the image stores had to send for it.
type Savings struct {
	Clients int64 `json:"clients_bytes"`
	Stores  int64 `json:"stores_bytes"`
	// Ratio is the fraction of Clients that no image store had to send. Without Clients, it has no meaning.
	Ratio float64 `json:"saved_ratio"`
}

func newSavings(clients, stores int64) Savings {
	s := Savings{Clients: clients, Stores: stores}
	if clients > stores { // stores may send more, for example if clients read small parts of images
		s.Ratio = 1 - float64(stores)/float64(clients)
	}
	return s
}

// Member is a node as the cluster sees it.
type Member struct {
	ID    string  `json:"id"`
	Name  string  `json:"name"`
	Zone  string  `json:"zone"`
	Role  string  `json:"role"`
	State string  `json:"state"` // warming, ready or draining, or one of the constants below
	Share float64 `json:"share"` // fraction of the data in its zone that the node owns
	// Fault is the step at which recent requests to the node have failed.
	Fault dial.Fault `json:"-"`
}

const draining = "draining"

// States of nodes that the cluster does not know.
const (
	NotReady = "not ready" // the node runs but can't serve requests
	NoAnswer = "no answer"
	// A node in one of these states is missed until it runs again, is replaced or is forgotten.
	Failed  = "failed"  // the node has stopped without leaving the cluster
	Stopped = "stopped" // the node has left the cluster without a drain
	Missing = "missing" // no running node has seen how the node ended
)

// Node describes a node of the cluster.
type Node struct {
	Member
	Self      bool  `json:"self,omitempty"`
	FailedAge int64 `json:"failed_seconds,omitempty"` // time since the node is missed
	// Details is nil if the node does not answer.
	Details *Details `json:"details,omitempty"`

	lacksSuccessor bool // the node drains, and no node serves
}

// Works reports whether the node answers and serves requests, or drains while another node serves.
func (n Node) Works() bool {
	return n.State != NotReady && n.State != NoAnswer && !n.IsMissed() && !n.lacksSuccessor
}

// IsMissed reports whether the node should be a member of the cluster, and is none.
func (m Member) IsMissed() bool { return m.State == Failed || m.State == Stopped || m.State == Missing }

// Details are the values of a node. All bytes of Traffic count since its start.
type Details struct {
	Version  string   `json:"version"`
	Uptime   int64    `json:"uptime_seconds"`
	Ready    bool     `json:"ready"`
	Reasons  []string `json:"reasons,omitempty"`  // what does not work
	Activity string   `json:"activity,omitempty"` // a running transfer of cached data to new owners
	Cache    Cache    `json:"cache"`
	Traffic  Traffic  `json:"traffic"`
	// Cached data that this node has copied as a new owner, and that new owners have copied from it.
	Received   int64 `json:"received_bytes"`
	HandedOver int64 `json:"handed_over_bytes"`
}

// Cache has sizes in bytes. A limit of 0 is unknown.
type Cache struct {
	Memory      int64 `json:"memory_bytes"`
	MemoryLimit int64 `json:"memory_limit_bytes"`
	Disk        int64 `json:"disk_bytes"`
	DiskLimit   int64 `json:"disk_limit_bytes"`
	DiskSize    int64 `json:"disk_size_bytes,omitempty"` // as configured; DiskLimit is less in a full file system
}

// Traffic counts bytes.
type Traffic struct {
	Clients  int64 `json:"clients_bytes"`   // sent to clients
	OwnCache int64 `json:"own_cache_bytes"` // of these, from the cache of the same node
	Stores   int64 `json:"stores_bytes"`    // read from the image stores, without audits
	Peers    int64 `json:"peers_bytes"`     // read from other nodes
	Direct   int64 `json:"direct_bytes"`    // sent to clients that a node had redirected past the load balancer
	// Compression counts the bytes of Clients that compression has kept off the network.
	Compression int64 `json:"compression_saved_bytes"`
}

// NodeReport is the report of a node to others, as JSON. It has ages instead of times, because clocks differ.
type NodeReport struct {
	Details
	History       History      `json:"history"`
	Transfers     []Transfer   `json:"transfers,omitempty"`
	MoreTransfers int          `json:"more_transfers,omitempty"`
	Services      []Service    `json:"services,omitempty"`
	Warnings      []Warning    `json:"warnings,omitempty"`
	Failed        []FailedNode `json:"failed,omitempty"` // the missed nodes
	Features      *Features    `json:"features,omitempty"`
	// Slowdown is the factor by which the node sends more slowly than the usual one.
	Slowdown float64 `json:"slowdown,omitempty"`
	// NoDelegate says why a node that is far from the database runs its transactions itself.
	NoDelegate string `json:"no_delegate,omitempty"`

	TransfersFail bool               `json:"transfers_fail,omitempty"`
	Failures      []history.Transfer `json:"failures,omitempty"`
	Events        []history.Event    `json:"events,omitempty"`
	Stores        []Store            `json:"stores,omitempty"` // without their states
	// Problems are the Reasons with their types.
	Problems []diagnosis.Problem `json:"problems,omitempty"`
	// ReasonsCoverServices is always true. Without it, the last release makes a problem of each error in Services.
	ReasonsCoverServices bool `json:"reasons_cover_services,omitempty"`
	// Hosts have sent their reports to this node.
	Hosts     []hostreport.Host `json:"hosts,omitempty"`
	MoreHosts int               `json:"more_hosts,omitempty"`
	// Unchecked is the number of images that no node has compared with their hash, as this node has last counted.
	Unchecked int64 `json:"unchecked_images,omitempty"`
	// TLSAddress is the address of listen.tls for clients.
	TLSAddress string `json:"tls_address,omitempty"`
	// Nodes of the last release report none of the next three fields.
	Uploads       []history.Transfer `json:"uploads,omitempty"`
	APIURL        string             `json:"api_url,omitempty"`
	FirstCommands []string           `json:"first_commands,omitempty"`
}

// FailedNode is a missed node.
type FailedNode struct {
	Member
	Age int64 `json:"failed_seconds"`
}

// Service describes a periodic service. In a Report, its counts are sums of the last runs on all nodes.
type Service struct {
	Name           string   `json:"name"`
	State          string   `json:"state"` // waiting, running or paused
	OncePerCluster bool     `json:"once_per_cluster,omitempty"`
	LastRun        int64    `json:"last_run_seconds"` // age; -1: it has not run yet
	Seen           int      `json:"seen"`
	Done           int      `json:"done"`
	Left           int      `json:"left"`
	Bytes          int64    `json:"bytes,omitempty"` // copied
	Error          string   `json:"error,omitempty"` // of the last run
	FailsOn        []string `json:"fails_on,omitempty"`
}

// Warning is an entry of the log with the level warn or error. Equal messages are counted.
type Warning struct {
	Node    string    `json:"node,omitempty"`
	Time    time.Time `json:"time"` // of the last one
	Level   string    `json:"level"`
	Message string    `json:"message"`
	Details string    `json:"details,omitempty"` // attributes of the last one
	Count   int       `json:"count"`
}
