package history

import (
	"time"

	"glimpse/registry/base/meter"
)

// Kinds of transfers.
const (
	Download = "download"
	Blocks   = "blocks" // for instant boot
	Upload   = "upload"
	Import   = "import"
	Copy     = "copy"     // to a further store
	Redirect = "redirect" // of a download, to another node
	Fetch    = "fetch"    // from a store, or a previous owner, into the cache, for the clients of any node
	Record   = "record"   // a slow or unsuccessful read of records, which clients need before a transfer
	Change   = "change"   // of a record; only in Log.Changes
)

// Outcomes of transfers.
const (
	Running   = "running"
	Complete  = "complete"
	Abandoned = "abandoned" // the client has left, or nobody needs the data any more
	Refused   = "refused"   // a mistake of the user
	Failed    = "failed"    // a fault of the service
)

// Upstream is the Target of a fetch from the Image service behind the node. Each request for data is such a fetch.
const Upstream = "upstream"

// Reasons for which a node forwards a download to that service.
const (
	NoSpace      = "no_space"      // for a copy of the file
	CacheFailed  = "cache_failed"  // for another reason, the cache had no first byte
	NotCacheable = "not_cacheable" // the image is not active, or only the service can judge the request
)

// Waits are the times by meter.Cause. Waits for different causes can overlap.
type Waits [meter.Causes]time.Duration

// Longest returns the cause with the longest wait.
func (w Waits) Longest() (longest meter.Cause) {
	for c := range meter.Causes {
		if w[c] > w[longest] {
			longest = c
		}
	}
	return longest
}

// Add adds other waits.
func (w *Waits) Add(other Waits) {
	for c := range w {
		w[c] += other[c]
	}
}

// Transfer is one line of the history. Nodes exchange its JSON form.
type Transfer struct {
	Start         time.Time
	Duration      time.Duration
	Kind, Outcome string
	Status        int `json:",omitzero"` // of HTTP
	Parts         int // requests or reads
	Bytes         int64
	From          [meter.Sources]int64
	Waited        Waits
	Refetched     int64 `json:",omitzero"` // see meter.Meter.AddRefetched

	Image, Project, User, Client, RequestID string `json:",omitzero"`
	// Target is the store of an upload, a copy or a fetch, or the address of a redirect.
	Target string `json:",omitzero"`
	Error  string `json:",omitzero"`
	Edit   string `json:",omitzero"` // of a change: an Edit as JSON
	// Forwarded is the reason for which the data of a fetch has passed to a client without the cache, or "".
	Forwarded string `json:",omitzero"`
	// IsForCopy marks a download that only copies the image to another place. No line has this field.
	IsForCopy bool `json:"-"`
	// No line has the names either. They are for LastFailures and LastUploads, also after the deletion of the image.
	ImageName, ProjectName, UserName string `json:",omitzero"`
}

// End returns the time of the last byte.
func (t Transfer) End() time.Time { return t.Start.Add(t.Duration) }

// StoreWait returns the part of a fetch's wait that belongs to its store. The fetch waits in the same way for
// previous owners, so their share of the data decides.
func (t Transfer) StoreWait() time.Duration {
	fromPeers := min(float64(t.From[meter.FromPeer])/float64(max(t.Bytes, 1)), 1)
	return time.Duration((1 - fromPeers) * float64(t.Waited[meter.Store]))
}

func (t Transfer) isDownload() bool { return t.Kind == Download || t.Kind == Blocks }

// isUse reports whether the transfer counts as the last download of its image.
func (t Transfer) isUse() bool { return t.isDownload() && t.Bytes > 0 && !t.IsForCopy }

// isStep reports whether the transfer only serves other transfers.
func (t Transfer) isStep() bool { return t.Kind == Redirect || t.Kind == Fetch || t.Kind == Record }

// addPart merges a later part of the same transfer.
func (t *Transfer) addPart(part Transfer) {
	end := t.End()
	if part.End().After(end) {
		end = part.End()
	}
	if part.Start.Before(t.Start) {
		t.Start = part.Start
	}
	t.Duration, t.Parts, t.Bytes = end.Sub(t.Start), t.Parts+1, t.Bytes+part.Bytes
	t.Waited.Add(part.Waited)
	t.Refetched += part.Refetched
	for s := range t.From {
		t.From[s] += part.From[s]
	}
}
