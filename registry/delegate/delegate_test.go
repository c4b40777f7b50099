package delegate_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/delegate"
	"glimpse/registry/delegate/delegatetest"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/sqltest"
)

// pair is a far node with its delegate.
type pair struct {
	registry.Registry // of the far node
	t                 *testing.T
	db                *sqltest.Store
	traffic           string
	// fault replaces the delivery of the next call.
	fault func(deliver func() ([]byte, error)) ([]byte, error)
}

var errLost = errors.New("the connection is lost")

func newPair(t *testing.T) *pair {
	p := &pair{t: t, db: sqltest.New(t, time.Minute)}
	var c delegatetest.Cluster
	c.Start(t, "near", p.db, 0).Wrap(p.db)
	p.Registry = c.Start(t, "far", p.db, delegatetest.Far, func(c *delegate.Config) {
		ask := c.Ask
		c.Ask = func(ctx context.Context, n registry.NodeRow, question []byte) ([]byte, error) {
			deliver := func() ([]byte, error) { return ask(ctx, n, question) }
			if !bytes.Contains(question, []byte(`"Operation"`)) {
				return deliver()
			}
			if fault := p.fault; fault != nil {
				p.fault = nil
				return fault(deliver)
			}
			answer, err := deliver()
			p.traffic += string(question) + string(answer)
			return answer, err
		}
	}).Wrap(p.db)
	return p
}

func (p *pair) create(locations ...image.Location) string {
	m, err := p.Create(p.t.Context(), image.Image{
		ID: testkit.ID(p.t), Status: image.Queued, Visibility: image.Shared, DiskFormat: new("raw"), ContainerFormat: new("bare"), Locations: locations,
	})
	testkit.Must(p.t, err)
	return m.ID
}

func addDisk(m *image.Image) error {
	m.MinDisk++
	return nil
}

// place returns an operation whose result is the node that has run it.
func place(s *delegate.Service, id string) func(context.Context, string) (string, error) {
	return s.Define(delegate.Operation[string, string]{Name: "place", Run: func(context.Context, string) (string, error) { return id, nil }})
}

type formerPrimary struct{ delegate.Database }

func (formerPrimary) ReadOnly() (bool, time.Time) { return true, time.Time{} }

func TestOnlyFarMembersOfOneDatabaseDelegate(t *testing.T) {
	const far, none = delegatetest.Far, "no node of the same version"
	db := sqltest.New(t, time.Minute)
	same := func(*delegate.Config) {}
	restarted := func(c *delegate.Config) { c.Epoch = func() uint32 { return 2 } }
	otherIsClient := func(c *delegate.Config) { c.IsMember = func(id string) bool { return id == c.Self } }
	for name, c := range map[string]struct {
		otherTrip, callerTrip    time.Duration
		other, caller            func(*delegate.Config)
		argument, want, obstacle string
	}{
		"far caller":         {0, far, same, same, "", "other", "<nil>"},
		"near caller":        {0, time.Millisecond, same, same, "", "caller", "<nil>"},
		"no WAN":             {0, far, same, func(c *delegate.Config) { c.MayBeFar = false }, "", "caller", "<nil>"},
		"large argument":     {0, far, same, same, strings.Repeat("a", 128<<10), "caller", "<nil>"},
		"invalid text":       {0, far, same, same, "\xff", "caller", "<nil>"},
		"another site":       {far / 10, far, func(c *delegate.Config) { c.MayBeFar = false }, same, "", "caller", none},
		"other version":      {0, far, func(c *delegate.Config) { c.Version = "next" }, same, "", "caller", none},
		"other settings":     {0, far, func(c *delegate.Config) { c.Settings = "events" }, same, "", "caller", "other values"},
		"caller on a copy":   {0, far, same, restarted, "", "caller", none},
		"delegate on a copy": {0, far, restarted, same, "", "caller", none},
		"read-only server":   {0, far, func(c *delegate.Config) { c.Database = formerPrimary{c.Database} }, same, "", "caller", none},
		"client calls":       {0, far, otherIsClient, same, "", "caller", none},
		"client is near":     {0, far, same, otherIsClient, "", "caller", none},
	} {
		var cluster delegatetest.Cluster
		place(cluster.Start(t, "other", db, c.otherTrip, c.other), "other")
		s := cluster.Start(t, "caller", db, c.callerTrip, c.caller)
		got, err := place(s, "caller")(t.Context(), c.argument)
		if obstacle := fmt.Sprint(s.Obstacle()); got != c.want || err != nil || !strings.Contains(obstacle, c.obstacle) {
			t.Errorf("%s: runs on %q, %v; obstacle: %s", name, got, err, obstacle)
		}
	}
}

func TestNextDelegateReplacesFailedOne(t *testing.T) {
	db := sqltest.New(t, time.Minute)
	var cluster delegatetest.Cluster
	var dead atomic.Value
	for _, id := range []string{"a", "b"} {
		place(cluster.Start(t, id, db, 0), id)
	}
	call := place(cluster.Start(t, "-", db, delegatetest.Far, func(c *delegate.Config) {
		ask := c.Ask
		c.Ask = func(ctx context.Context, n registry.NodeRow, question []byte) ([]byte, error) {
			if dead.Load() == n.ID {
				return nil, errLost
			}
			return ask(ctx, n, question)
		}
	}), "-")
	order := ""
	for range 3 {
		id, err := call(t.Context(), "")
		testkit.Must(t, err)
		dead.CompareAndSwap(nil, id)
		order += id
	}
	if order != "a-b" && order != "b-a" {
		t.Errorf("the operations have run on %s", order)
	}
}

type movingDatabase struct {
	delegate.Database
	trip atomic.Int64
}

func (d *movingDatabase) RoundTrip() time.Duration { return time.Duration(d.trip.Load()) }

func TestDelegateResignsAfterDatabaseHasMoved(t *testing.T) {
	db, moving := sqltest.New(t, time.Minute), &movingDatabase{}
	var cluster delegatetest.Cluster
	place(cluster.Start(t, "other", db, 0, func(c *delegate.Config) { moving.Database, c.Database = c.Database, moving }), "other")
	call := place(cluster.Start(t, "caller", db, delegatetest.Far), "caller")
	for _, want := range []string{"other", "caller"} {
		if got, err := call(t.Context(), ""); got != want || err != nil {
			t.Errorf("runs on %s instead of %s, %v", got, want, err)
		}
		moving.trip.Store(int64(delegatetest.Far))
	}
}

func TestCallWritesOnce(t *testing.T) {
	p, ctx := newPair(t), t.Context()
	id := p.create()
	var late func() ([]byte, error)
	for name, fault := range map[string]func(func() ([]byte, error)) ([]byte, error){
		"late question": func(func() ([]byte, error)) ([]byte, error) { return nil, errLost },
		"lost answer":   func(deliver func() ([]byte, error)) ([]byte, error) { deliver(); return nil, errLost },
		"cut answer":    func(deliver func() ([]byte, error)) ([]byte, error) { a, _ := deliver(); return a[:len(a)/2], nil },
		"repetition":    func(deliver func() ([]byte, error)) ([]byte, error) { deliver(); return deliver() },
	} {
		p.fault = func(deliver func() ([]byte, error)) ([]byte, error) {
			late = deliver
			return fault(deliver)
		}
		m, err := p.AddMember(ctx, id, name, -1)
		if err != nil || m.MemberID != name {
			t.Errorf("%s: %v", name, err)
		}
		testkit.Must(t, p.RemoveMember(ctx, id, name))
		_, err = p.db.PurgeLeftovers(ctx, 0)
		testkit.Must(t, err)
		late()
		if _, err := p.Member(ctx, id, name); image.KindOf(err) != image.NotFound {
			t.Errorf("%s: the removed member is back: %v", name, err)
		}
	}
	p.db.Exec("UPDATE glimpse_calls SET began = 0")
	if r, err := p.db.PurgeLeftovers(ctx, 0); r.Done != 9 || err != nil {
		t.Errorf("%d old calls are purged, %v", r.Done, err)
	}
}

func TestCredentialsStayOnTheirNode(t *testing.T) {
	p, ctx := newPair(t), t.Context()
	for _, url := range []secret.Text{"s3://key:hidden@host/b/o", "swift+https://host/o?sig=hidden", "HTTPS://host/hidden", "hidden"} {
		id := p.create(image.Location{URL: url})
		changed, err := p.Update(ctx, id, addDisk)
		testkit.Must(t, err)
		up, err := p.BeginUpload(ctx, id, "site", "far")
		testkit.Must(t, err)
		active, err := p.CompleteUpload(ctx, up.Token, registry.Activation{URL: "rbd://pool/image"})
		testkit.Must(t, err)
		if changed.Locations[0].URL != url || active.Locations[0].URL != url || active.Locations[1].URL != "rbd://pool/image" {
			t.Errorf("%s: the records have other URLs", url.Reveal())
		}
	}
	if strings.Contains(p.traffic, "hidden") || strings.Count(p.traffic, `"Operation"`) != 4*3 {
		t.Errorf("the nodes have exchanged %s", p.traffic)
	}
}

func TestChangeNeedsTheRecordThatWasChecked(t *testing.T) {
	p, ctx := newPair(t), t.Context()
	refusal := image.Errorf(image.Forbidden, "no")
	check := func(m *image.Image) error {
		if m.Protected || m.Locations[0].URL != "file:///a" {
			return refusal
		}
		return addDisk(m)
	}
	id := p.create(image.Location{URL: "file:///a"})
	for _, step := range []struct {
		byGlance string
		want     error
	}{
		{"UPDATE images SET protected = 1", refusal},
		{"UPDATE images SET protected = 0", nil},
		{"UPDATE image_locations SET value = 'file:///b'", refusal},
	} {
		_, err := p.Get(ctx, id)
		testkit.Must(t, err)
		p.db.Exec(step.byGlance)
		if _, err := p.Update(ctx, id, check); !errors.Is(err, step.want) {
			t.Errorf("after %s: %v", step.byGlance, err)
		}
	}
}

func TestCallerDeletesDeactivatedImageItself(t *testing.T) {
	for status, isDelegated := range map[image.Status]bool{image.Active: true, image.Deactivated: false} {
		p := newPair(t)
		id := p.create(image.Location{URL: "file:///a"})
		p.db.Exec("UPDATE images SET status = '" + string(status) + "'")
		p.traffic = ""
		_, err := p.Update(t.Context(), id, func(m *image.Image) error { return m.SetStatus(image.PendingDelete) })
		testkit.Must(t, err)
		m, err := p.db.RestoreImage(t.Context(), id)
		if err != nil || m.Status != status || (p.traffic != "") != isDelegated {
			t.Errorf("%s: restored as %s, %v; the nodes have exchanged %q", status, m.Status, err, p.traffic)
		}
	}
}

func TestFenceOfCallerCounts(t *testing.T) {
	p := newPair(t)
	lost := registry.WithServiceLease(t.Context(), registry.ServiceLease{Service: "scrubber", Fence: 1})
	if _, err := p.Update(lost, p.create(), addDisk); !errors.Is(err, registry.ErrLeaseLost) {
		t.Errorf("got %v", err)
	}
	lost = registry.WithTaskLease(t.Context(), registry.TaskLease{Task: "task", Lease: "lost"})
	if _, err := p.BeginCopy(lost, p.create(), "site", "far"); image.KindOf(err) != image.Gone {
		t.Errorf("a task without its lease: %v", err)
	}
}

func TestCallerReadsItsOwnPermissionToDelete(t *testing.T) {
	p, ctx := newPair(t), t.Context()
	testkit.Must(t, p.db.Join(ctx, "near"))
	up, err := p.ReleaseObject(ctx, p.create(), "site", "far", "file:///object")
	testkit.Must(t, err)
	p.fault = func(func() ([]byte, error)) ([]byte, error) {
		return fmt.Appendf(nil, `{"Accepted": true, "Result": {"Value": %d}}`, registry.DeleteObject), nil
	}
	if may, err := p.ReapUpload(ctx, up.Token); may != registry.KeepObject || err != nil {
		t.Errorf("the word of the delegate permits %d, %v", may, err)
	}
	if _, err := p.db.ReapUpload(registry.WithCall(ctx, registry.Call{Node: "far"}), up.Token); !errors.Is(err, registry.ErrPaused) {
		t.Errorf("a caller that is no owner of the database: %v", err)
	}
	p.db.Exec("INSERT INTO glimpse_members (node, confirmed, since) VALUES ('far', 1, 1)")
	if may, err := p.ReapUpload(ctx, up.Token); may != registry.DeleteObject || err != nil || strings.Contains(p.traffic, "Failed") {
		t.Errorf("an owner gets %d, %v: %s", may, err, p.traffic)
	}
}

// lockedImage lets the removal of members wait until the test ends.
type lockedImage struct{ registry.Registry }

func (lockedImage) RemoveMember(ctx context.Context, _, _ string) error {
	<-ctx.Done()
	return nil
}

func TestLockedImageLeavesCallsToOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := sqltest.New(t, time.Minute)
		var cluster delegatetest.Cluster
		cluster.Start(t, "near", db, 0).Wrap(lockedImage{db})
		far := cluster.Start(t, "far", db, delegatetest.Far).Wrap(db)
		var waiting sync.WaitGroup
		t.Cleanup(waiting.Wait)
		for range 50 {
			waiting.Go(func() { far.RemoveMember(t.Context(), "locked", "guest") })
		}
		time.Sleep(time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := far.Create(ctx, image.Image{ID: "other", Status: image.Queued, Visibility: image.Shared})
		testkit.Must(t, err)
	})
}
