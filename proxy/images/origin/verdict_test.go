package origin

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry/base/dial"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

func outage(context.Context, int64) error { return backends.ErrUnavailable }

func failsFor(d time.Duration, err error) trouble {
	end := time.Now().Add(d)
	return func(context.Context, int64) error {
		if time.Now().Before(end) {
			return err
		}
		return nil
	}
}

// newJudgedGroup gives the stores the decorators of a node.
func newJudgedGroup(t *testing.T) (g *group) {
	count := 0
	g = newGroup(t, func(st *Store) {
		node := count
		count++
		judge := Judge{Store: st.ID, Health: func() *Health { return g.sources[node].Health }}
		st.Backend = backends.WithBreaker(st.Backend, backends.BreakerConfig{Judge: judge})
		st.Backend = backends.Retry(st.Backend, backends.Retries{Max: 3})
	})
	return g
}

// expectVerdict compares the verdict on the main store during the next seconds.
func (g *group) expectVerdict(want Verdict) {
	g.t.Helper()
	want.Store, want.ownReadsFail = "main", want.Reads == Fails || want.Reads == Silent
	for range 100 {
		if got := g.Health.Verdicts()[0]; !reflect.DeepEqual(got, want) {
			g.t.Fatalf("the verdict is %+v, want %+v", got, want)
		}
		time.Sleep(time.Second / 10)
	}
}

func (g *group) expectNoReadsOfOthers() {
	g.t.Helper()
	for i, v := range g.views[1:] {
		if v.opens.Load() > 0 {
			g.t.Errorf("node %d has read the store", i+1)
		}
	}
}

func TestBrokenObjectsCountAgainstTheirImages(t *testing.T) {
	for _, trouble := range []trouble{refusal, outage, silence, inTheMiddle(outage)} {
		synctest.Test(t, func(t *testing.T) {
			g := newJudgedGroup(t)
			broken := []image.Image{g.other, g.foreign(g.data, nil)}
			ids := slices.Sorted(slices.Values([]string{broken[0].ID, broken[1].ID}))
			for _, v := range g.views {
				v.only = ids
			}
			g.hash(g.other, g.data) // the first request for the second image fails before any read
			g.setAll(trouble)
			for _, m := range slices.Repeat(broken, 10) {
				if _, err := g.read(m); err == nil {
					t.Fatal("the read has succeeded")
				}
			}
			time.Sleep(time.Minute)
			g.expectVerdict(Verdict{Unreadable: ids})
			_, err := g.read(g.image)
			testkit.Must(t, err)
			g.setAll(nil)
			time.Sleep(time.Minute)
			g.expectVerdict(Verdict{})
		})
	}
}

func TestOnlyTheObjectThatFailsHereTakesDetour(t *testing.T) {
	for _, trouble := range []trouble{refusal, silence} {
		synctest.Test(t, func(t *testing.T) {
			g := newJudgedGroup(t)
			g.views[0].only = []string{g.image.ID}
			g.views[0].set(trouble)
			g.expectData(10 * time.Second)
			time.Sleep(time.Minute)
			g.expectData(0)
			g.expectVerdict(Verdict{Unreadable: g.views[0].only})
			g.views[1].opens.Store(0)
			g.image = g.other
			g.expectData(0)
			g.expectNoReadsOfOthers()
		})
	}
}

func TestVerdictHasStepThatFails(t *testing.T) {
	for _, hitsAll := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			g := newJudgedGroup(t)
			g.answer = backends.ErrUnavailable
			want := Verdict{Unusable: 1, Reads: Fails, Fault: dial.NoLogin}
			if !hitsAll {
				g.views[0].only = []string{g.image.ID}
				want = Verdict{Unreadable: g.views[0].only, ImageFaults: map[string]dial.Fault{g.image.ID: dial.NoLogin}}
			}
			g.views[0].set(func(context.Context, int64) error { return dial.NoLogin })
			g.read(g.image)
			time.Sleep(10 * time.Second)
			g.expectVerdict(want)
		})
	}
}

func TestStoreIsJudgedWithoutASecondObject(t *testing.T) {
	for _, hitsAll := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			g := newJudgedGroup(t)
			g.Health.locations, g.answer = nil, backends.ErrUnavailable
			want := Verdict{Unusable: 1, Reads: Fails}
			if !hitsAll {
				g.views[0].only = []string{g.image.ID}
				want = Verdict{Unreadable: g.views[0].only}
			}
			g.views[0].set(refusal)
			g.read(g.image)
			time.Sleep(7 * time.Second)
			g.expectVerdict(want)
		})
	}
}

func TestFaultOfImageEndsWithItsLocation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newJudgedGroup(t)
		g.views[0].only = []string{g.image.ID}
		g.views[0].set(refusal)
		g.expectData(0)
		origintest.AddLocation(t, g.reg, g.image, "second", g.second, g.data)
		_, err := g.reg.Update(t.Context(), g.image.ID, func(m *image.Image) error {
			m.Locations = m.Locations[1:]
			return nil
		})
		testkit.Must(t, err)
		g.expectVerdict(Verdict{})
	})
}

func TestServerThatIsDownGetsOnlyProbes(t *testing.T) {
	for cause, trouble := range map[Cause]trouble{Fails: outage, Silent: silence} {
		synctest.Test(t, func(t *testing.T) {
			g := newJudgedGroup(t)
			g.setAll(trouble)
			g.read(g.image)
			for _, wait := range []time.Duration{5 * time.Second, 10 * time.Minute} {
				time.Sleep(wait)
				g.expectVerdict(Verdict{Unusable: 1, IsDown: true, Reads: cause})
				at := Locator(g.other.ID, g.other.Locations[0])
				err := g.Resolver.stores.ByID("main").Backend.Delete(t.Context(), at)
				if !errors.Is(err, backends.ErrCircuitOpen) {
					t.Errorf("reads %s, and a deletion gets %v", cause, err)
				}
			}
			g.setAll(nil)
			time.Sleep(storeTimeout + 2*probeInterval)
			g.expectVerdict(Verdict{})
			g.expectData(0)
		})
	}
}

func TestFailingReadsStopNoOtherCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newJudgedGroup(t)
		g.setAll(inTheMiddle(outage))
		g.read(g.image)
		time.Sleep(7 * time.Second)
		g.expectVerdict(Verdict{Unusable: 1, Reads: Fails})
		testkit.Must(t,
			g.Resolver.stores.ByID("main").Backend.Delete(t.Context(), Locator(g.other.ID, g.other.Locations[0])))
	})
}

func TestTwoBadSecondsLeaveNoTrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newJudgedGroup(t)
		g.setAll(failsFor(2*time.Second, backends.ErrUnavailable))
		time.AfterFunc(1900*time.Millisecond, func() {
			if v := g.Health.Verdicts()[0]; v.Reads != "" {
				t.Errorf("during the fault, the verdict is %+v", v)
			}
		})
		for range 20 {
			g.read(g.image)
			time.Sleep(time.Second / 10)
		}
		_, err := g.read(g.other)
		testkit.Must(t, err)
		g.expectVerdict(Verdict{})
	})
}

func TestReadWaitsWhileStoreSaysSlowDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newJudgedGroup(t)
		for range 3 { // repeated pauses must not look like a slow node
			g.views[0].set(inTheMiddle(failsFor(25*time.Second, backends.ErrSlowDown)))
			g.expectData(storeTimeout)
			g.expectVerdict(Verdict{})
		}
		g.views[0].set(failsFor(2*storeTimeout, backends.ErrSlowDown))
		if _, err := g.read(g.image); !errors.Is(err, backends.ErrSlowDown) {
			t.Errorf("after the timeout: %v", err)
		}
		time.Sleep(7 * time.Second)
		g.expectVerdict(Verdict{Unusable: 1, Reads: Throttled})
		g.expectNoReadsOfOthers()
	})
}

func TestOtherCopyIsReadAtOnceAfterSlowDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newJudgedGroup(t)
		g.image = origintest.AddLocation(t, g.reg, g.image, "second", g.second, g.data)
		g.setAll(failsFor(25*time.Second, backends.ErrSlowDown))
		g.expectData(0)
		for range 4 {
			g.expectVerdict(Verdict{})
		}
		g.expectNoReadsOfOthers()
	})
}

func TestProjectAnswersForItsOwnServers(t *testing.T) {
	web, s3 := &Store{Traits: backends.Traits{Anonymous: true}}, &Store{Credentials: true}
	private := image.Image{ID: "id", Owner: new("project")}
	public := image.Image{ID: "id", Owner: new("project"), Visibility: image.Public}
	for _, c := range []struct {
		store *Store
		image image.Image
		url   string
		want  bool
	}{
		{web, private, "http://host/a", true},
		{web, private, "http://host/id", true},
		{web, public, "http://host/a", false},
		{web, image.Image{}, "http://host/a", false},
		{s3, private, "s3://user:key@host/bucket/a", true},
		{s3, private, "s3://user:key@host/bucket/id", false},
		{&Store{}, private, "file:///images/a", false},
		{nil, private, "http://host/a", false},
	} {
		if got := c.store.IsUsers(c.image, image.Location{URL: secret.Text(c.url)}); got != c.want {
			t.Errorf("%s of the %q image of %q: %t", c.url, c.image.Visibility, c.image.OwnerID(), got)
		}
	}
}
