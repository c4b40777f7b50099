package storage

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/backends/open"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

// lateCeph is silent until a time.
type lateCeph struct {
	backends.Store
	fsid string
	from time.Time
}

func (c lateCeph) DirectLocation(ctx context.Context, id string) (backends.Locator, error) {
	return backends.NewLocator("rbd://" + c.fsid + "/images/" + id + "/snap"), pause.For(ctx, time.Until(c.from))
}

func TestNodeAsksEachCephUntilItTellsItsFSID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var running sync.WaitGroup
		t.Cleanup(running.Wait)
		s := newStores(Process{Background: func(run func(context.Context)) { running.Go(func() { run(t.Context()) }) }})
		place, began := open.Place{Container: "images"}, time.Now()
		for i, id := range []string{"up", "down"} {
			s.list = append(s.list, origin.Store{
				ID: id, Type: "rbd", Owns: place.Owns("rbd"), FSID: newFSID("rbd", place),
				Backend: lateCeph{fsid: id, from: began.Add(time.Duration(i) * time.Hour)},
			})
		}
		testkit.Must(t, s.buildIndex())
		s.learnFSIDs(t.Context())
		if got := s.index.Owner("rbd://down/images/x/snap").ID; got != "down" || time.Since(began) > fsidInterval {
			t.Errorf("after %s: %s", time.Since(began), got)
		}
		time.Sleep(time.Hour + time.Minute)
		if got := s.index.NameOf(image.LocationIn("up", "rbd://down/images/x/snap")); got != "down" {
			t.Error(got)
		}
	})
}
