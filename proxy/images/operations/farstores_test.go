package operations

import (
	"context"
	"strings"
	"testing"

	"glimpse/backends"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// absentCluster is the Ceph of a site that does not answer.
type absentCluster struct{ *mem.Store }

func (absentCluster) DirectLocation(ctx context.Context, _ string) (backends.Locator, error) {
	<-ctx.Done()
	return backends.Locator{}, backends.ErrUnavailable
}

func TestSnapshotGoesToTheClusterWithItsFSID(t *testing.T) {
	b := newBench(t, func(c *settings) {
		site := origin.Store{
			ID: "site", Zone: "site", Schemes: []string{"mem"}, UserSchemes: []string{"mem"},
			Backend: directStore{c.Stores[0].Backend.(*mem.Store)},
			Owns:    func(at backends.Locator) bool { return strings.HasPrefix(at.Reveal(), "mem://") }, // the fsid is unknown
		}
		absent := site
		absent.ID, absent.Zone, absent.Backend = "main", "absent", absentCluster{mem.New("absent")}
		c.Stores = []origin.Store{absent, site}
	})
	m := b.queued(nil)
	b.store.Replace(m.ID, []byte("bytes"))
	p, err := b.Locations.Locate("mem://m/"+m.ID, nil)
	testkit.Must(t, err)
	if p, err = b.Locations.DetermineSize(t.Context(), p, m, false); err != nil || p.Metadata[image.StoreKey] != "site" || p.Size != 5 {
		t.Errorf("%v with %d bytes: %v", p.Metadata, p.Size, err)
	}
}

// namedCluster is a Ceph that gives all snapshots one URL.
type namedCluster struct {
	backends.Store
	url string
}

func (c namedCluster) DirectLocation(context.Context, string) (backends.Locator, error) {
	return backends.NewLocator(c.url), nil
}

func TestSnapshotGoesToNoOtherCluster(t *testing.T) {
	b := newBench(t, func(c *settings) {
		for _, id := range []string{"east", "west", "other pool"} {
			owns := func(backends.Locator) bool { return id != "other pool" }
			c.Stores = append(c.Stores, origin.Store{ID: id, Zone: id, Backend: namedCluster{mem.New(id), id}, Owns: owns})
		}
	})
	for url, found := range map[string]bool{"east": true, "west": true, "other pool": false, "unknown": false} {
		st := b.Locations.findCluster(t.Context(), NewLocation{URL: secret.Text(url), Direct: true}, "id")
		if (st != nil) != found || found && st.ID != url {
			t.Errorf("%s: %+v", url, st)
		}
	}
}
