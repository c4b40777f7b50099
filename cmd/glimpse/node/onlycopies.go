package node

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"glimpse/cluster/placement"
	"glimpse/cmd/glimpse/node/storage"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/services/consistency"
	"glimpse/registry/base/advice"
	"glimpse/registry/base/pause"
)

const (
	// onlyCopiesInterval is the longest time between two searches for images on nodes that don't run.
	onlyCopiesInterval = 30 * time.Second
	// maxNamedImages limits the ids in a message.
	maxNamedImages = 100
)

// ownFiles protects the images in file stores that are not shared. It is nil without such a store.
type ownFiles struct {
	node    *Node
	stores  *origin.Stores
	missing atomic.Pointer[[]advice.Advice] // one for each node that has the only copy of images and does not run
}

func newOwnFiles(n *Node, stores *origin.Stores) *ownFiles {
	//mutate:true TestOnlyCopyPreventsDrainAndIsMissed
	if len(diagnosis.UnsharedStores(n.config)) == 0 {
		return nil
	}
	f := &ownFiles{node: n, stores: stores}
	n.inBackground(f.watch)
	return f
}

// checkDrain returns an error if images would be unavailable after the drain of this node.
func (f *ownFiles) checkDrain(ctx context.Context) error {
	if f == nil {
		return nil
	}
	search := consistency.OnlyCopies{Registry: f.node.db.Inventory, Stores: f.stores}
	for _, other := range f.node.cluster.members.Placement().Nodes() {
		//mutate:true TestOnlyCopyPreventsDrainAndIsMissed
		if other.ID != f.node.id && other.State != placement.Draining {
			search.Running = append(search.Running, other.ID)
		}
	}
	only, err := search.OnThisNode(ctx, f.node.id)
	//mutate:false TestOnlyCopyPreventsDrainAndIsMissed
	if err != nil {
		return fmt.Errorf("the node was not drained, because it may have the only copy of images; --force skips this check: %w", err)
	}
	//mutate:true cmd/tests/systest/cluster.TestDrainKeepsTheOnlyCopy
	//mutate:true TestOnlyCopyPreventsDrainAndIsMissed
	if len(only) == 0 {
		return nil
	}
	var list strings.Builder
	for _, o := range only[:min(len(only), maxNamedImages)] {
		fmt.Fprintf(&list, "  %s in the store %s\n", o.ImageID, o.Store)
	}
	if len(only) > maxNamedImages {
		list.WriteString("  and more\n")
	}
	return fmt.Errorf("the node was not drained, because it has the only copy of %s:\n%s"+
		"Copy them to a store that all nodes reach. On this node, run: glimpse store copy --all --from %s --to STORE\n"+
		"Or drain with --force: the images are then unavailable until this node runs again", countImages(len(only)), &list, only[0].Store)
}

func countImages(n int) string {
	switch {
	case n == 1:
		return "1 image"
	case n >= consistency.MaxOnlyCopies:
		return "at least " + strconv.Itoa(n) + " images"
	}
	return strconv.Itoa(n) + " images"
}

// watch reports nodes that have the only copy of images and don't run. It searches again when a node joins or leaves.
func (f *ownFiles) watch(ctx context.Context) {
	n, changed := f.node, make(chan struct{}, 1)
	defer n.cluster.members.Watch(func(_, _ *placement.Map) { pause.Wake(changed) })()
	// A node that starts does not know the others yet, so the first search waits.
	next, changes := time.After(discoveryTimeout), (<-chan struct{})(nil)
	for {
		// Other parts report an outage of the database. The last result stays, and the next round tries again.
		_ = n.db.Nodes.SaveNodeName(ctx, n.id, n.config.NodeName())
		select {
		case <-ctx.Done():
			return
		case <-changes:
		case <-next:
		}
		if err := f.findMissing(ctx); err != nil {
			n.log.DebugContext(ctx, "the search for images on stopped nodes has failed", "error", err)
		}
		next, changes = time.After(onlyCopiesInterval), changed
	}
}

func (f *ownFiles) findMissing(ctx context.Context) error {
	n := f.node
	search := consistency.OnlyCopies{
		//mutate:replace TestOnlyCopyPreventsDrainAndIsMissed n.cluster.Others() => []string{}
		//mutate:replace TestOnlyCopyPreventsDrainAndIsMissed n.id => ""
		Registry: n.db.Inventory, Stores: f.stores, Running: append(n.cluster.Others(), n.id),
	}
	only, err := search.OnAbsentNodes(ctx)
	//mutate:false TestOnlyCopyPreventsDrainAndIsMissed
	if err != nil {
		return err
	}
	counts := map[string]int{}
	for _, o := range only {
		counts[o.Node]++
	}
	var texts []advice.Advice
	for _, id := range slices.Sorted(maps.Keys(counts)) {
		text := advice.Advice{Remedy: "start this node; glimpse db check lists the images"}
		text.Cause = fmt.Sprintf("node %s does not run, and has the only copy of %s",
			storage.DescribeNode(ctx, n.db, id), countImages(counts[id]))
		if texts = append(texts, text); !slices.Contains(f.reasons(), text) {
			n.log.WarnContext(ctx, "images are unavailable", "reason", text.String())
		}
	}
	f.missing.Store(&texts)
	return nil
}

// reasons returns the last result of watch, for the status page.
func (f *ownFiles) reasons() []advice.Advice {
	if f == nil || f.missing.Load() == nil {
		return nil
	}
	return *f.missing.Load()
}

// isRunning reports whether a node is a member of the cluster, or true if that is not known yet.
func (cl *clusterNode) isRunning(id string) bool {
	if cl == nil || cl.members == nil {
		return true
	}
	_, ok := cl.members.Placement().Node(id)
	//mutate:true TestOnlyCopyPreventsDrainAndIsMissed
	return ok
}
