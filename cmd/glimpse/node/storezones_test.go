package node

import (
	"path"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/image"
)

func TestNodeNoticesZoneThatLeaves(t *testing.T) {
	c := newFarCloud(t)
	centre, east := c.start("centre", []string{"centre", "east", "west"}), c.start("east", []string{"east"})
	c.start("west", []string{"west"})
	id := path.Base(east.user().upload("", "data"))
	m, err := centre.db.Images.Get(t.Context(), id)
	testkit.Must(t, err)
	testkit.Must(t, c.openCommand(centre).Copier.Copy(t.Context(), m, "west", nil))
	m, err = centre.db.Images.Get(t.Context(), id)
	testkit.Must(t, err)

	source := centre.origin.Resolver
	expect := func(wantFirst string, wantDuty origin.Duty) {
		t.Helper()
		first := centre.stores.Index().NameOf(source.InReadOrder(m)[0])
		if duty, err := source.DutyFor(t.Context(), m.Locations[0]); err != nil || duty != wantDuty || first != wantFirst {
			t.Errorf("the centre reads %s first, and has the duty %d for the east: %v", first, duty, err)
		}
	}
	expect("east", origin.NoDuty)
	c.stop(east)
	testkit.WaitUntil(t, "the node has left", func() bool { return len(centre.cluster.Others()) == 1 })
	expect("west", origin.StandIn)
}

func TestUploadWaitsForNoNodeOfAnotherZone(t *testing.T) {
	n := newFarCloud(t).start("centre", []string{"centre"})
	absent := registry.NodeRow{ID: "absent", Zone: "east", Peer: "127.0.0.1:1", Epoch: 1, Lease: time.Second, TTL: time.Hour}
	testkit.Must(t, n.db.Nodes.SaveHeartbeat(t.Context(), absent))
	if n.user().upload("", "data"); n.cluster.silentNodes.Load() > 0 {
		t.Error("the upload has waited for the lease of the absent node")
	}
}

func TestStoreIsLeftToMembersOfItsZone(t *testing.T) {
	n := newFarCloud(t).start("centre", []string{"centre", "east"}, "stores.plain.type=file", "stores.plain.shared=true", "stores.plain.path="+t.TempDir())
	for _, row := range []registry.NodeRow{
		{ID: "other-zone", Zone: "west", Stores: []string{"east"}},
		{ID: "hypervisor", Zone: "east", Stores: []string{"east"}, Role: "client"},
		{ID: "other-store", Zone: "east", Stores: []string{"centre"}},
		{ID: "member", Zone: "east", Stores: []string{"east"}},
	} {
		row.Epoch, row.TTL = 1, time.Hour
		testkit.Must(t, n.db.Nodes.SaveHeartbeat(t.Context(), row))
		if has, err := n.hasNodes(t.Context(), n.stores.Index().ByID("east")); err != nil || has != (row.ID == "member") {
			t.Errorf("%s: %t, %v", row.ID, has, err)
		}
	}
	s := &imageService{imageStores: n.stores.Index()}
	for store, want := range map[string]bool{"east": true, "plain": true, "unknown": true, "centre": false} {
		if got := s.mayFetchUpload(image.Image{Locations: []image.Location{image.LocationIn(store, "x")}}, "east"); got != want {
			t.Errorf("the east fetches from %s: %t", store, got)
		}
	}
}
