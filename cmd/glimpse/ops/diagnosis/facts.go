package diagnosis

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"time"

	"glimpse/cmd/glimpse/config"
	"glimpse/registry/base/dial"
)

// Facts are what a node tells the others for a comparison. Nodes of different versions exchange them as JSON. They contain
// digests of secrets, so they never reach a status, a log or a report.
type Facts struct {
	Time time.Time `json:"time"` // by the clock of the node, when it answers
	// SecretID is equal on nodes whose digests can be compared.
	SecretID string       `json:"secret_id,omitempty"`
	Settings []Setting    `json:"settings,omitempty"`
	Stores   []StoreFacts `json:"stores,omitempty"`
	// Folders is nil if the node could not look at its folders in time.
	Folders map[string]FolderFacts `json:"folders,omitempty"` // by the id of the store
	// InDatabase says that the table of nodes in the node's database has a live row for the node.
	InDatabase bool `json:"in_database,omitempty"`
	// Apart has the ids of nodes that use another database. In a fresh copy, the rows of the original's nodes are still
	// live, so only one side notices the difference at once.
	Apart []string `json:"apart,omitempty"`
}

// Setting is the effect of a key on one node. Nodes compare it with the settings that have the same key and scope.
type Setting struct {
	Key   string `json:"key"`
	Scope string `json:"scope,omitempty"`
	Value string `json:"value,omitempty"`
	// Hidden keeps the value out of sentences, because it is a digest.
	Hidden bool `json:"hidden,omitempty"`
	// Accepts has the digests of all keys of a rotation. Value is that of the key that signs, or "" if another program signs.
	Accepts []string `json:"accepts,omitempty"`
	// Parts has digests by name, so that a sentence can name the rules that differ.
	Parts map[string]string `json:"parts,omitempty"`
}

// StoreFacts describe a configured store.
type StoreFacts struct {
	ID    string `json:"id"`
	Zone  string `json:"zone,omitempty"`
	Place string `json:"place"` // a digest
}

// FolderFacts describe the folders of a file store with shared: true.
type FolderFacts struct {
	Markers map[string]FileID `json:"markers,omitempty"` // by folder
	// Present and Missing are the ids of the newest locations, by whether the node sees their files.
	Present []int64 `json:"present,omitempty"`
	Missing []int64 `json:"missing,omitempty"`
}

// FileID is the same on all machines that mount a file. No program that copies a file can keep one of its values.
type FileID struct {
	Inode   uint64 `json:"inode"`
	Changed int64  `json:"changed"` // ctime in seconds
}

// Member is a node as the gossip describes it.
type Member struct {
	ID, Name, Zone string
	Epoch          uint32
	Client, Edge   bool
	Fault          dial.Fault // of this node's recent requests to the member
}

// MemberOf returns the place of the node with this configuration in its cluster.
func MemberOf(c config.Config) Member {
	return Member{Zone: c.Node.Zone, Edge: c.Cluster.Edge, Client: c.Node.Role == "client"}
}

// Reads reports whether the node needs the stores of a zone in its configuration.
func (m Member) Reads(zone string) bool {
	return !m.Client && (zone == "" && !m.Edge || zone != "" && zone == m.Zone)
}

// sample is a node with its answer.
type sample struct {
	Member
	Facts
	offset time.Duration // of its clock from that of this node
}

func namesOf(nodes []sample) (names []string) {
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	return names
}

// digest returns 64 bits: enough to notice a difference.
func digest(key []byte, text string) string {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte("comparison\x00" + text))
	return hex.EncodeToString(mac.Sum(nil)[:8])
}
