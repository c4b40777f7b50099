package opsapi

import (
	"glimpse/cmd/glimpse/ops/status"
)

// Paths of requests.
const (
	AllCachesPath    = "/cache"
	PruneCachesPath  = "/cache/prune"
	UnusedImagesPath = "/cache/unused"
	VerificationPath = "/cache/verification"
	CachedImagesPath = "/cache/images"
	ForgetPath       = "/cluster/forget"
	DiagnosisPath    = "/diagnosis"
	DoctorPath       = "/doctor"
	SettingsPath     = "/settings"
	DirectRetryPath  = "/direct/retry"
	QuestionsPath    = "/questions"
)

// DrainRequest is the body of POST /cluster/drain.
type DrainRequest struct {
	Node   string `json:"node"`   // id or name; "": the node that receives the request
	Within string `json:"within"` // a duration; "": defaultDrainTimeout
	Force  bool   `json:"force"`  // true: also if the node has the only copy of images
}

// DrainResponse contains the stores whose images are unavailable while the node is stopped.
type DrainResponse struct {
	OwnStores []string `json:"own"`
}

// KeysRequest is the body of POST /cluster/keys.
type KeysRequest struct {
	Do  string `json:"do"` // list, add, use or remove
	Key string `json:"key"`
}

// ClusterStatus is the response to GET /cluster.
type ClusterStatus struct {
	Label string         `json:"label"`
	Self  string         `json:"self"`
	Nodes []MemberStatus `json:"nodes"` // the members of the gossip; /status.json also has the missed nodes
	// CanForget is always true. Without it, the command of the last release refuses to forget nodes.
	CanForget bool `json:"can_forget,omitempty"`
}

// MemberStatus describes a node and the extents that it owns.
type MemberStatus struct {
	status.Member
	Edge bool   `json:"edge"`
	Peer string `json:"peer"`
	API  string `json:"api"`
	TLS  string `json:"api_tls,omitempty"` // the Image API with HTTPS
	// Problems are the faults of the node.
	Problems []string `json:"problems,omitempty"`
	// nil: the node did not send statistics
	Stats *Stats `json:"vitals,omitempty"`
}

// Stats has the sizes and counters of a node, in bytes.
type Stats struct {
	Memory     int64   `json:"memory_bytes"`
	Disk       int64   `json:"disk_bytes"`
	HitRatio   float64 `json:"hit_ratio"` // fraction of the bytes for clients that came from the cache of this node
	Sent       int64   `json:"sent_bytes"`
	Received   int64   `json:"taken_bytes"` // from previous owners of its extents
	HandedOver int64   `json:"given_bytes"`
	Handover   string  `json:"handover,omitempty"`
}

// ForgetRequest is the body of POST /cluster/forget.
type ForgetRequest struct {
	Nodes []string `json:"nodes"` // names or ids
	Zone  string   `json:"zone"`  // all missed nodes of this zone; "": none
}

// ServiceRequest is the body of POST /services.
type ServiceRequest struct {
	Do   string `json:"do"`   // run, pause, resume or limit
	Name string `json:"name"` // of the service
	// With limit: the new limits per second. 0 means no limit, and nil keeps the limit.
	Bytes    *int64 `json:"bytes,omitempty"`
	Requests *int64 `json:"requests,omitempty"`
}

// PrunedObjects are the cached objects of deleted images.
type PrunedObjects struct {
	Count int   `json:"count"`
	Bytes int64 `json:"bytes"`
}
