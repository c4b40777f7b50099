package replicate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/push"
	"glimpse/registry/base/ask"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"

	"golang.org/x/sync/singleflight"
)

// Config describes a replication.
type Config struct {
	From, To  *imageapi.Session
	Selection Selection

	Owner           string   // project that owns the copies; "" keeps the owners and members
	Visibility      string   // of the copies; "" keeps it
	LocalProperties []string // patterns for the properties that belong to each cloud
	AcceptsVolumes  bool     // copy the record of a snapshot of volumes, although its data stays in Cinder
	Syncs           bool     // also remove properties and tags, and delete copies whose original is gone
	NewIDs          bool     // use a new id if the target refuses the id of an image
	Store           string   // target store; "" for the default store

	Parallel     int               // uploads at the same time
	StallTimeout time.Duration     // maximum time without data
	Progress     func(bytes int64) // gets the number of new bytes, also concurrently; negative before a repetition
	Warn         func(text string) // learns why a copy waits or is incomplete, also concurrently; may be nil
}

// Replicator compares and copies images. Its methods are safe for concurrent use.
type Replicator struct {
	Config
	from, to *cloud
	local    *regexp.Regexp // matches LocalProperties
	uploads  chan struct{}  // has an element for each running upload
	imports  atomic.Bool    // the target refuses uploads, but accepts imports

	mu     sync.Mutex
	newIDs map[string]string // ids in the target that differ from those in the source, by the latter
	failed map[string]bool   // ids of images in the source that were not copied
}

// New returns a Replicator.
func New(c Config) *Replicator {
	return &Replicator{
		Config: c, from: &cloud{Session: c.From}, to: &cloud{Session: c.To},
		local: imageapi.NamePattern(c.LocalProperties...), uploads: make(chan struct{}, max(c.Parallel, 1)),
		newIDs: map[string]string{}, failed: map[string]bool{},
	}
}

func (r *Replicator) warn(source imageapi.Record, text string) {
	if r.Warn != nil {
		r.Warn(fmt.Sprintf("%s (%s): %s", source.Text("id"), source.Text("name"), text))
	}
}

// cloud keeps the answers that are the same for all images.
type cloud struct {
	*imageapi.Session
	nodes   memory[[]imageapi.Node]
	seesAll memory[bool]
}

func (c *cloud) listNodes(ctx context.Context) ([]imageapi.Node, error) {
	return c.nodes.get(func() ([]imageapi.Node, error) { return c.ListNodes(ctx, "") })
}

func (c *cloud) isAdmin(ctx context.Context) (bool, error) {
	return c.seesAll.get(func() (bool, error) { return c.SeesAllImages(ctx) })
}

// memory keeps the first successful answer. Concurrent callers share one question.
type memory[T any] struct {
	answer atomic.Pointer[T]
	asking singleflight.Group
}

func (m *memory[T]) get(ask func() (T, error)) (T, error) {
	v, err, _ := m.asking.Do("", func() (any, error) {
		if known := m.answer.Load(); known != nil {
			return *known, nil
		}
		v, err := ask()
		if err == nil {
			m.answer.Store(&v)
		}
		return v, err
	})
	return v.(T), err
}

func (m *memory[T]) forget() { m.answer.Store(nil) }

// maxNewIDs is the number of further ids that an image can have in the target.
const maxNewIDs = 2

// possibleIDs returns the ids that the copy of an image can have: its own, and others that a later run finds again.
func possibleIDs(id string) []string {
	list := []string{id}
	for i := range maxNewIDs {
		list = append(list, image.NameBasedID(fmt.Sprintf("glimpse replicate %s %d", id, i+1)))
	}
	return list
}

// idInTarget returns the id of the copy of an image.
func (r *Replicator) idInTarget(id string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return cmp.Or(r.newIDs[id], id)
}

func (r *Replicator) setIDInTarget(source, target string) {
	if source != target {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.newIDs[source] = target
	}
}

const (
	maxAttempts      = 4
	firstRetryDelay  = time.Second // doubles after each attempt
	parallelRequests = 12
)

// retry repeats do after failures that may be temporary.
func retry(ctx context.Context, do func() error) error {
	for attempt := 0; ; attempt++ {
		err := do()
		temporary := imageapi.CodeOf(err) == imageapi.Unreachable || errors.Is(err, push.ErrTokenExpired)
		if !temporary || attempt == maxAttempts-1 || pause.For(ctx, firstRetryDelay<<attempt) != nil {
			return err
		}
	}
}

// askEach calls do for several items at the same time, until ctx ends. It repeats a call after a temporary failure,
// and returns the first error in the order of the items.
func askEach[T, R any](ctx context.Context, items []T, do func(T) (R, error)) ([]R, error) {
	results, errs := ask.All(items, parallelRequests, func(item T) (result R, err error) {
		if ctx.Err() == nil {
			err = retry(ctx, func() (err error) {
				result, err = do(item)
				return err
			})
		}
		return result, err
	})
	return results, cmp.Or(append(errs, context.Cause(ctx))...)
}

// inCloud names the cloud that has caused an error. It returns nil for nil.
func inCloud(name string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", name, err)
}
