package importing

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"glimpse/backends"
	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
)

// A cleanup job or a restore removes or shortens the staged object. The cache still has its chunks.
func TestLostStagedDataFailsTheImport(t *testing.T) {
	requests := map[string]Request{
		"default store":     {MustSucceed: true},
		"any store":         {AllStores: true},
		"all stores":        {AllStores: true, MustSucceed: true},
		"another store":     {Stores: []string{"second"}, MustSucceed: true},
		"from another zone": {MustSucceed: true},
	}
	for name, r := range requests {
		for _, left := range []int{-1, 0, len(data) - 1} {
			t.Run(fmt.Sprint(name, "/", left), func(t *testing.T) {
				s := newSite(t)
				s.remote = "far"
				n := s.start("n1")
				m := n.stage(data)
				up, err := s.reg.StagedUpload(t.Context(), m.ID)
				testkit.Must(t, err)
				if left < 0 {
					testkit.Must(t, s.stores["main"].Delete(t.Context(), backends.NewLocator(up.Locator.Reveal())))
				} else {
					s.stores["main"].Damage(path.Base(up.Locator.Reveal()), []byte(data[:left]))
				}
				entry := n
				if name == "from another zone" {
					entry = s.start("far")
				}
				r.Image, r.Method = m, GlanceDirect
				task := s.wait(entry.start(r).ID)
				m = s.get(m.ID)
				if task.Status != registry.TaskFailure || m.Status != image.Queued || !strings.Contains(task.Message, "its store") {
					t.Fatalf("the image is %s, and the task says %s: %s", m.Status, task.Status, task.Message)
				}
				if failed, want := listed(m, failedProperty), parametersOf(task).stores; !slices.Equal(failed, want) {
					t.Errorf("the failed stores are %q, want %q", failed, want)
				}
				r.Image, err = n.stageData(m)
				testkit.Must(t, err)
				if task := s.wait(entry.start(r).ID); task.Status != registry.TaskSuccess || s.get(m.ID).Status != image.Active {
					t.Errorf("after staging again, the task says %s: %s", task.Status, task.Message)
				}
			})
		}
	}
}

// silentStore does not answer Stat while away is set.
type silentStore struct {
	backends.Store
	away *atomic.Bool
}

func (s silentStore) Stat(ctx context.Context, at backends.Locator) (backends.Info, error) {
	if s.away.Load() {
		return backends.Info{}, backends.ErrUnavailable
	}
	return s.Store.Stat(ctx, at)
}

func TestStagedDataOutlastsOutageOfItsStore(t *testing.T) {
	s := newSite(t)
	var away atomic.Bool
	n := s.startWith("n1", s.reg, func(b backends.Store) backends.Store { return silentStore{b, &away} })
	r := Request{Image: n.stage(data), Method: GlanceDirect, MustSucceed: true}
	away.Store(true)
	if _, err := n.Import(t.Context(), r); image.KindOf(err) != image.Unavailable || s.get(r.Image.ID).Status != image.Uploading {
		t.Fatalf("the image is %s: %v", s.get(r.Image.ID).Status, err)
	}
	away.Store(false)
	s.wait(n.start(r).ID)
	checkImported(t, s.get(r.Image.ID), image.Active, "main")
}
