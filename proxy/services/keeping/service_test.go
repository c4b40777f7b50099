package keeping

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/sqltest"
)

// fixture is a database that has a store "main" with all images, and a store "site" that rules fill.
type fixture struct {
	t  *testing.T
	db *sqlstore.DB
	// exec changes the database as a Glance or an earlier version would.
	exec func(statements ...string)
}

func newFixture(t *testing.T) fixture {
	db := sqltest.New(t, 0)
	return fixture{t, db.DB, db.Exec}
}

var golden = map[string]StoreRules{"site": {Rules: []image.Rule{{Tag: "golden"}}, Zone: "west"}}

// node starts a node that applies the rules at each change of an image.
func (f fixture) node(id, zone string, rules map[string]StoreRules) *Service {
	f.t.Helper()
	stores, err := origin.NewStores([]origin.Store{{ID: "main"}, {ID: "site"}}, "main", false)
	testkit.Must(f.t, err)
	s := New(Config{Registry: f.db.Keeping, Stores: stores, Rules: rules, NodeID: id, Zone: zone, Log: slog.New(slog.DiscardHandler)})
	testkit.Must(f.t, s.Refresh(f.t.Context()))
	f.db.Keeping.SetKeepRules(s)
	return s
}

func locationIn(store, id string) image.Location {
	l := image.LocationIn(store, secret.Text("mem://"+store+"/"+id))
	l.Status = "active"
	return l
}

// create stores an active image of 100 bytes, as a Glance would: without a job.
func (f fixture) create(id, tag string, stores ...string) image.Image {
	f.t.Helper()
	m := image.Image{ID: id, Status: image.Active, Visibility: image.Shared, Size: new(int64(100)), Owner: new("p1"), Tags: []string{tag}}
	for _, store := range append([]string{"main"}, stores...) {
		m.Locations = append(m.Locations, locationIn(store, id))
	}
	m, err := f.db.Images.Create(f.t.Context(), m)
	testkit.Must(f.t, err)
	return m
}

func (f fixture) change(id string, fn func(*image.Image)) {
	f.t.Helper()
	_, err := f.db.Images.Update(f.t.Context(), id, func(m *image.Image) error { fn(m); return nil })
	testkit.Must(f.t, err)
}

func (f fixture) run(s *Service) registry.Report {
	f.t.Helper()
	r, err := s.RunOnce(f.t.Context())
	testkit.Must(f.t, err)
	return r
}

// expectJobs compares the images that have a job of a rule for the store "site".
func (f fixture) expectJobs(when string, want ...string) {
	f.t.Helper()
	jobs, err := f.db.ImportTasks.DueCopies(f.t.Context(), registry.CopyQuery{RuleStores: []string{"site"}})
	testkit.Must(f.t, err)
	var got []string
	for _, j := range jobs {
		got = append(got, j.ImageID)
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		f.t.Errorf("%s: jobs for %q, want %q", when, got, want)
	}
}

const (
	ageImages   = "UPDATE images SET updated_at = '2020-01-01 00:00:00'"
	glanceDrops = "UPDATE image_locations SET deleted = 1, status = 'deleted', deleted_at = '2021-01-01 00:00:10'" +
		" WHERE value LIKE 'mem://site/%'"
	glancePurge = "DELETE FROM image_locations WHERE deleted = 1"
)

func TestChangeOfRecordAddsAndRemovesJob(t *testing.T) {
	f := newFixture(t)
	f.node("n1", "west", map[string]StoreRules{"site": {Rules: []image.Rule{{Tag: "golden", Visibility: "public"}}}})
	f.create("a", "golden")
	for _, step := range []struct {
		name   string
		change func(*image.Image)
		want   []string
	}{
		{"one condition is missing", func(m *image.Image) { m.MinDisk++ }, nil},
		{"all conditions", func(m *image.Image) { m.Visibility = image.Public }, []string{"a"}},
		{"deactivated", func(m *image.Image) { m.Status = image.Deactivated }, nil},
		{"active again", func(m *image.Image) { m.Status = image.Active }, []string{"a"}},
		{"another tag", func(m *image.Image) { m.Tags = []string{"old"} }, nil},
		{"the tag again", func(m *image.Image) { m.Tags = []string{"old", "golden"} }, []string{"a"}},
	} {
		f.change("a", step.change)
		f.expectJobs(step.name, step.want...)
	}
	// The change of one tag usually loads no other tags.
	_, err := f.db.Images.UpdateTag(t.Context(), "a", "old", -1, func(m *image.Image) error {
		m.Tags = slices.DeleteFunc(m.Tags, func(tag string) bool { return tag == "old" })
		if len(m.Tags) != 1 {
			t.Errorf("the rules see the tags %q", m.Tags)
		}
		return nil
	})
	testkit.Must(t, err)
	f.change("a", func(m *image.Image) { m.Locations = append(m.Locations, locationIn("site", "a")) })
	f.expectJobs("the store has the image")
}

func TestKeeperFindsChangesOfOtherPrograms(t *testing.T) { testKeeperFindsChanges(newFixture(t)) }

func testKeeperFindsChanges(f fixture) {
	f.create("before", "golden")
	f.create("present", "golden", "site")
	f.create("tagged", "plain")
	f.create("hidden", "plain")
	f.exec(ageImages)
	s := f.node("n1", "west", golden)
	f.run(s)
	f.expectJobs("a new rule", "before")
	if r := f.run(s); r != (registry.Report{Kept: 1}) {
		f.t.Errorf("a run without a change: %+v", r)
	}

	f.create("late-clock", "golden")
	f.exec(ageImages, "UPDATE image_tags SET value = 'golden' WHERE image_id IN ('tagged', 'hidden')",
		"UPDATE images SET updated_at = '2099-01-01 00:00:00' WHERE id = 'tagged'")
	if r := f.run(s); r.Seen != 2 {
		f.t.Errorf("a run after two changes: %+v", r)
	}
	f.expectJobs("changes", "before", "late-clock", "tagged")

	f.run(f.node("n1", "west", map[string]StoreRules{"site": {Rules: []image.Rule{{Tag: "other"}}}}))
	f.expectJobs("another rule")
}

func TestSearchesRepeatLongerTimesLessOften(t *testing.T) {
	begin := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	var st state
	for _, step := range []struct {
		at, since time.Duration // since: 0 for all images
		rules     string
	}{
		{time.Hour, 0, "a"},
		{time.Hour + interval, time.Hour - overlap, "a"},
		{time.Hour + reviewPeriod, time.Hour - reviewPeriod, "a"},
		{time.Hour + reviewPeriod + interval, time.Hour + reviewPeriod - overlap, "a"},
		{2 * time.Hour, 0, "b"},
		{2*time.Hour + fullPeriod, 0, "b"},
	} {
		got := st.advance(registry.ImageChanges{Since: begin.Add(step.at)}, step.rules).Since
		if got.IsZero() != (step.since == 0) || step.since != 0 && got.Sub(begin) != step.since {
			t.Errorf("at %v: since %v, want %v", step.at, got, step.since)
		}
	}
}

func TestRemovedCopyDoesNotComeBack(t *testing.T) {
	drop := func(m *image.Image) { m.Locations = m.Locations[:1] }
	for name, remove := range map[string]func(f fixture){
		"a node with the rule":      func(f fixture) { f.node("n1", "west", golden); f.change("a", drop) },
		"a node before the rule":    func(f fixture) { f.node("n1", "west", nil); f.change("a", drop); f.exec(glancePurge) },
		"a Glance before the rule":  func(f fixture) { f.exec(glanceDrops) },
		"a Glance, purged at once":  func(f fixture) { f.run(f.node("n1", "west", golden)); f.exec(glanceDrops, glancePurge) },
		"a Glance, purged later on": func(f fixture) { f.exec(glanceDrops); f.run(f.node("n1", "west", golden)); f.exec(glancePurge) },
	} {
		f := newFixture(t)
		f.create("a", "golden", "site")
		remove(f)
		f.expectJobs(name)
		s := f.node("n1", "west", golden)
		f.change("a", func(m *image.Image) { m.MinDisk++ })
		f.run(s)
		f.expectJobs(name + ", after a change")
		m, err := f.db.Images.Get(t.Context(), "a")
		testkit.Must(t, err)
		if wanted, err := s.Wants(t.Context(), m, "site"); wanted || err != nil {
			t.Errorf("%s: the copy is wanted: %v", name, err)
		}
	}
}

func TestCopyThatAnImportHasRemovedIsMade(t *testing.T) { testRemovalsOfImports(newFixture(t)) }

func testRemovalsOfImports(f fixture) {
	for _, c := range []struct{ id, method, store, status, ended string }{
		{"staged", "glance-direct", "main", "success", "10"},
		{"reverted", "copy-image", "site", "failure", "10"},
		{"user-after-copy", "copy-image", "site", "success", "10"},
		{"user-during-copy", "copy-image", "other", "failure", "20"},
		{"user-after-failure", "copy-image", "site", "failure", "05"},
	} {
		f.create(c.id, "golden", "site")
		f.exec(fmt.Sprintf("INSERT INTO tasks (id, image_id, type, status, owner, created_at, updated_at, deleted) VALUES ('%s', '%[1]s',"+
			" 'api_image_import', '%s', 'p1', '2021-01-01 00:00:00', '2021-01-01 00:00:%s', 0)", c.id, c.status, c.ended),
			fmt.Sprintf(`INSERT INTO task_info (task_id, input) VALUES ('%s', '{"import_req": {"method": {"name": "%s"}}, "backend": ["%s"]}')`,
				c.id, c.method, c.store))
	}
	f.exec(glanceDrops)
	f.run(f.node("n1", "west", golden))
	f.expectJobs("after the removals", "reverted", "staged")
}

func TestNewImageWithTheIDOfAPurgedOneGetsItsCopy(t *testing.T) {
	f := newFixture(t)
	s := f.node("n1", "west", golden)
	f.create("a", "golden", "site")
	f.run(s)
	f.exec(glanceDrops, glancePurge, "UPDATE images SET created_at = '2099-01-01 00:00:00'")
	f.change("a", func(m *image.Image) { m.MinDisk++ })
	f.expectJobs("the same id", "a")
}

func TestRuleAppliesWhileOneNodeHasIt(t *testing.T) {
	f := newFixture(t)
	m := f.create("a", "golden")
	centre, neighbour := f.node("centre", "east", nil), f.node("neighbour", "west", nil)
	expect := func(when string, s *Service, want bool) {
		t.Helper()
		testkit.Must(t, s.Refresh(t.Context()))
		if got := len(s.WantedStores(m)) > 0; got != want {
			t.Errorf("%s: the rule applies: %v", when, got)
		}
	}
	age := func(d time.Duration) {
		f.exec(fmt.Sprint("UPDATE glimpse_keep_rules SET recorded = recorded - ", (d + time.Second).Microseconds()))
	}
	site := f.node("site", "west", golden)
	expect("another zone", centre, true)
	expect("the same zone", neighbour, true)
	age(goneAge)
	expect("the site is away", centre, true)
	expect("the zone runs without the node", neighbour, false)
	expect("the node returns", site, true)
	expect("after the return", centre, true)
	age(forgetAge)
	expect("the site is gone", centre, false)
	expect("the site returns", site, true)
	f.node("site", "west", nil)
	expect("the node has started without the rule", centre, false)
}

func TestRuleThatReturnsGetsItsJobsAgain(t *testing.T) {
	f := newFixture(t)
	f.create("a", "golden")
	f.exec(ageImages)
	f.run(f.node("n1", "west", golden))
	f.node("n1", "west", nil)
	f.exec("DELETE FROM glimpse_copy_jobs") // as the node that claims the job does
	f.run(f.node("n1", "west", golden))
	f.expectJobs("the same rule again", "a")
}

func TestNodeAsksForNewRulesBeforeItRefusesAJob(t *testing.T) {
	f := newFixture(t)
	m, worker := f.create("a", "golden"), f.node("worker", "west", nil)
	f.node("centre", "east", golden)
	if wanted, err := worker.Wants(t.Context(), m, "site"); !wanted || err != nil {
		t.Errorf("the copy is not wanted: %v", err)
	}
}

func TestRuleOfLaterVersionMatchesNothingHere(t *testing.T) {
	records := []registry.RuleRecord{
		{Store: "later", Rules: `{"rules": [{"tag": "golden", "max_size": 1}]}`},
		{Store: "site", Rules: `{"rules": [{"tag": "golden"}]}`},
	}
	if got := NewRuleSet(nil, nil, records).StoreIDs(); !slices.Equal(got, []string{"site"}) {
		t.Errorf("stores with rules: %q", got)
	}
}

func TestStatusCountsMissingCopiesByCause(t *testing.T) { testStatus(newFixture(t)) }

func testStatus(f fixture) {
	for _, id := range []string{"quota1", "quota2", "running", "waiting", "deleted"} {
		f.create(id, "golden")
	}
	s := f.node("n1", "west", golden)
	s.config.HasWorkers = noWorkers
	f.run(s)
	f.change("deleted", func(m *image.Image) { m.Status = image.Deleted })
	f.exec("UPDATE glimpse_copy_jobs SET failure = 'The project has 12 bytes left.' WHERE image_id = 'quota1'",
		"UPDATE glimpse_copy_jobs SET failure = 'The project has 345 bytes left.' WHERE image_id = 'quota2'",
		"UPDATE glimpse_copy_jobs SET lease = 'x', due = due * 2 WHERE image_id = 'running'")
	f.run(s)
	got := encode(f.node("n2", "east", nil).Status()) // a node that has not run the keeper
	want := `[{"store":"site","zone":"west","missing":4,"missing_bytes":400,"reasons":[` + strings.Join([]string{
		`{"text":"The project has 12 bytes left.","images":2,"example":"quota1","blocked":true}`,
		`{"text":"waiting for a node of zone west","images":1,"example":"waiting","blocked":true}`,
		`{"text":"being copied","images":1,"example":"running","blocked":false}`,
	}, ",") + "]}]"
	if got != want {
		f.t.Errorf("got  %s\nwant %s", got, want)
	}
}

func noWorkers(context.Context, string) (bool, error) { return false, nil }

func TestPreviewNamesWhatIsSkipped(t *testing.T) {
	f := newFixture(t)
	f.create("a-removed", "golden", "site")
	f.exec(glanceDrops)
	f.create("b-present", "golden", "site")
	f.create("c-locations", "golden", "other")
	f.create("d-fits", "golden")
	f.create("e-quota", "golden")
	f.create("f-plain", "plain")
	rules := f.node("n1", "west", golden).rules.Load()
	all, err := Preview(t.Context(), f.db.Keeping, f.db.Images, rules, []string{"site"},
		Limits{Locations: 2, Storage: 999})
	testkit.Must(t, err)
	want := []string{"skip somebody", "present", "skip api.image_location_quota", "copy", "skip the project"}
	if !slices.EqualFunc(all, want, func(f Forecast, w string) bool { return strings.HasPrefix(string(f.Action)+" "+f.Reason, w) }) {
		t.Errorf("got %+v", all)
	}
	f.expectJobs("after the preview")
}

// A node of 0.4.0 knows no jobs, so they stay if its task is the last one.
func TestJobOfEndedRequestHindersNoRule(t *testing.T) {
	f := newFixture(t)
	f.create("a", "golden")
	_, _, err := f.db.ImportTasks.UpdateImports(t.Context(), "a", func(x *registry.Imports) error {
		x.Jobs = []*registry.CopyJob{{Store: "site", State: registry.CopyFailed}}
		return nil
	})
	testkit.Must(t, err)
	f.run(f.node("n1", "west", golden))
	f.expectJobs("the request has ended", "a")
}
