package activity

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"glimpse/proxy/reports/history"
)

// Traffic compares what clients have received with what the Image service behind the nodes has sent.
type Traffic struct {
	Since time.Time `json:"since"`
	ImageTraffic
	// Images begins with those of which the service has sent most.
	Images []ImageTraffic `json:"images"`
}

// ImageTraffic is the traffic of one image, or of all.
type ImageTraffic struct {
	ID        string            `json:"id,omitempty"`
	Clients   int64             `json:"clients_bytes"`
	Upstream  int64             `json:"upstream_bytes"`
	NotCached history.NotCached `json:"not_cached_bytes"` // parts of Upstream
}

func (t *ImageTraffic) add(kind string, s history.Sum) {
	if kind == history.Fetch {
		t.Upstream, t.NotCached = t.Upstream+s.Bytes, t.NotCached.Plus(s.NotCached)
	} else {
		t.Clients += s.Bytes
	}
}

// traffic is the Usage of nodes in front of another Image service.
func (c *Cluster) traffic(ctx context.Context, q UsageQuery) Usage {
	c = c.withoutRetries()
	t := &Traffic{Since: time.Now().Add(-q.Since).UTC().Truncate(time.Second), Images: []ImageTraffic{}}
	u := Usage{Projects: []Sum{}, Stores: []Sum{}, Images: []ImageUsage{}, Traffic: t}
	images := map[string]*ImageTraffic{}
	for _, kind := range []string{history.Download, history.Blocks, history.Fetch} {
		found := c.sum(ctx, history.Query{Since: t.Since, Kind: kind, SumBy: history.ByImage, Limit: math.MaxInt})
		u.Coverage = found.Coverage // a node that has failed once is missing in the last round too
		for _, s := range found.Sums {
			if s.Bytes > 0 {
				images[s.Key] = cmp.Or(images[s.Key], &ImageTraffic{ID: s.Key})
				images[s.Key].add(kind, s.Sum)
				t.add(kind, s.Sum)
			}
		}
	}
	for _, m := range images {
		t.Images = append(t.Images, *m)
	}
	slices.SortFunc(t.Images, func(a, b ImageTraffic) int {
		return cmp.Or(cmp.Compare(b.Upstream, a.Upstream), cmp.Compare(b.Clients, a.Clients), cmp.Compare(a.ID, b.ID))
	})
	shown := min(len(t.Images), max(q.Limit, 0))
	t.Images, u.MoreImages = t.Images[:shown], len(t.Images)-shown
	return u
}
