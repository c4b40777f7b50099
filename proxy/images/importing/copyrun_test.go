package importing

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/bench/testkit"
	"glimpse/proxy/access/quota"
	"glimpse/proxy/images/operations"
	"glimpse/registry"
	"glimpse/registry/image"
)

func TestNodeClaimsOnlyDueAndWantedJob(t *testing.T) {
	newScene := newScenes(t)
	rival := func(limit int, lease time.Duration) func(*scene) {
		return func(s *scene) {
			s.cfg.Limits.Locations = limit
			s.x.Jobs = append(s.x.Jobs, &registry.CopyJob{Store: "third", Lease: "other", Due: s.x.Now.Add(lease)})
		}
	}
	lastAttempt := func(s *scene) { s.job.Attempts = maxAttempts - 1 }
	for name, c := range map[string]struct {
		given
		want string
	}{
		"free":                 {given{jobUnclaimed}, "runs leased=true due=1m0s"},
		"expired lease":        {nil, "runs due=1m0s attempts=1"},
		"valid lease":          {given{jobDueIn(time.Second)}, ""},
		"site has returned":    {given{jobUnclaimed, jobStalledLong}, "runs leased=true due=1m0s stalled=false"},
		"last location taken":  {given{jobUnclaimed, rival(2, time.Second)}, "due=5s"},
		"room for both":        {given{jobUnclaimed, rival(3, time.Second)}, "runs leased=true due=1m0s"},
		"rival is complete":    {given{jobUnclaimed, rival(3, time.Second), copyIn("third")}, "runs leased=true due=1m0s"},
		"rival has died":       {given{jobUnclaimed, rival(2, 0)}, "runs leased=true due=1m0s"},
		"no limit":             {given{jobUnclaimed, rival(-1, time.Second)}, "runs leased=true due=1m0s"},
		"removed":              {given{noJob}, ""},
		"done meanwhile":       {given{jobIs(registry.CopyDone)}, ""},
		"deleted image":        {given{imageDeleted, taskParked}, "job=none a.due=0s"},
		"request has ended":    {given{noTask, taskB("third")}, "job=none b.due=0s"},
		"last attempt":         {given{lastAttempt}, "importing= failed=second job=failed leased=false attempts=0"},
		"rule":                 {given{onlyRule, jobUnclaimed}, "runs leased=true due=1m0s"},
		"last attempt of rule": {given{onlyRule, lastAttempt}, "leased=false due=10m0s attempts=0 stalled=true"},
		"a Glance writes":      {given{noTask, claimedForRule, jobIs(registry.CopyByRule), jobUnclaimed}, "due=1m0s"},
		"claim is not stored":  {given{commitFails}, "error due=1m0s attempts=1"},
	} {
		s := newScene(c.given)
		s.expect(t, name, c.want, func() string {
			run, err := s.claimCopy(t.Context(), s.run.job)
			if run != nil && run.requested.Load() != s.run.requested.Load() {
				t.Errorf("%s: the copy confuses rule and request", name)
			}
			return wordIf(run != nil, "runs") + wordIf(err != nil, "error")
		})
	}
}

func TestCopyStopsWithoutItsJob(t *testing.T) {
	newScene := newScenes(t)
	draining := func(s *scene) {
		closed := make(chan struct{})
		close(closed)
		s.drain = closed
	}
	for name, c := range map[string]struct {
		given
		want string
	}{
		"request":            {given{draining}, "unlimited due=1m0s"},
		"new bytes":          {given{jobStalledLong, func(s *scene) { s.run.copied.Store(1) }}, "unlimited due=1m0s stalled=false"},
		"no new bytes":       {given{jobStalledLong}, "unlimited due=1m0s"},
		"removed":            {given{noJob}, "stops"},
		"other node":         {given{jobOfOtherNode}, "stops"},
		"deleted image":      {given{imageDeleted}, "stops job=none"},
		"database fails":     {given{noJob, commitFails}, ""},
		"rule":               {given{onlyRule}, "due=1m0s"},
		"rule during a stop": {given{onlyRule, draining}, "stops due=1m0s"},
		"request takes over": {given{claimedForRule}, "unlimited due=1m0s"},
		"rule takes over":    {given{jobIs(registry.CopyByRule)}, "stops due=1m0s"},
	} {
		s := newScene(c.given)
		s.expect(t, name, c.want, func() (result string) {
			s.run.unlimit = func() { result += wordIf(s.run.requested.Load(), "unlimited") }
			s.run.renew(t.Context(), func(error) { result += "stops" })
			return result
		})
	}
}

func TestResultOfCopyChangesOnlyItsOwnJob(t *testing.T) {
	const fails, waits, repeats = "fails importing= failed=second job=failed leased=false", "leased=false due=1s stalled=true", "leased=false"
	newScene := newScenes(t)
	full, away := backends.ErrFull, backends.ErrUnavailable
	noFolder := errors.Join(away, backends.ErrNoFolder)
	missing, third := backends.ErrNotFound, copyIn("third")
	moved := func(s *scene) { third(s); s.x.Image.Locations = s.x.Image.Locations[1:] }
	for name, c := range map[string]struct {
		given
		err  error
		want string
	}{
		"done":                  {given{copyIn("second"), taskParked}, nil, "importing= job=done leased=false a.due=0s"},
		"copy removed":          {given{storeUnlisted}, nil, "job=done leased=false"},
		"copy requested again":  {nil, nil, repeats},
		"job removed":           {given{noJob}, full, ""},
		"request has ended":     {given{noTask}, full, "job=none"},
		"other node":            {given{jobOfOtherNode}, full, ""},
		"full store":            {given{storeFar, taskParked}, full, fails + " a.due=0s"},
		"outage without zones":  {nil, away, fails},
		"site is away":          {given{storeFar}, away, waits},
		"source is away":        {given{func(s *scene) { s.store("main").Zone = "site" }}, away, waits},
		"site is away too long": {given{storeFar, jobStalledLong}, away, fails + " due=30s"},
		"progress ends outage":  {given{storeFar, jobStalledLong, func(s *scene) { s.run.copied.Store(1) }}, away, "leased=false due=1s"},
		"no folder":             {given{storeFar}, noFolder, fails},
		"database is away":      {nil, &registry.DatabaseOutage{Err: errDatabase}, waits},
		"upload has expired":    {nil, image.Errorf(image.Gone, "expired"), waits},
		"other status":          {given{imageImporting}, full, repeats},
		"cancelled":             {nil, errOtherWish, repeats},
		"list was changed":      {given{storeUnlisted, taskParked}, errOtherWish, "leased=false due=1m0s a.due=0s"},
		"request takes over":    {given{claimedForRule}, errUnwanted, repeats},
		"rule: done":            {given{onlyRule}, nil, "job=none"},
		"rule: removed":         {given{onlyRule}, errUnwanted, "job=none"},
		"rule: cancelled":       {given{onlyRule}, errOtherWish, repeats},
		"rule: full store":      {given{onlyRule}, full, "fails leased=false due=10m0s stalled=true"},
		"rule: full for hours":  {given{onlyRule, jobStalledLong}, full, "fails leased=false due=1h0m0s"},
		"rule: long outage":     {given{onlyRule, storeFar, jobStalledLong}, noFolder, "leased=false due=10m0s"},
		"rule: no folder":       {given{onlyRule, storeFar}, noFolder, waits},
		"source has moved":      {given{moved}, missing, repeats},
		"rule: source moved":    {given{onlyRule, moved}, missing, repeats},
		"rule: source is lost":  {given{onlyRule, third}, missing, "fails leased=false due=10m0s stalled=true"},
	} {
		s := newScene(c.given)
		s.expect(t, name, c.want, func() string { return wordIf(s.settle(s.x, s.run.lastReport(c.err)), "fails") })
	}
}

func TestOnlyCopyOfEarlierRequestYieldsToConversion(t *testing.T) {
	newScene := newScenes(t)
	for i, g := range []given{{storeConverts, lockOf("b")}, {storeConverts}, {lockOf("b")}, {storeConverts, lockOf("b"), onlyRule}} {
		if s := newScene(g); s.precedesConversion(s.run.report(), *s.x.Image) != (i == 0) {
			t.Errorf("case %d has the wrong answer", i)
		}
	}
}

func TestCopyOfRuleNeedsItsRule(t *testing.T) {
	s := newSite(t)
	n := s.start("n1")
	n.stop()
	id := n.active().ID
	copyWith := func(rules Rules) error {
		n.cfg.Rules = rules
		run := &copyRun{s: n.Service, job: registry.CopyJob{Store: "second", State: registry.CopyByRule}, m: s.get(id)}
		return run.copy(t.Context(), t.Context())
	}
	for _, c := range []struct {
		rules   Rules
		want    error
		objects int
	}{
		{nil, errUnwanted, 0},
		{fixedRules{}, errUnwanted, 0},
		{fixedRules{err: errDatabase}, errDatabase, 0},
		{fixedRules{wants: true, waitErr: errDatabase}, errDatabase, 0},
		{fixedRules{wants: true}, nil, 1},
		{fixedRules{wants: true}, nil, 1}, // the store has the image already
	} {
		if err := copyWith(c.rules); !errors.Is(err, c.want) || s.stores["second"].Len() != c.objects {
			t.Errorf("%+v: %d objects, %v", c, s.stores["second"].Len(), err)
		}
	}
}

// oneMebibyte is the limit of each project.
type oneMebibyte struct{}

func (oneMebibyte) Limits(context.Context, string) (quota.Limits, error) {
	return quota.Limits{quota.SizeTotal: 1, quota.StageTotal: -1, quota.CountTotal: -1, quota.CountUploading: -1}, nil
}

// Keystone's limits let the last request of a project exceed them. A rule must not use that up.
func TestCopyOfRuleExceedsNoLimit(t *testing.T) {
	s := newSite(t)
	s.quotas = quota.New(quota.Config{Registry: s.reg, Keystone: oneMebibyte{}})
	s.configure = func(c *Config) { c.Rules = fixedRules{wants: true} }
	n := s.start("n1")
	m, err := n.cfg.Uploader.Upload(t.Context(), operations.Upload{Image: n.queue(), Body: bytes.NewReader(make([]byte, 1<<20)), Announced: -1})
	testkit.Must(t, err)
	run := &copyRun{s: n.Service, job: registry.CopyJob{Store: "second", State: registry.CopyByRule}, m: m}
	if err := run.copy(t.Context(), t.Context()); image.KindOf(err) != image.TooLarge {
		t.Errorf("got %v", err)
	}
}

func TestNodeLimitsItsCopies(t *testing.T) {
	const request, rule = registry.CopyRequested, registry.CopyByRule
	s := New(Config{MaxParallel: 1, MaxParallelStores: 3})
	for i, step := range []struct {
		state              registry.CopyState
		image, store, want string
	}{
		{request, "a", "1", "runs"},
		{request, "a", "1", ""}, // runs already
		{request, "a", "2", "runs"},
		{request, "a", "3", "runs"},
		{request, "a", "4", ""}, // too many stores
		{request, "b", "1", ""}, // no slot
		{rule, "b", "1", "runs"},
		{rule, "c", "1", "runs"},
		{rule, "f", "1", "runs"},
		{rule, "g", "1", "runs"},
		{rule, "d", "1", ""},
		{rule, "d", "5", "runs"},
		{rule, "d", "5", "ends"},
		{rule, "c", "1", "ends"},
		{rule, "d", "1", "runs"},
		{request, "a", "3", "ends"},
		{request, "a", "2", "ends"},
		{request, "a", "1", ""},
		{request, "e", "1", ""}, // the last copy of the image keeps the slot
		{request, "a", "1", "ends"},
		{request, "e", "1", "runs"},
	} {
		c := registry.CopyJob{State: step.state, ImageID: step.image, Store: step.store, Project: "p"}
		if step.want == "ends" {
			s.dismiss(c)
		} else if got := wordIf(s.admit(c), "runs"); got != step.want {
			t.Fatalf("step %d, %v: got %q", i, step, got)
		}
	}
}

func TestRequestOvertakesStalledAndLargeCopies(t *testing.T) {
	s := newScenes(t)(given{storeFar}) // with one slot
	for i, step := range []struct {
		image, store string
		size         int64
		want         string
	}{
		{"near", "third", 100, "stalls"},
		{"a", "second", 1, ""},
		{"near", "third", 100, "ends"},
		{"large", "second", 100, "runs"},
		{"a", "second", 50, ""},
		{"a", "second", 10, "runs"},
		{"b", "second", 10, ""},
		{"a", "second", 10, "ends"},
		{"b", "second", 50, ""},
		{"b", "second", 10, "stalls"},
		{"c", "second", 10, "stalls"},
		{"d", "second", 10, "stalls"},
		{"e", "second", 10, "stalls"},
		{"f", "second", 10, ""},
	} {
		c := registry.CopyJob{State: registry.CopyRequested, ImageID: step.image, Store: step.store, Project: "p", Size: step.size}
		switch {
		case step.want == "ends":
			s.dismiss(c)
		case s.admit(c) != (step.want != ""):
			t.Fatalf("step %d, %v: wrong answer", i, step)
		case step.want != "":
			run := &copyRun{job: c}
			run.progress.Store(new(time.Now().Add(map[string]time.Duration{"runs": time.Hour, "stalls": -time.Minute}[step.want])))
			s.watch(c, run)
		}
	}
}

func TestNodeTakesOnlyJobsThatItMayWrite(t *testing.T) {
	newScene := newScenes(t)
	ownTasks := func(s *scene) { s.cfg.OwnTasks = true }
	answered := func(first, last time.Duration) func(*scene) {
		return func(s *scene) {
			s.cfg.Poll = time.Hour
			s.standIns.stores["second"] = standIn{first: s.x.Now.Add(-first), last: s.x.Now.Add(-last), probing: true}
		}
	}
	for name, c := range map[string]struct {
		given
		want bool
	}{
		"own zone":          {given{ownTasks}, true},
		"read-only":         {given{func(s *scene) { s.store("second").ReadOnly = true }, storeFar, answered(time.Hour, 0)}, false},
		"accounts of users": {given{storePerTenant}, false},
		"driver for users":  {given{func(s *scene) { s.store("second").Backend = tenantStore{} }}, false},
		"stand-in":          {given{storeFar, answered(time.Hour, 0)}, true},
		"only own tasks":    {given{storeFar, answered(time.Hour, 0), ownTasks}, false},
		"unknown workers":   {given{storeFar, answered(time.Hour, 0), readsFail}, false},
		"first answer":      {given{storeFar, answered(0, 0)}, false},
		"old answers":       {given{storeFar, answered(4*time.Hour, 3*time.Hour)}, false},
	} {
		s := newScene(c.given)
		takes, err := s.takesJobs(t.Context(), t.Context(), "second")
		if got := takes && slices.Contains(s.jobStores(), "second"); got != c.want || !errors.Is(err, s.db.readErr) {
			t.Errorf("%s: %v, %v", name, got, err)
		}
	}
}

func (r *sceneRegistry) DueCopies(context.Context, registry.CopyQuery) ([]registry.CopyJob, error) {
	return []registry.CopyJob{*r.x.Jobs[0]}, nil
}

func TestJobThatDoesNotStartKeepsNoSlot(t *testing.T) {
	newScene := newScenes(t)
	for name, g := range map[string]given{"other node": {jobDueIn(time.Minute)}, "claim fails": {commitFails}, "unknown workers": {storeFar, readsFail}} {
		s := newScene(g)
		_, err := s.claimCopies(t.Context(), t.Context(), "", nil)
		if (err == nil) != (name == "other node") || !s.admit(*s.job) {
			t.Errorf("%s: %d running jobs, %v", name, len(s.copies.jobs), err)
		}
	}
}

// unclaimableJobs has two due jobs, whose transactions end with err.
type unclaimableJobs struct {
	*sceneRegistry
	err   error
	tried []string
}

func (*unclaimableJobs) HasDueImports(context.Context, []string, []string) (bool, error) {
	return true, nil
}

func (*unclaimableJobs) DueCopies(context.Context, registry.CopyQuery) (all []registry.CopyJob, _ error) {
	for _, id := range []string{"a", "b"} {
		all = append(all, registry.CopyJob{ImageID: id, Store: "second", State: registry.CopyRequested})
	}
	return all, nil
}

func (r *unclaimableJobs) UpdateImports(
	_ context.Context, id string, _ func(*registry.Imports) error,
) (image.Image, bool, error) {
	r.tried = append(r.tried, id)
	return image.Image{}, false, r.err
}

func (r *unclaimableJobs) ClaimTask(
	context.Context, []string, func(registry.TaskRun) bool,
) (registry.TaskRun, bool, error) {
	r.tried = append(r.tried, "tasks")
	return registry.TaskRun{}, false, nil
}

func TestFailedClaimBlocksNoOtherCopy(t *testing.T) {
	newScene := newScenes(t)
	for fault, want := range map[error]int{errDatabase: 3, image.Errorf(image.Unavailable, "No answer."): 1} {
		s := newScene(nil)
		db := &unclaimableJobs{sceneRegistry: s.db, err: fault}
		s.cfg.Registry = db
		if _, err := s.claim(t.Context(), t.Context(), ""); !errors.Is(err, fault) || len(db.tried) != want {
			t.Errorf("%v: the node has tried %v: %v", fault, db.tried, err)
		}
	}
}
