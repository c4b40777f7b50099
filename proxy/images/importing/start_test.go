package importing

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/proxy/images/operations"
	"glimpse/registry"
	"glimpse/registry/image"
)

func (r *sceneRegistry) StartTask(
	_ context.Context, t registry.TaskRun, _ bool, fn func(*image.Image, registry.StagedUpload) error,
) (registry.TaskRun, image.Image, error) {
	if r.beforeStart != nil {
		r.beforeStart()
	}
	err := fn(r.x.Image, registry.StagedUpload{})
	if r.x.Image.Properties[lockProperty] == t.ID {
		r.x.Image.Properties[lockProperty] = "new"
	}
	if err == nil {
		r.started = "starts" + t.Node + wordIf(t.Preempted != nil, " preempts")
	}
	return t, *r.x.Image, err
}

func TestRequestKeepsLockAndLimitsOfRunningCopy(t *testing.T) {
	const joins, adds = "starts+jobs", "starts+jobs importing=second,third"
	newScene := newScenes(t)
	limit := func(n int) func(*scene) { return func(s *scene) { s.cfg.Limits.Locations = n } }
	meanwhile := func(change func(*scene)) func(*scene) {
		return func(s *scene) { s.db.beforeStart = func() { change(s) } }
	}
	crowded := func(s *scene) {
		for range maxJoined - 1 {
			s.addTask("b", "")
		}
	}
	outdated := func(s *scene) { lockOf("glance")(s); s.db.taskAge = 2 * staleLock }
	readOnly := func(s *scene) { s.store("third").ReadOnly = true }
	optional := requestIs(CopyImage, false, "second")
	second, third, both := []string{"second"}, []string{"third"}, []string{"second", "third"}
	for name, c := range map[string]struct {
		given
		stores []string
		want   string
	}{
		"equal":                 {given{optional}, second, ""},
		"other condition":       {nil, second, joins},
		"other store":           {given{optional}, third, adds},
		"other token":           {given{optional, func(s *scene) { s.store("main").PerTenant = true }}, second, joins},
		"read-only store":       {given{optional, readOnly}, both, joins + " failed=third"},
		"only read-only stores": {given{readOnly}, third, "refused"},
		"second try":            {given{func(s *scene) { addListed(s.x.Image, failedProperty, "third") }}, third, adds + " failed="},
		"many tasks":            {given{crowded}, second, ""},
		"many tasks, new store": {given{crowded}, third, adds},
		"last location":         {given{limit(3)}, both, adds},
		"no limit":              {given{limit(-1)}, third, adds},
		"running copy counts":   {given{limit(2)}, third, "refused"},
		"unknown record":        {given{readsFail}, third, "refused"},
		"no lock":               {given{lockOf(""), readOnly}, both, "starts lock=new failed=third"},
		"valid lock":            {given{lockOf("glance")}, third, "refused"},
		"outdated lock":         {given{outdated, optional}, second, "starts preempts lock=new"},
		"unknown lock":          {given{outdated, commitFails}, second, "refused"},
		"lock is gone":          {given{meanwhile(lockOf(""))}, third, joins + " lock=new importing=third"},
		"a Glance was faster":   {given{meanwhile(lockOf("glance"))}, third, "refused lock=glance"},
		"status has changed":    {given{meanwhile(imageImporting)}, third, "refused status=importing"},
	} {
		s := newScene(c.given)
		s.expect(t, name, c.want, func() string {
			_, err := s.tryImport(t.Context(), Request{Method: CopyImage, Stores: c.stores, IgnoresTask: true})
			return wordIf(err != nil, "refused") + s.db.started
		})
	}
}

func TestDifferentRequestsShareNoAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := equalRequests{lines: map[string]*requestLine{}}
		all := []Request{{}, {Image: image.Image{ID: "b"}}, {Stores: []string{}}, {Stores: []string{"b"}}, {AllStores: true}, {MustSucceed: true}}
		var running atomic.Int32
		for _, r := range all {
			go e.run(t.Context(), r, func() error { running.Add(1); <-t.Context().Done(); return nil })
		}
		if synctest.Wait(); int(running.Load()) != len(all) {
			t.Errorf("%d of %d requests run", running.Load(), len(all))
		}
	})
}

func TestConversionNeedsLockAndWaitsForSite(t *testing.T) {
	s := newSite(t)
	s.raw, s.zones = "second", map[string]string{"second": "n1"}
	n := s.start("n1")
	n.stop()
	m := n.queue()
	file := n.makeQcow2(m)
	m, err := n.cfg.Uploader.Upload(t.Context(), operations.Upload{Image: s.get(m.ID), Body: strings.NewReader(file), Announced: -1})
	testkit.Must(t, err)
	j := n.newJob(Request{Image: m, Method: CopyImage}, []string{"second"})
	j.CreatedAt = time.Now()
	for _, c := range []struct {
		lock, format string
		want         error
	}{{j.ID, "qcow2", errParked}, {"glance", "qcow2", nil}, {j.ID, "raw", nil}} {
		s.stores["second"].down.Store(c.want != nil)
		s.change(m.ID, func(x *registry.Imports) { x.Image.Properties[lockProperty] = c.lock })
		if err := n.copyAsDisk(t.Context(), j, []string{"second"}); !errors.Is(err, c.want) || *s.get(m.ID).DiskFormat != c.format {
			t.Errorf("%+v: the format is %s, %v", c, *s.get(m.ID).DiskFormat, err)
		}
	}
}

func TestDownloadTakesNoLockThatHasJustAppeared(t *testing.T) {
	s := newScenes(t)(given{lockOf("")})
	s.x.Image.Status, s.db.beforeStart = image.Queued, func() { lockOf("glance")(s) }
	s.expect(t, "download", "refused lock=glance", func() string {
		_, err := s.accept(t.Context(), Request{Method: WebDownload})
		return wordIf(errors.Is(err, errLockChanged), "refused")
	})
}
