package importing

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/proxy/access/quota"
	"glimpse/proxy/images/importing/plugins"
	"glimpse/proxy/images/importing/remote"
	"glimpse/proxy/images/operations"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/reports/history"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/secret"
	"glimpse/registry/delegate"
	"glimpse/registry/image"
	"glimpse/registry/periodic"
)

// Registry contains the tasks and the copy jobs, with the images and the stores that they name.
type Registry interface {
	registry.Tasks
	registry.CopyJobs
	Get(ctx context.Context, id string) (image.Image, error)
	StagedUpload(ctx context.Context, imageID string) (registry.StagedUpload, error)
	StoreWorkers(ctx context.Context, store string) ([]registry.NodeRow, error)
	Update(ctx context.Context, id string, fn func(*image.Image) error) (image.Image, error)
}

// Fetcher downloads data from URLs of users. *fetch.Client implements it.
type Fetcher interface {
	// Check returns an Invalid error for a URL that must not be opened.
	Check(uri string) error
	// OpenExpecting starts a download. size is -1 if it is unknown. The caller compares the data with the expected hash.
	// Without a hash, the body ends with io.EOF only if it is complete.
	OpenExpecting(ctx context.Context, uri string, expected image.FileHash) (body io.ReadCloser, size int64, err error)
}

// RemoteSource downloads images of other regions. *remote.Source implements it.
type RemoteSource interface {
	Open(ctx context.Context, token secret.Text, region, iface, id string) (remote.Image, error)
}

// Plugins change data and records before the data is stored. *plugins.Pipeline implements it.
type Plugins interface {
	// NeedsData reports whether a plugin reads or changes the data. If not, Apply accepts a nil Body.
	NeedsData() bool
	IsEmpty() bool
	Apply(ctx context.Context, d plugins.Data, roles []string) (plugins.Data, error)
}

// TaskOptions are keys in the section import of the configuration.
type TaskOptions struct {
	// the most imports that this node runs at the same time. The same limit applies separately to copies to further
	// stores. One project gets at most half of each limit
	MaxParallel       int           `yaml:"max_parallel" default:"4" min:"1" max:"1000" rare:"true"`
	MaxParallelStores int           `yaml:"max_parallel_stores" default:"4" min:"1" max:"1000" rare:"true"` // stores to which one import copies the image at the same time
	TaskTTL           time.Duration `yaml:"task_ttl" default:"48h" min:"1m" max:"8736h" rare:"true"`        // how long a finished task stays visible
}

// Config configures a Service.
type Config struct {
	Registry  Registry
	Delegate  *delegate.Service // may be nil
	History   *history.Log      // may be nil
	Uploader  *operations.Uploader
	Copier    *operations.Copier
	Locations *operations.Locations
	Deleter   *operations.Deleter
	Stores    *origin.Stores
	Quotas    *quota.Service // nil: no quotas
	Methods   []Method       // enabled methods
	Fetcher   Fetcher        // for WebDownload
	Remote    RemoteSource   // for GlanceDownload
	Plugins   Plugins
	Limits    image.Limits
	NodeID    string
	// StageHost is the address of this cluster for a Glance on the same database; "": unknown.
	StageHost  string
	LeaseRenew time.Duration // time between two renewals of a lease; 0: 20 s
	Poll       time.Duration // time between two searches for tasks of failed nodes; 0: 5 s
	// Patience is the longest outage between zones for which a copy waits; 0: an hour, after which a Glance ignores a lock.
	Patience time.Duration
	// StandInDelay is the time for which the work on a store is left to the nodes of its zone; 0: 15 s.
	StandInDelay time.Duration
	Rules        Rules // nil: no store has any
	// SickStores returns the stores that fail on this node while they work on another one. nil: none.
	SickStores func(context.Context) []string
	TaskOptions
	// OwnTasks says that the node runs only tasks that it has started.
	OwnTasks bool
	// Observe is called at the end of each import. It may be nil.
	Observe func(m Method, ok bool, took time.Duration)
	Log     *slog.Logger // nil: no log
}

// maxHeldJobs limits the jobs with the token of a user, which run or wait on the node that has received the request.
// All others wait in the registry. A project gets at most half of the places.
const maxHeldJobs = 1000

// Service imports images. Several goroutines may use it.
type Service struct {
	cfg       Config
	delegated delegatedSteps
	// A download from a slow server can take a day, so a project gets at most half of the slots.
	slots     *pause.Slots // for tasks that obtain data
	copySlots *pause.Slots // for copies: guests wait for them, so they never wait for a download
	queued    atomic.Int64 // tasks and copies that the last search has left in the registry
	held      *pause.Slots // for jobs that need the token of their user
	leases    sync.Map     // the registry.TaskLease of each running task
	tasks     sync.WaitGroup
	woken     chan struct{} // starts the search for tasks and jobs

	copies   runningCopies
	standIns standIns
	equal    equalRequests
	drain    <-chan struct{} // closed when the node begins to stop

	mu struct {
		sync.Mutex
		running context.Context // context of the jobs; nil while the service does not accept jobs
		jobs    int             // running and waiting jobs
	}
}

// New returns a Service. Register makes it accept tasks.
func New(c Config) *Service {
	c.MaxParallel, c.MaxParallelStores = max(c.MaxParallel, 1), max(c.MaxParallelStores, 1)
	c.TaskTTL = cmp.Or(c.TaskTTL, 48*time.Hour)
	c.LeaseRenew = cmp.Or(c.LeaseRenew, 20*time.Second)
	c.Poll = cmp.Or(c.Poll, 5*time.Second)
	c.Patience = cmp.Or(c.Patience, staleLock)
	c.StandInDelay = cmp.Or(c.StandInDelay, 15*time.Second)
	if c.Observe == nil {
		c.Observe = func(Method, bool, time.Duration) {}
	}
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	s := &Service{
		cfg: c, slots: pause.NewSlots(c.MaxParallel, (c.MaxParallel+1)/2), held: pause.NewSlots(maxHeldJobs, maxHeldJobs/2),
		woken: make(chan struct{}, 1), standIns: standIns{stores: map[string]standIn{}},
		equal:     equalRequests{lines: map[string]*requestLine{}},
		copySlots: pause.NewSlots(c.MaxParallel, (c.MaxParallel+1)/2),
	}
	s.delegated = s.defineSteps()
	return s
}

// Methods returns the enabled methods.
func (s *Service) Methods() []Method { return slices.Clone(s.cfg.Methods) }

// HasPlugins reports whether an import can give another image than an upload of the same file.
func (s *Service) HasPlugins() bool { return !s.cfg.Plugins.IsEmpty() }

// Stage stores the body in the default store. The image gets the status uploading.
func (s *Service) Stage(ctx context.Context, u operations.Upload) (image.Image, error) {
	if !slices.Contains(s.cfg.Methods, GlanceDirect) {
		return image.Image{}, image.Errorf(image.NotFound, "'glance-direct' method is not available at this site.")
	}
	return s.cfg.Uploader.Stage(ctx, operations.Staging{Upload: u, Host: s.cfg.StageHost, Unchecked: s.cfg.Plugins.NeedsData()})
}

// StageHost returns the address of the Glance that has the staged data of an image, or "". The import and the
// deletion of the image must be forwarded to it.
func (s *Service) StageHost(ctx context.Context, m image.Image) (string, error) {
	if m.Status == image.Active || m.Status == image.Deactivated {
		return "", nil // such an image is never staged again
	}
	m, err := s.cfg.Registry.Get(ctx, m.ID) // the caller's record may be older than the staging
	if err != nil {
		return "", err
	}
	host := m.Properties[registry.StageHostProperty]
	if m.Status != image.Uploading || host == "" || host == s.cfg.StageHost {
		return "", nil
	}
	_, err = s.cfg.Registry.StagedUpload(ctx, m.ID)
	if image.KindOf(err) == image.NotFound {
		return host, nil
	}
	return "", err
}

// Register makes s accept the tasks of Import, and adds the search for tasks of failed nodes to r.
// run starts these tasks too. After the end of drain, s starts no tasks. Running tasks may continue
// until cut ends, but the copies of rules end at once. Then other nodes continue them. run returns when all tasks have stopped.
func (s *Service) Register(drain, cut context.Context, r *periodic.Runner) (run func()) {
	s.mu.Lock()
	s.mu.running, s.drain = cut, drain.Done()
	s.mu.Unlock()
	repeat := func() { <-drain.Done() }
	if !s.cfg.OwnTasks {
		s.wake() // tasks may wait since the last stop
		repeat = r.Register(drain, periodic.Service{
			Name: "import-queue", Interval: s.pollInterval(), Wake: s.woken,
			Pass: func(ctx context.Context) (registry.Report, error) { return s.runQueue(ctx, cut) },
		})
	}
	return func() {
		repeat()
		s.mu.Lock()
		s.mu.running = nil
		s.mu.Unlock()
		s.tasks.Wait()
	}
}

// pollInterval is shorter in the zone of a store: guests wait for the copies that other nodes have accepted.
func (s *Service) pollInterval() time.Duration {
	for _, st := range s.cfg.Stores.All() {
		if st.Zone != "" && s.cfg.Uploader.CanWrite([]string{st.ID}) {
			return s.cfg.Poll / 5
		}
	}
	return s.cfg.Poll
}

func (s *Service) wake() {
	pause.Wake(s.woken)
}

// continueImport claims the next jobs of an import after one step has ended. So the import continues at once, even if this node
// drains or its import-queue is paused. After an error, the import-queue of any node finds the jobs.
func (s *Service) continueImport(ctx context.Context, imageID string) {
	if ctx.Err() == nil {
		_, _ = s.claim(ctx, ctx, imageID)
	}
}

func (s *Service) runAndContinue(ctx context.Context, j *job) {
	s.runJob(ctx, j)
	s.releaseHeld(j)
	s.continueImport(ctx, j.ImageID)
}

// start runs a job that this node has accepted from a user.
func (s *Service) start(j *job) {
	s.mu.Lock()
	ctx := s.mu.running
	if ctx != nil {
		s.spawnLocked(func() { s.runAndContinue(ctx, j) })
	}
	s.mu.Unlock()
	if ctx == nil { // the node stops
		s.giveUp(context.Background(), j)
		s.releaseHeld(j)
		s.releaseSlot(j)
	}
}

// spawn runs fn as work for which Register waits. Only the search and other such work may call it.
func (s *Service) spawn(fn func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.spawnLocked(fn)
}

func (s *Service) spawnLocked(fn func()) {
	s.mu.jobs++
	s.tasks.Go(func() {
		fn()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.mu.jobs--
	})
}

// isReady reports whether the service accepts a task.
func (s *Service) isReady() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.running != nil
}

// hold takes a place for a job with the token of its user. If there is none, the client must send the request again.
func (s *Service) hold(j *job) error {
	switch {
	case s.held.Take(j.Owner):
		j.held = true
		return nil
	case s.held.CanTake(""):
		return image.Errorf(image.TooLarge, "Too many imports of your project wait on this node. Try again when some of them have ended.")
	}
	return image.Errorf(image.Unavailable, "Too many imports wait on this node. Try again later.")
}

func (s *Service) releaseHeld(j *job) {
	if j.held {
		s.held.Release(j.Owner)
	}
}

// Running returns the number of jobs that run or wait on this node.
func (s *Service) Running() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.jobs
}
