package doctor

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"path"
	"slices"
	"strings"

	"glimpse/backends"
	"glimpse/proxy/images/farstore"
	"glimpse/proxy/images/origin"
)

// This file has what an operator must know before one store replaces another one.

// WithProbe calls use while a test object is in the store. The probe is nil if this process can't write one itself.
// A failed write is no error, because the caller's own writes then report it for each image.
func WithProbe(ctx context.Context, st origin.Store, use func(*Probe) error) (err error) {
	isUsed := false
	if _, isFar := backends.As[*farstore.Store](st.Backend); !isFar && !st.Recorded && !st.PerTenant && IsWritable(st) {
		key, _ := backends.NewTestKey()
		_ = withObject(ctx, st.Backend, key, []byte(key), func(at backends.Locator) error {
			isUsed, err = true, use(new(describeProbe(st, key, at)))
			return nil
		})
	}
	if !isUsed {
		return use(nil)
	}
	return err
}

func describeProbe(st origin.Store, key string, at backends.Locator) Probe {
	p := Probe{Store: st.ID, Key: key}
	if u, err := url.Parse(at.Reveal()); err == nil && st.Traits.Folder {
		p.Folder = path.Dir(u.Path)
	}
	return p
}

// countParents returns nil if the store has no trash, or does not answer.
func countParents(ctx context.Context, s backends.Store) *int {
	if trash, ok := backends.As[backends.ParentCounter](s); ok {
		if n, err := trash.CountParents(ctx); err == nil {
			return &n
		}
	}
	return nil
}

// DescribeParents says why the pool of a store must stay although it looks empty. The text is "" if nothing is hidden.
func DescribeParents(st origin.Store, r farstore.CheckReport) string {
	switch {
	case !st.Traits.Clones || r.Parents != nil && *r.Parents == 0:
		return ""
	case r.Parents == nil:
		return "the parents of clones in the trash of the store " + st.ID + " could not be counted: " +
			"keep its pool while rbd trash ls --all POOL lists images"
	}
	return fmt.Sprintf("the store %s has parents of clones in its trash (%d), so its pool must stay: "+
		"without the pool, these guests and volumes lose their data. Before you remove the pool, "+
		"flatten or remove the clones; rbd trash ls --all POOL lists the parents", st.ID, *r.Parents)
}

// noteHeldImages names the deleted images that guests still read. No list of the Image API has them.
func (n Node) noteHeldImages(ctx context.Context, r *Report) {
	if n.Config.Node.Role == "client" || n.Config.Cluster.Edge { // the nodes near the database search
		return
	}
	ctx, cancel := context.WithTimeout(ctx, searchTime/4)
	defer cancel()
	held, err := n.DB.Inventory.KeptLocations(ctx, true)
	if err != nil {
		r.Skip("whether guests use deleted images")
	}
	stores, _ := origin.NewStores(n.Stores, "", false) // only a default store can fail
	byStore := map[string][]string{}
	for _, l := range held {
		id := stores.NameOf(l.Location)
		byStore[id] = append(byStore[id], l.ImageID)
	}
	for _, id := range slices.Sorted(maps.Keys(byStore)) {
		ids := slices.Compact(slices.Sorted(slices.Values(byStore[id])))
		r.Note(fmt.Sprintf("guests use deleted images in the store %s (%d: %s). Before you remove the store, "+
			"move them with glimpse store copy --all --move",
			id, len(ids), strings.Join(ids[:min(len(ids), listedDoubts)], ", ")))
	}
}
