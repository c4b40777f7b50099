package replicate

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/registry/ask"
	"glimpse/registry/image"
)

// Config describes a replication.
type Config struct {
	From, To  *imageapi.Session
	Selection Selection

	Owner      string // project that owns the copies; "" keeps the owners and members
	Visibility string // of the copies; "" keeps it
	NewIDs     bool   // use a new id if the target refuses the id of an image
	Store      string // target store; "" for the default store

	Parallel     int               // images at the same time
	StallTimeout time.Duration     // maximum time without data
	Progress     func(bytes int64) // called with the number of new bytes, also concurrently; negative if data must be sent again
	Warn         func(text string) // learns why a copy waits, also concurrently; may be nil
}

// Replicator compares and copies images. Its methods are safe for concurrent use.
type Replicator struct {
	Config

	mu     sync.Mutex
	newIDs map[string]string // ids in the target that differ from those in the source, by the latter
	failed map[string]bool   // ids of images in the source that were not copied
}

// New returns a Replicator.
func New(c Config) *Replicator {
	return &Replicator{Config: c, newIDs: map[string]string{}, failed: map[string]bool{}}
}

// Comparison is the result of the comparison of an image with its copy.
type Comparison struct {
	Source     imageapi.Record
	ID         string // of the copy; "" if the target has none
	OtherData  bool   // the copy has other data than the source
	NoData     bool   // the copy has no data yet
	Changes    imageapi.Record
	Members    []imageapi.Member // that the copy lacks
	Deactivate bool              // only the source is deactivated
	Reactivate bool              // only the copy is deactivated
}

// NeedsData reports whether the data must be copied.
func (c Comparison) NeedsData() bool { return c.ID == "" || c.NoData }

// IsEqual reports whether there is nothing to copy.
func (c Comparison) IsEqual() bool {
	return !c.NeedsData() && !c.OtherData && !c.Deactivate && !c.Reactivate && len(c.Changes) == 0 && len(c.Members) == 0
}

// String describes the difference.
func (c Comparison) String() string {
	switch {
	case c.ID == "":
		return "missing"
	case c.OtherData:
		return "other data"
	case c.NoData:
		return "data missing"
	}
	list := slices.Sorted(maps.Keys(c.Changes))
	if len(c.Members) > 0 {
		list = append(list, "members")
	}
	if c.Deactivate || c.Reactivate {
		list = append(list, "status")
	}
	return strings.Join(list, ", ")
}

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

// IDInTarget returns the id of the copy of an image.
func (r *Replicator) IDInTarget(id string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if other := r.newIDs[id]; other != "" {
		return other
	}
	return id
}

func (r *Replicator) setIDInTarget(source, target string) {
	if source != target {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.newIDs[source] = target
	}
}

const (
	idsPerRequest    = 90 // keeps the URL short enough for every proxy
	parallelRequests = 8
)

// Compare compares the selected images, and their kernels and ramdisks, with their copies. The result is sorted by name.
// withoutData counts images without data, which can't be copied.
func (r *Replicator) Compare(ctx context.Context) (list []Comparison, withoutData int, err error) {
	var selected map[string]imageapi.Record
	err = retry(ctx, func() (err error) {
		selected, err = r.Selection.load(ctx, r.From)
		return err
	})
	if err == nil {
		err = addLinked(ctx, r.From, selected)
	}
	if err != nil {
		return nil, 0, fmt.Errorf("source: %w", err)
	}
	sources := slices.Collect(maps.Values(selected))
	sources = slices.DeleteFunc(sources, func(m imageapi.Record) bool { return !hasData(m) })
	slices.SortFunc(sources, func(a, b imageapi.Record) int {
		return strings.Compare(a.Text("name")+"\x00"+a.Text("id"), b.Text("name")+"\x00"+b.Text("id"))
	})
	copies, err := r.findCopies(ctx, sources)
	if err != nil {
		return nil, 0, fmt.Errorf("target: %w", err)
	}
	list, err = askEach(ctx, sources, func(m imageapi.Record) (Comparison, error) {
		return r.compare(ctx, m, copies[m.Text("id")])
	})
	if err != nil {
		return nil, 0, err
	}
	return list, len(selected) - len(sources), nil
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

// findCopies returns the copies in the target by the ids of their sources.
func (r *Replicator) findCopies(ctx context.Context, sources []imageapi.Record) (map[string]imageapi.Record, error) {
	var ids []string
	for _, m := range sources {
		ids = append(ids, possibleIDs(m.Text("id"))...)
	}
	batches := slices.Collect(slices.Chunk(ids, idsPerRequest))
	found, err := askEach(ctx, batches, func(batch []string) ([]imageapi.Record, error) {
		return r.To.ListRecords(ctx, url.Values{"id": {"in:" + strings.Join(batch, ",")}})
	})
	if err != nil {
		return nil, err
	}
	existing := map[string]imageapi.Record{}
	add(existing, slices.Concat(found...))
	copies := map[string]imageapi.Record{}
	for _, m := range sources {
		for _, id := range possibleIDs(m.Text("id")) {
			if c := existing[id]; c != nil {
				copies[m.Text("id")] = c
				r.setIDInTarget(m.Text("id"), id)
				break
			}
		}
	}
	return copies, nil
}

// compare compares an image with its copy, which is nil if the target has none.
func (r *Replicator) compare(ctx context.Context, source, copied imageapi.Record) (Comparison, error) {
	c := Comparison{Source: source, ID: copied.Text("id")}
	if copied == nil {
		return c, nil
	}
	c.NoData = !hasData(copied)
	c.OtherData = !c.NoData && !hasSameData(source, copied)
	c.Changes = findChanges(r.wantedAttributes(source), copied)
	c.Deactivate = source.Text("status") == "deactivated" && copied.Text("status") == "active"
	c.Reactivate = source.Text("status") == "active" && copied.Text("status") == "deactivated"
	if isConverted(source) || isConverted(copied) { // each cloud has the format of its own data
		delete(c.Changes, "disk_format")
	}
	var err error
	c.Members, err = r.findMissingMembers(ctx, source, copied)
	return c, err
}

// findMissingMembers returns the members that only the source has. In the target, they change their status themselves.
func (r *Replicator) findMissingMembers(ctx context.Context, source, copied imageapi.Record) ([]imageapi.Member, error) {
	if r.Owner != "" || r.Visibility != "" && r.Visibility != "shared" || source.Text("visibility") != "shared" {
		return nil, nil // other projects have no members in the target, and only shared images have any
	}
	members, err := r.From.ListMembers(ctx, source.Text("id"))
	if code := imageapi.CodeOf(err); code == imageapi.NotAllowed || code == imageapi.NotFound {
		return nil, nil // only the owner and admins see the members
	}
	if err != nil || len(members) == 0 || copied.Text("visibility") != "shared" {
		return members, err
	}
	existing, err := r.To.ListMembers(ctx, copied.Text("id"))
	return slices.DeleteFunc(members, func(m imageapi.Member) bool {
		return slices.ContainsFunc(existing, func(e imageapi.Member) bool { return e.Project == m.Project })
	}), err
}

// assigned lists the attributes that a service assigns itself, or that are only valid in one cloud.
var assigned = []string{
	"id", "status", "size", "virtual_size", "checksum", "os_hash_algo", "os_hash_value", "created_at", "updated_at", "deleted", "deleted_at",
	"self", "file", "schema", "direct_url", "location", "locations", "stores",
	image.ExpectedHashProperty, // a Glance keeps it in active images, but a Glimpse never does
}

// reservedPrefix begins the names of properties that only a service may set.
const reservedPrefix = "os_glance_"

// wantedAttributes returns the attributes that the copy of an image must have.
func (r *Replicator) wantedAttributes(source imageapi.Record) imageapi.Record {
	want := imageapi.Record{}
	for name, v := range source {
		//mutate:replace TestReservedPropertiesAreNotCopied reservedPrefix => "none"
		if v != nil && !slices.Contains(assigned, name) && !strings.HasPrefix(name, reservedPrefix) {
			want[name] = v
		}
	}
	for _, link := range links {
		if id := source.Text(link); id != "" {
			want[link] = r.IDInTarget(id)
		}
	}
	keepKeys(want)
	if r.Owner != "" {
		want["owner"] = r.Owner
	}
	if r.Visibility != "" {
		want["visibility"] = r.Visibility
	}
	return want
}

// findChanges returns the wanted attributes that the copy lacks. Others may come from the operator of the target.
func findChanges(want, copied imageapi.Record) imageapi.Record {
	changes := imageapi.Record{}
	for name, v := range want {
		if name != "tags" && !reflect.DeepEqual(v, copied[name]) {
			changes[name] = v
		}
	}
	tags := listTags(copied)
	before := len(tags)
	for _, t := range listTags(want) {
		if !slices.Contains(tags, t) {
			tags = append(tags, t)
		}
	}
	if len(tags) > before {
		changes["tags"] = tags
	}
	return changes
}

// hasData reports whether the data of an image is complete.
func hasData(m imageapi.Record) bool {
	return m.Text("status") == "active" || m.Text("status") == "deactivated"
}
