package storage

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cluster/placement"
	"glimpse/cmd/glimpse/config"
	"glimpse/registry"
	"glimpse/registry/sqlstore"
)

func TestOnlyMembersOfAClusterOfferStoreWork(t *testing.T) {
	for name, change := range map[string]func(*config.Config){
		"member":     func(*config.Config) {},
		"single":     func(c *config.Config) { *c = config.Default() },
		"hypervisor": func(c *config.Config) { c.Node.Role = "client" },
		"trial":      func(c *config.Config) { c.Trial = true },
	} {
		s := newStores(Process{Config: config.Default(), DB: new(sqlstore.DB)})
		s.Config.Cluster.Label = "test"
		change(&s.Config)
		s.openFarStores()
		if offers := s.StoreWork() != nil; offers != (name == "member") {
			t.Errorf("%s: %t", name, offers)
		}
	}
}

// knownNodes is a gossip whose members never change.
type knownNodes []placement.Node

func (k knownNodes) Placement() *placement.Map                { return placement.New(k, nil) }
func (knownNodes) Watch(func(old, now *placement.Map)) func() { return func() {} }

func TestOnlyRunningMembersMayAskForStoreWork(t *testing.T) {
	db := openSitesDatabase(t)
	s := announceSite(t, db, "az1", nil)
	s.Members = knownNodes{{ID: "member", Role: placement.Member, Weight: 1}, {ID: "hypervisor", Role: placement.Client}}
	for id, role := range map[string]string{"new-edge": EdgeRole, "new-hypervisor": placement.Client.String()} {
		testkit.Must(t,
			db.Nodes.SaveHeartbeat(t.Context(), registry.NodeRow{ID: id, Role: role, Epoch: 1, TTL: time.Hour}))
	}
	for id, want := range map[string]bool{"member": true, "new-edge": true, "hypervisor": false, "new-hypervisor": false, "unknown": false} {
		if got := s.far.isMember(t.Context(), id); got != want {
			t.Errorf("%s: %t", id, got)
		}
	}
}

func TestStoreWorkTravelsOnlyBetweenRunningNodes(t *testing.T) {
	db := openSitesDatabase(t)
	s := announceSite(t, db, "az1", nil)
	announceSite(t, db, "az2", nil)
	expect := func(worker, want string) {
		t.Helper()
		if _, err := s.far.DialWorker(t.Context(), worker); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: want %q, got %v", worker, want, err)
		}
	}
	s.DialWorker = func(_ context.Context, n placement.Node) (net.Conn, error) { return nil, errors.New("dialed " + n.ID) }
	expect("az2", "dialed az2")
	expect("az3", "az3 does not run")

	s.DialWorker = nil // as in a command
	testkit.Must(t, db.Nodes.RemoveNode(t.Context(), "az1", 1))
	expect("az2", "only while the node of its configuration runs")
}

// askedUploads notes the stores in which a reaper looks for work.
type askedUploads struct {
	registry.Uploads
	stores []string
	err    error
}

func (*askedUploads) CheckMember(context.Context) error { return nil }

func (u *askedUploads) UploadsToClean(_ context.Context, _ int, access registry.StoreAccess) ([]registry.Upload, error) {
	u.stores = access.Stores
	return nil, u.err
}

func TestReaperStandsInForZoneWithoutNodesUntilItFails(t *testing.T) {
	db := openSitesDatabase(t)
	stores := map[string]config.Store{"az2": zonedBucket("az2", 0)}
	s := announceSite(t, db, "az1", stores)
	announceSite(t, db, "az2", stores)
	uploads, failure := &askedUploads{}, errors.New("no answer")
	pass := s.ReaperPass(&registry.Reaper{Uploads: uploads, Access: registry.StoreAccess{Stores: []string{"own"}}, Log: s.Log})
	expect := func(result error, want ...string) {
		t.Helper()
		uploads.err = result
		if _, err := pass(t.Context()); !errors.Is(err, result) || !slices.Equal(uploads.stores, want) {
			t.Fatalf("the reaper has cleaned %q, want %q: %v", uploads.stores, want, err)
		}
	}
	expect(failure, "own") // this failure starts no pause
	testkit.Must(t, db.Nodes.RemoveNode(t.Context(), "az2", 1))
	expect(nil, "own", "az2")
	expect(failure, "own", "az2")
	expect(nil, "own")
}
