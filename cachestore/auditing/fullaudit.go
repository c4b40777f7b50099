package auditing

import "sync"

// Progress describes an audit of all chunks.
type Progress struct {
	Pending bool   `json:"pending"` // it has not ended yet
	Bytes   int64  `json:"bytes"`   // that were read
	Total   int64  `json:"total"`   // size of all cached chunks at the beginning; 0: it has not begun yet
	Result  Result `json:"result"`  // set at the end
	Error   string `json:"error,omitempty"`
	Ended   bool   `json:"ended,omitempty"` // tells the audit of an empty cache from none
}

// fullAudit is the last audit of all chunks.
type fullAudit struct {
	mu       sync.Mutex
	running  bool
	progress Progress
}

// RequestFullAudit makes the next run read all chunks. If an earlier request is pending, it has no
// effect.
func (a *Auditor) RequestFullAudit() {
	a.full.mu.Lock()
	defer a.full.mu.Unlock()
	if !a.full.progress.Pending {
		a.full.progress = Progress{Pending: true}
	}
}

// CancelFullAudit ends a request if no run has begun it.
func (a *Auditor) CancelFullAudit() {
	a.full.mu.Lock()
	defer a.full.mu.Unlock()
	if !a.full.running {
		a.full.progress = Progress{}
	}
}

// FullAudit returns the progress of the last request. It is the zero value if there was none since the
// start of the node.
func (a *Auditor) FullAudit() Progress {
	a.full.mu.Lock()
	defer a.full.mu.Unlock()
	return a.full.progress
}

// begin reports whether this run must read all chunks.
func (f *fullAudit) begin() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.running = f.progress.Pending
	return f.running
}

func (f *fullAudit) setTotal(n int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.progress.Total = n
}

func (f *fullAudit) addRead(n int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.running {
		f.progress.Bytes += n
	}
}

func (f *fullAudit) end(r Result, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.running, f.progress.Pending, f.progress.Ended, f.progress.Result = false, false, true, r
	if err != nil {
		f.progress.Error = err.Error()
	}
}

// countBytes returns the size of all cached chunks.
func (a *Auditor) countBytes() (total int64) {
	for _, o := range a.config.Cache.Objects() {
		for i := range a.config.Geometry.ChunkCount(o.Size) {
			if a.config.Cache.IsResident(o, i) {
				total += a.config.Geometry.ChunkLen(i, o.Size)
			}
		}
	}
	return total
}
