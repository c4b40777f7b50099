package activity

import (
	"cmp"
	"context"
	"errors"
	"maps"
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
}

// Sum is the space of a project or a store. An image counts once for each of its copies.
type Sum struct {
	Name   string `json:"name"` // "": an image without an owner, or a location without a known store
	Images int    `json:"images"`
	Bytes  int64  `json:"bytes"`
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
	Stores  []string  `json:"stores"`
	// LastDownload is nil if the nodes in Coverage have seen none.
	LastDownload *time.Time `json:"last_download"`
}

// Usage says who uses the space of the stores.
type Usage struct {
	Bytes      int64        `json:"bytes"`
	Projects   []Sum        `json:"projects"` // the largest first
	Stores     []Sum        `json:"stores"`
	Images     []ImageUsage `json:"images"`
	MoreImages int          `json:"more_images"`
	// Since is the earliest time in Coverage, or nil. Caveat is a sentence for people.
	Since  *time.Time `json:"downloads_known_since"`
	Caveat string     `json:"caveat"`
	Coverage
}

const caveat = "Clones in Ceph or Cinder, the caches of hypervisors and a Glance cause no download on these nodes. " +
	"So an image without a download can be in use."

var errNoDatabase = errors.New("a node in front of another Image service does not know the images and their stores; " +
	"glimpse transfers shows the downloads")

// Usage joins the sizes in the database with the last downloads of all nodes.
func (c *Cluster) Usage(ctx context.Context, q UsageQuery) (Usage, error) {
	if c.Database == nil {
		return Usage{}, errNoDatabase
	}
	images, err := c.readImages(ctx, q)
	if err != nil {
		return Usage{}, err
	}
	answers, known := c.askAll(ctx, question{LastDownloads: true})
	u := Usage{Caveat: caveat, Coverage: known, Images: []ImageUsage{}}
	for _, n := range known.Nodes {
		if u.Since == nil || n.Since.Before(*u.Since) {
			u.Since = &n.Since
		}
	}
	u.addSums(images)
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
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), strings.Compare(a.ID, b.ID))
	})
	shown := min(len(u.Images), max(q.Limit, 0))
	u.Images, u.MoreImages = u.Images[:shown], len(u.Images)-shown
	return u, nil
}

func (m ImageUsage) lastUse() time.Time { return *cmp.Or(m.LastDownload, &m.Created) }

// readImages returns the images with data, by their ids in lower case.
func (c *Cluster) readImages(ctx context.Context, q UsageQuery) (map[string]*ImageUsage, error) {
	const batch = 2000
	all := map[string]*ImageUsage{}
	for after := int64(0); ; {
		page, err := c.Database.StoredCopies(ctx, after, batch)
		if err != nil || len(page) == 0 {
			return all, err
		}
		after = page[len(page)-1].ID
		for _, l := range page {
			if store := c.StoreOf(l.Location); cmp.Or(q.Store, store) == store && cmp.Or(q.Project, l.Owner) == l.Owner {
				addCopy(all, l, store)
			}
		}
	}
}

func addCopy(all map[string]*ImageUsage, l registry.StoredCopy, store string) {
	id := strings.ToLower(l.ImageID)
	if all[id] == nil {
		all[id] = &ImageUsage{ID: l.ImageID, Name: l.Name, Project: l.Owner, Status: l.ImageStatus, Created: l.Created, Size: l.Size}
	}
	m := all[id]
	m.Bytes, m.Stores = m.Bytes+l.Size, append(m.Stores, store)
}

func (u *Usage) addSums(images map[string]*ImageUsage) {
	projects, stores := map[string]Sum{}, map[string]Sum{}
	add := func(to map[string]Sum, name string, bytes int64) {
		s := to[name]
		s.Name, s.Images, s.Bytes = name, s.Images+1, s.Bytes+bytes
		to[name] = s
	}
	for _, m := range images {
		u.Bytes += m.Bytes
		if projects[m.Project].Stores == nil {
			projects[m.Project] = Sum{Stores: map[string]int64{}}
		}
		add(projects, m.Project, m.Bytes)
		for _, store := range m.Stores {
			add(stores, store, m.Size)
			projects[m.Project].Stores[store] += m.Size
		}
	}
	u.Projects, u.Stores = largestFirst(projects), largestFirst(stores)
}

func largestFirst(sums map[string]Sum) []Sum {
	all := slices.AppendSeq([]Sum{}, maps.Values(sums))
	slices.SortFunc(all, func(a, b Sum) int { return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), strings.Compare(a.Name, b.Name)) })
	return all
}
