package status

import (
	"context"
	"embed"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"sync"
	"time"

	"glimpse/cmd/glimpse/ops/activity"
	"glimpse/proxy/services/keeping"
	"glimpse/registry/base/pause"
)

const (
	maxWait      = time.Second      // a report waits for other nodes no longer than this
	fetchTimeout = 5 * time.Second  // for one request; the answer counts for the next report
	maxFetches   = 64               // parallel requests to other nodes
	maxAge       = 15 * time.Second // a node without an answer for this time does not answer
	minInterval  = time.Second      // between two requests to the same node
	// requestsPerSecond limits the requests to other nodes in large clusters.
	requestsPerSecond = 50
	maxTransfers      = 20
)

// Config connects a Collector with its node.
type Config struct {
	Cluster  string
	Self     string              // id of this node
	Members  func() []Member     // all nodes that this node considers alive, also itself
	Failed   func() []FailedNode // the missed nodes
	Local    func() NodeReport   // of this node, without History, Features and Warnings; Transfers has single transfers
	Traffic  func() Traffic      // of this node, since its start
	Warnings *Warnings
	// Direct and Compression may be nil.
	Direct, Compression CountSource
	// Copies returns the stores with rules. Each node has the numbers of the whole cluster. It may be nil.
	Copies func() []keeping.StoreStatus
	Week   func(context.Context) activity.Week
	// Fetch requests the report of another node.
	Fetch func(ctx context.Context, id string) (NodeReport, error)
	// Check makes a node, also this one, check itself now.
	Check func(ctx context.Context, id string) (Check, error)
}

// Collector makes reports.
type Collector struct {
	config  Config
	history recorder
	ctx     context.Context // of the requests to other nodes
	stop    context.CancelFunc
	slots   chan struct{}
	fetches sync.WaitGroup

	direct, compression countRecorder

	mu    sync.Mutex
	peers map[string]*peer // by id
}

// peer is another node. Collector.mu guards it.
type peer struct {
	begun    time.Time     // start of the last request
	running  chan struct{} // closed at the end of the running request; nil: there is none
	answered time.Time     // time of report; zero: the node has not answered yet
	report   NodeReport
	failing  bool // the last request has failed, so that reports don't wait for the next one
}

// NewCollector returns a collector. The caller must call Close.
func NewCollector(c Config) *Collector {
	col := &Collector{config: c, slots: make(chan struct{}, maxFetches), peers: map[string]*peer{}}
	col.direct.source, col.compression.source = c.Direct, c.Compression
	col.ctx, col.stop = context.WithCancel(context.Background())
	return col
}

// Run records the traffic and the counts of this node until ctx ends.
func (c *Collector) Run(ctx context.Context) {
	defer pause.Every(ctx, periodStep, func(context.Context) {
		c.direct.record()
		c.compression.record()
	})()
	c.history.run(ctx, c.config.Traffic)
}

// Close cancels the requests to other nodes and waits for their end.
func (c *Collector) Close() {
	c.mu.Lock()
	c.stop() // under the lock, so that no request begins after the wait
	c.mu.Unlock()
	c.fetches.Wait()
}

// NodeReport returns the report of this node.
func (c *Collector) NodeReport() NodeReport {
	r := c.config.Local()
	r.History, r.Warnings = c.history.snapshot(), c.config.Warnings.List()
	r.Features = &Features{Direct: c.direct.periods(), Compression: c.compression.periods()}
	r.Transfers = groupTransfers(r.Transfers)
	if more := len(r.Transfers) - maxTransfers; more > 0 {
		r.Transfers, r.MoreTransfers = r.Transfers[:maxTransfers], more
	}
	r.limitHosts(maxHosts)
	for i := range r.Services {
		r.Services[i].Error = shorten(r.Services[i].Error, maxServiceText)
	}
	if c.config.Failed != nil {
		r.Failed = c.config.Failed()
	}
	return r
}

// Encode returns the report of this node for another node. It shortens the report to the given number of bytes.
func (c *Collector) Encode(most int) ([]byte, error) {
	r := c.NodeReport()
	for {
		b, err := json.Marshal(r)
		if err != nil || len(b) <= most {
			return b, err
		}
		if len(r.Transfers)+len(r.Warnings)+len(r.Failed)+len(r.Hosts)+len(r.Uploads)+len(r.Failures) == 0 {
			return nil, errors.New("the report of this node is too large")
		}
		r.limitHosts(len(r.Hosts) / 2)
		r.Uploads, r.Failures = r.Uploads[:len(r.Uploads)/2], r.Failures[:len(r.Failures)/2]
		half := len(r.Transfers) / 2
		r.MoreTransfers += len(r.Transfers) - half
		r.Transfers, r.Warnings, r.Failed = r.Transfers[:half], r.Warnings[:len(r.Warnings)/2], r.Failed[:len(r.Failed)/2]
	}
}

// Decode reads the report of another node.
func Decode(b []byte) (r NodeReport, err error) {
	err = json.Unmarshal(b, &r)
	return r, err
}

// Report asks all nodes and returns a report about the cluster.
func (c *Collector) Report(ctx context.Context) Report {
	members := c.config.Members()
	r := merge(c.config.Cluster, c.config.Self, members, c.NodeReports(ctx, members, interval(len(members))))
	if c.config.Copies != nil {
		r.Copies = c.config.Copies()
	}
	return r
}

// NodeReports returns the reports of the members that answer, by their ids. It asks again if the last request to a node is
// older than age.
func (c *Collector) NodeReports(ctx context.Context, members []Member, age time.Duration) map[string]NodeReport {
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	for _, done := range c.refresh(members, age) {
		_ = pause.Until(ctx, done) // the result lacks the answers that are late
	}
	return c.reports()
}

// interval returns the time between two requests to the same node.
func interval(nodes int) time.Duration {
	return max(minInterval, time.Duration(nodes)*time.Second/requestsPerSecond)
}

// refresh starts the requests that are due. It returns the ends of running ones, except to nodes that have failed.
func (c *Collector) refresh(members []Member, age time.Duration) (wait []chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	alive := map[string]bool{}
	for _, m := range members {
		alive[m.ID] = true
		if m.ID == c.config.Self {
			continue
		}
		p := c.peers[m.ID]
		if p == nil {
			p = &peer{}
			c.peers[m.ID] = p
		}
		if p.running == nil && time.Since(p.begun) >= age && c.ctx.Err() == nil {
			p.begun, p.running = time.Now(), make(chan struct{})
			c.fetches.Go(func() { c.fetch(m.ID, p) })
		}
		if p.running != nil && !p.failing {
			wait = append(wait, p.running)
		}
	}
	maps.DeleteFunc(c.peers, func(id string, _ *peer) bool { return !alive[id] })
	return wait
}

func (c *Collector) fetch(id string, p *peer) {
	var r NodeReport
	err := c.ctx.Err()
	select {
	case c.slots <- struct{}{}:
		ctx, cancel := context.WithTimeout(c.ctx, fetchTimeout)
		r, err = c.config.Fetch(ctx, id)
		cancel()
		<-c.slots
	case <-c.ctx.Done():
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if p.failing = err != nil; err == nil {
		p.report, p.answered = r, time.Now()
	}
	close(p.running)
	p.running = nil
}

// reports returns the current reports by node id, with that of this node.
func (c *Collector) reports() map[string]NodeReport {
	all := map[string]NodeReport{c.config.Self: c.NodeReport()}
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, p := range c.peers {
		if !p.failing && !p.answered.IsZero() && time.Since(p.answered) < max(maxAge, 3*interval(len(c.peers))) {
			all[id] = p.report
		}
	}
	return all
}

// The page consists of index.html and the files that it names.
//
//go:embed page
var files embed.FS

// contentPolicy allows only files of the same node, and no inline scripts. So the name of an image can't become code.
const contentPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// Register adds the page and its data to the operator API, which refuses requests of foreign web pages.
func (c *Collector) Register(mux *http.ServeMux) {
	handle := func(pattern string, fn http.HandlerFunc) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			h := w.Header()
			h.Set("Content-Security-Policy", contentPolicy)
			h.Set("X-Content-Type-Options", "nosniff")
			h.Set("Referrer-Policy", "no-referrer")
			h.Set("Cross-Origin-Resource-Policy", "same-origin")
			h.Set("Cache-Control", "no-store") // the page always fits to the version of the node
			fn(w, r)
		})
	}
	handle("GET /{$}", func(w http.ResponseWriter, r *http.Request) { http.ServeFileFS(w, r, files, "page/index.html") })
	handle("GET /status/{file}", func(w http.ResponseWriter, r *http.Request) {
		http.ServeFileFS(w, r, files, "page/"+r.PathValue("file"))
	})
	handle("GET /week.json", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(c.config.Week(r.Context())) // as below
	})
	handle("GET /status.json", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(c.Report(r.Context())) // an error means that the client has closed the connection
	})
}
