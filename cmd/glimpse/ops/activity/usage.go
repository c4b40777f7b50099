package activity

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"glimpse/registry"
)

// UsageQuery selects images. The sums cover the images of Project and Store, whatever their last download.
type UsageQuery struct {
	Project, Store string        // "": all
	Idle           time.Duration // only images that are older, and have had no download for this time
	ByDownload     bool          // the longest idle time comes first, instead of the largest size
	Limit          int
	// Since is the age of the oldest transfers in Usage.Traffic.
	Since time.Duration `json:",omitzero"`
}

// Sum is the space of a project or a store. An image counts once for each of its copies.
type Sum struct {
	Name   string `json:"name"` // "": an image without an owner, or a location without a known store
	Images int    `json:"images"`
	Bytes  int64  `json:"bytes"`
	Staged int64  `json:"staged_bytes"` // waits for an import, and counts in no other field
	// Stores has the bytes of a project by store.
	Stores map[string]int64 `json:"stores_bytes,omitempty"`
}

// ImageUsage is the space and the last use of an image.
type ImageUsage struct {
	ID      string    `json:"id"`
	Name    string    `json:"name"`
	Project string    `json:"project"`
	Status  string    `json:"status"`
	Created time.Time `json:"created_at"`
	Size    int64     `json:"size_bytes"`
	Bytes   int64     `json:"bytes"` // of all copies
	Staged  int64     `json:"staged_bytes"`
	Stores  []string  `json:"stores"`
	// LastDownload is nil if the nodes in Coverage have seen none.
	LastDownload *time.Time `json:"last_download"`
}

// Usage says who uses the space of the stores.
type Usage struct {
	Bytes      int64        `json:"bytes"`
	Staged     int64        `json:"staged_bytes"`
	Projects   []Sum        `json:"projects"` // the largest first
	Stores     []Sum        `json:"stores"`
	Images     []ImageUsage `json:"images"`
	MoreImages int          `json:"more_images"`
	// Since is the earliest time in Coverage, or nil. Caveat is a sentence for people.
	Since  *time.Time `json:"downloads_known_since"`
	Caveat string     `json:"caveat"`
	Coverage
	// Traffic replaces the space in front of another Image service. MoreImages then belongs to its images.
	Traffic *Traffic `json:"traffic,omitempty"`
}

const caveat = "Clones in Ceph or Cinder, the caches of hypervisors and a Glance cause no download on these nodes. " +
	"So an image without a download can be in use."

var errNoDatabase = errors.New("a node in front of another Image service does not know the images and their stores; " +
	"glimpse transfers shows the downloads")

// Usage joins the sizes in the database with the last downloads of all nodes. Without a database, it
// returns the traffic.
func (c *Cluster) Usage(ctx context.Context, q UsageQuery) (Usage, error) {
	if c.Database == nil {
		if q.Since == 0 || q.Project != "" || q.Store != "" || q.Idle > 0 || q.ByDownload {
			return Usage{}, errNoDatabase
		}
		return c.traffic(ctx, q), nil
	}
	u := Usage{Caveat: caveat, Images: []ImageUsage{}}
	images, err := c.readImages(ctx, q, &u)
	if err != nil {
		return Usage{}, err
	}
	answers, known := c.askAll(ctx, question{LastDownloads: true})
	//mutate:false TestIdleImagesNeedAllNodes
	if q.Idle > 0 && len(known.Missing) > 0 {
		return Usage{}, missingDownloadsError(known.Missing)
	}
	u.Coverage = known
	for _, n := range known.Nodes {
		if u.Since == nil || n.Since.Before(*u.Since) {
			u.Since = &n.Since
		}
	}
	for id, m := range images {
		var last int64
		for _, a := range answers {
			last = max(last, a.LastDownloads[id])
		}
		if last > 0 {
			m.LastDownload = new(time.Unix(last, 0).UTC())
		}
		//mutate:true TestUsageJoinsSizesAndDownloads
		if q.Idle == 0 || time.Since(m.lastUse()) >= q.Idle {
			u.Images = append(u.Images, *m)
		}
	}
	slices.SortFunc(u.Images, func(a, b ImageUsage) int {
		if byUse := a.lastUse().Compare(b.lastUse()); q.ByDownload && byUse != 0 {
			return byUse
		}
		return cmp.Or(cmp.Compare(b.Bytes+b.Staged, a.Bytes+a.Staged), strings.Compare(a.ID, b.ID))
	})
	shown := min(len(u.Images), max(q.Limit, 0))
	u.Images, u.MoreImages = u.Images[:shown], len(u.Images)-shown
	return u, nil
}

func missingDownloadsError(missing []MissingNode) error {
	var nodes []string
	for _, n := range missing {
		nodes = append(nodes, n.Name+": "+n.Reason)
	}
	return fmt.Errorf("images in use could look idle, because the downloads of some nodes are unknown (%s); "+
		"repair these nodes, or run glimpse cluster forget for a node that is gone", strings.Join(nodes, "; "))
}

func (m ImageUsage) lastUse() time.Time { return *cmp.Or(m.LastDownload, &m.Created) }

// readImages returns the images with data, by their ids in lower case. It sets the sums of u.
func (c *Cluster) readImages(ctx context.Context, q UsageQuery, u *Usage) (map[string]*ImageUsage, error) {
	t := totals{images: map[string]*ImageUsage{}, projects: map[string]*Sum{}, stores: map[string]*Sum{}}
	// In this order, data whose import begins meanwhile does not count twice.
	if err := c.forEachCopy(ctx, q, c.Database.StoredCopies, t.addStored); err != nil {
		return nil, err
	}
	if err := c.forEachCopy(ctx, q, c.Database.StagedCopies, t.addStaged); err != nil {
		return nil, err
	}
	u.Projects, u.Stores = largestFirst(t.projects), largestFirst(t.stores)
	for _, s := range u.Stores {
		u.Bytes, u.Staged = u.Bytes+s.Bytes, u.Staged+s.Staged
	}
	return t.images, nil
}

func (c *Cluster) forEachCopy(ctx context.Context, q UsageQuery,
	read func(context.Context, int64, int) ([]registry.StoredCopy, error), add func(registry.StoredCopy, string),
) error {
	const batch = 2000
	for after := int64(0); ; {
		page, err := read(ctx, after, batch)
		if err != nil || len(page) == 0 {
			return err
		}
		after = page[len(page)-1].ID
		for _, l := range page {
			if store := c.StoreOf(l.Location); cmp.Or(q.Store, store) == store && cmp.Or(q.Project, l.Owner) == l.Owner {
				add(l, store)
			}
		}
	}
}

type totals struct {
	images           map[string]*ImageUsage
	projects, stores map[string]*Sum
}

// addCopy adds a store to an image. It returns the sums for which the copy counts.
func (t totals) addCopy(l registry.StoredCopy, store string) (m *ImageUsage, ofProject, ofStore *Sum) {
	id := strings.ToLower(l.ImageID)
	m = cmp.Or(t.images[id], &ImageUsage{
		ID: l.ImageID, Name: l.Name, Project: l.Owner, Status: l.ImageStatus, Created: l.Created, Size: l.Size,
	})
	t.images[id], m.Stores = m, append(m.Stores, store)
	t.projects[l.Owner] = cmp.Or(t.projects[l.Owner], &Sum{Name: l.Owner, Stores: map[string]int64{}})
	t.stores[store] = cmp.Or(t.stores[store], &Sum{Name: store})
	return m, t.projects[l.Owner], t.stores[store]
}

func (t totals) addStored(l registry.StoredCopy, store string) {
	m, p, s := t.addCopy(l, store)
	m.Bytes, p.Bytes, s.Bytes = m.Bytes+l.Size, p.Bytes+l.Size, s.Bytes+l.Size
	p.Stores[store] += l.Size
	if s.Images++; len(m.Stores) == 1 {
		p.Images++
	}
}

func (t totals) addStaged(l registry.StoredCopy, store string) {
	m, p, s := t.addCopy(l, store)
	m.Staged, p.Staged, s.Staged = m.Staged+l.Size, p.Staged+l.Size, s.Staged+l.Size
}

func largestFirst(sums map[string]*Sum) []Sum {
	all := []Sum{}
	for _, s := range sums {
		all = append(all, *s)
	}
	slices.SortFunc(all, func(a, b Sum) int {
		return cmp.Or(cmp.Compare(b.Bytes+b.Staged, a.Bytes+a.Staged), strings.Compare(a.Name, b.Name))
	})
	return all
}
