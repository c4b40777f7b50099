package node

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"runtime/debug"
	"sync"

	"glimpse/cluster/transport"
	"glimpse/cmd/glimpse/ops/status"
	"glimpse/registry/base/secret"
)

// programInfo describes the running program on the status page and in support reports.
type programInfo struct {
	version   string
	recentLog *RecentLog

	droppedLogLines func() int64 // may be nil
	warnings        status.Warnings
}

// supportFiles are the answers of the operator API that a support report contains, by the names of their files.
var supportFiles = map[string]string{
	"cluster.json":   "/cluster",
	"goroutines.txt": "/debug/pprof/goroutine?debug=1",
	"metrics.txt":    "/metrics",
	"readiness.txt":  "/readyz",
	"services.json":  "/services",
	"status.json":    "/status.json",
}

// supportReport describes this node without secrets, as a JSON object of files by their names, compressed with gzip.
func (n *Node) supportReport(ctx context.Context, _ []byte) ([]byte, error) {
	build, _ := debug.ReadBuildInfo()
	files := map[string]string{
		"config.txt":  n.reloader.latest.Load().Describe(),
		"log.txt":     n.program.recentLog.String(),
		"version.txt": fmt.Sprintf("glimpse %s\n\n%s", n.program.version, build),
	}
	for name, path := range supportFiles {
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://127.0.0.1:0"+path, nil)
		if err != nil {
			return nil, err
		}
		w := textResponse{header: http.Header{}}
		n.ops.mux.ServeHTTP(&w, r)
		files[name] = w.String()
	}
	for name, text := range files {
		files[name] = secret.Redact(text)
	}
	var b bytes.Buffer
	zip := gzip.NewWriter(&b)
	err := errors.Join(json.NewEncoder(zip).Encode(files), zip.Close())
	return b.Bytes(), err
}

type textResponse struct {
	bytes.Buffer
	header http.Header
}

func (w *textResponse) Header() http.Header { return w.header }
func (*textResponse) WriteHeader(int)       {}

// registerSupport adds the support reports of all nodes to the operator API.
func (n *Node) registerSupport(mux *http.ServeMux) {
	mux.HandleFunc("GET /support", func(w http.ResponseWriter, r *http.Request) {
		if rejectForeignRequest(w, r) {
			return
		}
		report, err := n.fetchSupportReport(r.Context(), r.URL.Query().Get("node"))
		if err != nil {
			writeJSON(w, nil, err)
			return
		}
		w.Header().Set("Content-Encoding", "gzip")
		_, _ = w.Write(report) // the client may have disconnected
	})
}

// fetchSupportReport returns the report of the node with this id. "" is this node.
func (n *Node) fetchSupportReport(ctx context.Context, id string) ([]byte, error) {
	if id == "" || n.cluster == nil || id == n.cluster.members.Self().ID {
		return n.supportReport(ctx, nil)
	}
	at, ok := n.cluster.members.Placement().Node(id)
	if !ok {
		return nil, errors.New("the node has left the cluster")
	}
	return n.cluster.peers.Ask(ctx, at, transport.CallSupport, nil)
}

func (p *programInfo) countDroppedLines() float64 {
	if p.droppedLogLines == nil {
		return 0
	}
	return float64(p.droppedLogLines())
}

// recentLogSize is the largest size of a RecentLog in bytes.
const recentLogSize = 2 << 20

// RecentLog remembers the end of a log for support reports: at least the last half of recentLogSize.
type RecentLog struct {
	mu           sync.Mutex
	older, newer []byte // whole lines
}

// Write adds one or more lines. It returns no error.
func (l *RecentLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.newer)+len(b) > recentLogSize/2 {
		l.older, l.newer = l.newer, l.older[:0]
	}
	l.newer = append(l.newer, b...)
	return len(b), nil
}

func (l *RecentLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return string(l.older) + string(l.newer)
}
