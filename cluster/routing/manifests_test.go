package routing

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"glimpse/cachestore"
	"glimpse/cachestore/blake3"
	"glimpse/cachestore/chunk"
	"glimpse/cluster/placement"
)

// manifestOf returns the manifest of data, or an error if there is no data.
type manifestOf struct{ data []byte }

func (m *manifestOf) Segment(_ context.Context, _ chunk.Key, _, count int) (chunk.Segment, error) {
	if m.data == nil {
		return nil, errors.New("the database does not answer")
	}
	s := chunk.NewSegment(count)
	for i := range count {
		s.SetDigest(i, blake3.Sum256(m.data[small.ChunkOffset(i):][:small.ChunkLen(i, int64(len(m.data)))]))
	}
	return s, nil
}

// During an outage, the owners in the reader's zone can't check the data. Another zone has it.
func TestNodeWithManifestReadsPastOwnersWithout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := append(members(2, "a"),
			placement.Node{ID: "far", Zone: "b", Role: placement.Member, State: placement.Ready, Weight: 1},
			placement.Node{ID: "reader", Zone: "a", Role: placement.Client, State: placement.Ready})
		var manifests []*manifestOf
		w := settleOn(t, imageSize, func() cachestore.Config {
			manifests = append(manifests, new(manifestOf))
			return cachestore.Config{Geometry: small, Memory: 64 * small.ChunkSize, Manifests: manifests[len(manifests)-1]}
		}, nodes...)
		manifests[2].data, manifests[3].data = w.data, w.data
		for _, id := range []string{"far", "reader"} {
			if err := w.fetch(id); err != nil {
				t.Errorf("node %s: %v", id, err)
			}
		}
		w.close()
	})
}
