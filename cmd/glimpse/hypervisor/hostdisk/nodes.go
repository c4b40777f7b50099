package hostdisk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/proxy/formats/holes"
	"glimpse/registry/base/pause"
)

// ErrNoDisk reports that the nodes offer no such disk. The caller can get the image in another way.
var ErrNoDisk = errors.New("no node offers this disk")

// ErrDamaged reports that the image has no valid content for a block, for example because a qcow2 file is incomplete,
// or because the image has other data now. No node can send the block, so a read that waits for it would never end.
var ErrDamaged = errors.New("the image is damaged")

// Image is an image with a disk that the nodes offer.
type Image struct {
	ID   string `json:"id"`
	Size int64  `json:"size"`           // of the guest's disk, in bytes
	ETag string `json:"etag,omitempty"` // changes if the image gets other data

	Checked bool `json:"checked,omitempty"` // all blocks come from data that agrees with the hash of the image
	Damaged bool `json:"damaged,omitempty"` // see Store.IsDamaged
	// WasDamaged says that the nodes may have sent wrong blocks before they offered this disk.
	WasDamaged bool `json:"-"`
}

// Source reads disks from the nodes. Each call makes one attempt; after a failure, the next
// call should use another node. The methods are safe for concurrent use.
type Source interface {
	// FindDisk finds an image by the SHA-1 sum of its id. The error is ErrNoDisk if a node answers
	// that there is none.
	FindDisk(ctx context.Context, sha1 string) (Image, error)
	// ReadBlocks fetches blocks in the order of the list. It calls each for every block that
	// arrives, after it has compared the data with its hash. The data is valid until each returns.
	// An error of each ends the transfer, and so does a long time without data. The duration has no limit, because links
	// can be slow. The error is ErrDamaged if the image is damaged at the next block. link is nil unless a guest waits
	// for the blocks; see imageapi.Disk.
	ReadBlocks(ctx context.Context, image Image, blocks []uint32, link *imageapi.LinkSpeed, each func(block uint32, data []byte) error) error
	// ListHoles returns the blocks that have only zeros. It returns nil if the nodes don't know them yet.
	ListHoles(ctx context.Context, image Image) (*holes.Map, error)
	// Hold places or renews the hold of this host on an image. Until it expires, this host can read
	// the disk even if the image is deleted. The error is ErrNoDisk if a node refuses the hold. Release ends
	// the hold.
	Hold(ctx context.Context, image Image) (Hold, error)
	Release(ctx context.Context, image Image) error
	// ReadOrder returns the blocks that guests read during a boot, in this order, or nil if it is not
	// known. SaveReadOrder reports it.
	ReadOrder(ctx context.Context, image Image) ([]uint32, error)
	SaveReadOrder(ctx context.Context, image Image, blocks []uint32) error
	// ListNodeStates returns texts that describe the running nodes, or none if no node answers. A node that has
	// returned adds a text. The question needs no store.
	ListNodeStates(ctx context.Context) []string
}

// Hold is the answer to a request for a hold.
type Hold struct {
	Life       time.Duration // until the hold expires
	Withdrawn  bool          // the image is deleted or deactivated, so only holds keep its data
	NotAllowed bool          // the user may place no holds, so the nodes would also refuse its reports
}

const (
	// A node that has failed, or does not answer for silentTime, is not used for avoidTime if there is
	// another one.
	silentTime = 500 * time.Millisecond
	avoidTime  = 10 * time.Second
	// stallTimeout ends a transfer without data. A node may have to read the data from a slow image
	// store first.
	stallTimeout = 20 * time.Second
	listInterval = 5 * time.Minute
	listTimeout  = time.Minute
	// firstListWait is the time after the start of the first search in which blocks wait for its result. They would
	// otherwise cross the load balancer.
	firstListWait = 250 * time.Millisecond
	// replacedTime is how long the nodes must say that an image has other data before reads fail. A single node can have an
	// outdated record, and a guest can't recover from a failed read.
	replacedTime = 15 * time.Second
)

// Nodes reads disks from the nodes of a service, and stores holds and read orders there. It logs in
// when it is used for the first time, so that a program can start during an outage. It prefers the
// nearest node that works. It implements Source.
type Nodes struct {
	// Login opens a session. It is called again after failures, and must then read its files again.
	Login func(context.Context) (*imageapi.Session, error)
	Zone  string       // of this host; "" for the zone that the service names
	Host  string       // name of this host in its holds
	Log   *slog.Logger // gets the reason if the host can use no node of its zone; may be nil

	tasks sync.WaitGroup

	mu      sync.Mutex
	ctx     context.Context // of the tasks; nil before the first one
	stop    context.CancelFunc
	session *imageapi.Session // nil before the next login
	login   *login            // the running one, or the last one if Keystone has refused it
	began   time.Time         // of the last login
	renewed time.Time         // start of the last login beside a session
	nodes   []*node           // the nearest first
	listing bool
	listed  time.Time
	alone   int // number of the latest searches that have found no node of the zone besides the endpoint
	// firstList ends after the first search, or after firstListWait. It is nil before this search.
	firstList context.Context
	warned    bool // the log says that the host can use no node of its zone
	// replaced has the disks for which all latest answers say that the image has other data.
	replaced map[Image]refusals
}

// refusals are the times of the first and the last answer of a series.
type refusals struct{ first, last time.Time }

// isReplaced notes the result of a request for blocks. It reports whether the image has had other data for replacedTime.
func (n *Nodes) isReplaced(image Image, err error, now time.Time) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if imageapi.StatusOf(err) != http.StatusPreconditionFailed {
		if err == nil {
			delete(n.replaced, image)
		}
		return false
	}
	maps.DeleteFunc(n.replaced, func(_ Image, r refusals) bool { return now.Sub(r.last) > listInterval })
	if n.replaced == nil {
		n.replaced = map[Image]refusals{}
	}
	r := refusals{first: cmp.Or(n.replaced[image].first, now), last: now}
	n.replaced[image] = r
	return now.Sub(r.first) >= replacedTime
}

// node is a node with its recent problems. Nodes.mu guards the fields.
type node struct {
	imageapi.NodeUse
	waits map[*wait]bool
}

func newNode(url string) *node {
	return &node{URL: url, waits: map[*wait]bool{}}
}

// wait is a request that waits for data since a time.
type wait struct{ since time.Time }

func (w *wait) isLong(now time.Time) bool {
	return !w.since.IsZero() && now.Sub(w.since) > silentTime
}

func (n *node) isSilent(now time.Time) bool {
	for w := range n.waits {
		if w.isLong(now) {
			return true
		}
	}
	return false
}

// startLocked starts a task that Close ends.
func (n *Nodes) startLocked(timeout time.Duration, task func(context.Context)) {
	if n.ctx == nil {
		n.ctx, n.stop = context.WithCancel(context.Background())
	}
	n.tasks.Go(func() {
		ctx, cancel := context.WithTimeout(n.ctx, timeout)
		defer cancel()
		task(ctx)
	})
}

// Close ends the background work.
func (n *Nodes) Close() {
	n.mu.Lock()
	if n.stop != nil {
		n.stop()
	}
	n.mu.Unlock()
	n.tasks.Wait()
}

// connect returns the session and the node for the next request.
func (n *Nodes) connect(ctx context.Context) (*imageapi.Session, *node, error) {
	s, err := n.Session(ctx)
	if err != nil {
		return nil, nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	now := time.Now()
	n.startSearchLocked(s)
	// A guest can't wait for the end of a delay, so a node that is not ready is better than none.
	best, _ := imageapi.Choice[*node]{IsSilent: func(n *node) bool { return n.isSilent(now) }}.Among(n.nodes, now)
	return s, best, nil
}

// startSearchLocked starts a search for nodes if one is due. Only the first one hurries, because blocks wait for it.
func (n *Nodes) startSearchLocked(s *imageapi.Session) {
	if n.listing || time.Since(n.listed) <= n.searchInterval() {
		return
	}
	n.listing = true
	search, done := s.SearchNodes, func() {}
	if n.firstList == nil {
		search = s.ListNodes
		n.firstList, done = context.WithTimeout(context.Background(), firstListWait)
	}
	n.startLocked(listTimeout+avoidTime, func(ctx context.Context) {
		defer done()
		n.list(ctx, s, search)
	})
}

// awaitFirstList waits for a short time if the host has just started.
func (n *Nodes) awaitFirstList(ctx context.Context) error {
	if _, _, err := n.connect(ctx); err != nil {
		return err
	}
	n.mu.Lock()
	first := n.firstList
	n.mu.Unlock()
	return pause.Until(ctx, first.Done())
}

// logObstacle logs only the beginning and the end of an obstacle, because the search is repeated for months.
func (n *Nodes) logObstacle(ctx context.Context, why error) {
	n.mu.Lock()
	isNew := n.warned != (why != nil)
	n.warned = why != nil
	n.mu.Unlock()
	switch {
	case !isNew || n.Log == nil:
	case why != nil:
		n.Log.WarnContext(ctx, "the data does not come from the nearest nodes", "reason", why)
	default:
		n.Log.InfoContext(ctx, "the data comes from the nearest nodes again")
	}
}

// searchInterval is short at first if the host knows no node of its zone besides the endpoint. The other nodes may have
// been too slow, because the host has a slow link. The guests of the host would wait if the endpoint died.
func (n *Nodes) searchInterval() time.Duration {
	if n.alone == 0 {
		return listInterval
	}
	return pause.Nth(n.alone-1, avoidTime, listInterval)
}

// list searches for the nodes of the service. Requests use the known ones meanwhile.
func (n *Nodes) list(
	ctx context.Context, s *imageapi.Session, search func(context.Context, string) ([]imageapi.Node, error),
) {
	listing, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	found, err := search(listing, n.Zone)
	if err == nil {
		n.logObstacle(ctx, s.NodeObstacle())
	}
	//mutate:false TestHostFindsLateNodeWithoutItsEndpoint
	if err != nil {
		found = s.FindLateNodes(ctx, avoidTime)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listing = false
	if n.session != nil && n.session != s { // the next request searches with the new login
		return
	}
	if err != nil || s.NodeObstacle() != nil {
		n.doubtLoginLocked()
	}
	n.listed = time.Now()
	n.alone++
	if len(found) > 1 && s.NodeObstacle() == nil {
		n.alone = 0
	}
	known := map[string]*node{}
	for _, old := range n.nodes {
		known[old.URL] = old
	}
	if err == nil { // only a whole list shows that a node has left
		n.nodes = nil
	}
	for _, f := range found {
		if next := cmp.Or(known[f.URL], newNode(f.URL)); !slices.Contains(n.nodes, next) {
			n.nodes = append(n.nodes, next)
		}
	}
}

// run sends a request to a node, and avoids this node after an error.
func (n *Nodes) run(ctx context.Context, request func(s *imageapi.Session, url string, w *wait) error) error {
	s, to, err := n.connect(ctx)
	if err != nil {
		return err
	}
	w := &wait{since: time.Now()}
	n.mu.Lock()
	to.waits[w] = true
	n.mu.Unlock()
	err = request(s, to.URL, w)
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(to.waits, w)
	if now := time.Now(); err != nil && (ctx.Err() == nil || w.isLong(now)) {
		to.RetryAt = now.Add(avoidTime)
		n.noteFailureLocked(s, err)
	}
	return err
}

func (n *Nodes) setWaiting(w *wait, since time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	w.since = since
}

// ask sends a question to a node. The error is ErrNoDisk if other nodes would refuse it too.
func (n *Nodes) ask(ctx context.Context, question func(s *imageapi.Session, url string) error) error {
	var refused error
	err := n.run(ctx, func(s *imageapi.Session, url string, _ *wait) error {
		err := question(s, url)
		if c := imageapi.CodeOf(err); c == imageapi.NotFound || c == imageapi.Failed || c == imageapi.NotAllowed && !isRefused(err) {
			refused = fmt.Errorf("%w: %w", ErrNoDisk, err)
			return nil // not the fault of the node
		}
		return err
	})
	if refused != nil {
		n.mu.Lock()
		n.doubtLoginLocked()
		n.mu.Unlock()
	}
	return errors.Join(err, refused)
}

// FindDisk implements Source.
func (n *Nodes) FindDisk(ctx context.Context, sha1 string) (image Image, err error) {
	err = n.ask(ctx, func(s *imageapi.Session, url string) error {
		d, err := s.FindDisk(ctx, url, sha1)
		image = Image{ID: d.ImageID, Size: d.Size, ETag: d.ETag, Checked: d.Checked, WasDamaged: d.WasDamaged}
		return err
	})
	return image, err
}

// ReadBlocks implements Source.
func (n *Nodes) ReadBlocks(ctx context.Context, image Image, blocks []uint32, link *imageapi.LinkSpeed, each func(uint32, []byte) error) error {
	//mutate:replace TestFirstBlocksDoNotCrossLoadBalancer n.awaitFirstList(ctx) => ctx.Err()
	if err := n.awaitFirstList(ctx); err != nil {
		return err
	}
	disk := imageapi.Disk{ImageID: image.ID, Size: image.Size, ETag: image.ETag, Link: link}
	var failed error // of each, or because of the image
	err := n.run(ctx, func(s *imageapi.Session, url string, w *wait) error {
		err := s.ReadBlocks(ctx, url, disk, blocks, stallTimeout, func(block uint32, data []byte, _ [32]byte) error {
			n.setWaiting(w, time.Time{})
			defer func() { n.setWaiting(w, time.Now()) }()
			failed = each(block, data)
			return failed
		})
		if failed == nil && (imageapi.IsDamaged(err) || n.isReplaced(image, err, time.Now())) {
			failed = fmt.Errorf("%w: %w", ErrDamaged, err)
		}
		if failed != nil {
			return nil // not the fault of the node
		}
		return err
	})
	return errors.Join(err, failed)
}

// ListHoles implements Source. Nodes of earlier versions know no holes.
func (n *Nodes) ListHoles(ctx context.Context, image Image) (m *holes.Map, err error) {
	err = n.ask(ctx, func(s *imageapi.Session, url string) (err error) {
		m, err = s.ListHoles(ctx, url, imageapi.Disk{ImageID: image.ID, Size: image.Size, ETag: image.ETag})
		return err
	})
	if errors.Is(err, ErrNoDisk) {
		return nil, nil
	}
	return m, err
}

// Hold implements Source.
func (n *Nodes) Hold(ctx context.Context, image Image) (h Hold, err error) {
	err = n.ask(ctx, func(s *imageapi.Session, url string) (err error) {
		h.Life, h.Withdrawn, err = s.HoldImage(ctx, url, image.ID, n.Host)
		return err
	})
	return h, err
}

// Release implements Source.
func (n *Nodes) Release(ctx context.Context, image Image) error {
	return n.ask(ctx, func(s *imageapi.Session, url string) error {
		return s.ReleaseImage(ctx, url, image.ID, n.Host)
	})
}

// ReadOrder implements Source.
func (n *Nodes) ReadOrder(ctx context.Context, image Image) (order []uint32, err error) {
	err = n.ask(ctx, func(s *imageapi.Session, url string) (err error) {
		order, err = s.ReadOrder(ctx, url, image.ID)
		return err
	})
	return order, err
}

// SaveReadOrder implements Source.
func (n *Nodes) SaveReadOrder(ctx context.Context, image Image, blocks []uint32) error {
	return n.ask(ctx, func(s *imageapi.Session, url string) error {
		return s.SaveReadOrder(ctx, url, image.ID, blocks)
	})
}
