package storage

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/backends"
	"glimpse/backends/open"
	"glimpse/proxy/images/origin"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// fsidInterval limits a question to Ceph, and is the pause before the next one. An open connection knows the answer.
const fsidInterval = 5 * time.Second

// newFSID returns origin.Store.FSID.
func newFSID(kind string, p open.Place) *atomic.Pointer[string] {
	if open.Traits(kind).FSIDKey == "" || p.Server != "" {
		return nil
	}
	return new(atomic.Pointer[string])
}

// learnFSIDs asks each Ceph whose configuration lacks the fsid. A node continues to ask, because a Ceph can be down,
// and a reload can lead to another cluster. The start of a node waits only if the node could confuse two stores.
func (s *Stores) learnFSIDs(ctx context.Context) {
	var first sync.WaitGroup
	defer first.Wait()
	isNear := zoneFilter(s.Config)
	for _, st := range s.list {
		isFar := isNear != nil && !isNear(st.Zone)
		if st.FSID == nil || s.Config.Node.Role == "client" || isFar && st.Zone == "" {
			continue
		}
		isRival := func(o origin.Store) bool { return o.ID != st.ID && o.Type == st.Type }
		if s.isCommand || !isFar && slices.ContainsFunc(s.list, isRival) {
			first.Go(func() { askFSID(ctx, st) })
		}
		s.Background(func(ctx context.Context) {
			for askFSID(ctx, st); pause.For(ctx, fsidInterval) == nil; {
				if !isFar || st.FSID.Load() == nil {
					askFSID(ctx, st)
				}
			}
		})
	}
}

// askFSID leaves the report of a silent Ceph to the checks of the store.
func askFSID(ctx context.Context, st origin.Store) {
	ctx, cancel := context.WithTimeout(ctx, fsidInterval)
	defer cancel()
	if ceph, ok := backends.As[backends.DirectStore](st.Backend); ok {
		if at, err := ceph.DirectLocation(ctx, "any"); err == nil {
			fsid, _ := image.ParseObject(secret.Text(at.Reveal())).Place()
			st.FSID.Store(&fsid)
		}
	}
}
