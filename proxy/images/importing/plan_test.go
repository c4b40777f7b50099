package importing

import (
	"errors"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/registry"
	"glimpse/registry/image"
)

func TestTaskPlansOnlyWithLeaseAndLock(t *testing.T) {
	newScene := newScenes(t)
	unlocked := func(s *scene) { delete(s.x.Image.Properties, lockProperty) }
	for name, c := range map[string]struct {
		given
		want error
	}{
		"deleted image":       {given{imageDeleted}, errDeleted},
		"task has ended":      {given{noTask}, errLeaseLost},
		"other node":          {given{func(s *scene) { s.x.Tasks[0].Lease = "other" }}, errLeaseLost},
		"lock of a Glance":    {given{lockOf("glance")}, errTakenOver},
		"import without lock": {given{requestIs(WebDownload, true, "second"), unlocked}, errTakenOver},
		"unknown workers":     {given{storeFar, readsFail}, errDatabase},
	} {
		s := newScene(c.given)
		s.expect(t, name, "refused", func() string {
			_, err := s.plan(t.Context(), s.task, s.task.parameters())
			return wordIf(errors.Is(err, c.want), "refused")
		})
	}
	s := newScene(given{func(s *scene) { s.x.Tasks[0].Lease = "other" }})
	s.expect(t, "a wait after the end of the lease", "parked", func() string {
		return wordIf(errors.Is(s.waitForSite(t.Context(), s.task), errParked), "parked")
	})
}

func TestPlanFollowsRecordAndJobs(t *testing.T) {
	const waits, fails = "a.due=5m0s", "fails importing= failed=second job=failed leased=false"
	newScene := newScenes(t)
	optional := requestIs(WebDownload, false, "main", "second")
	failed := func(s *scene) { s.job.State, s.job.Failure = registry.CopyFailed, "full" }
	runningHolder := func(s *scene) { s.addTask("b", "other", "third"); lockOf("b")(s) }
	valid, done := jobDueIn(time.Minute), jobIs(registry.CopyDone)
	for name, c := range map[string]struct {
		given
		want string
	}{
		"running copy":            {given{valid, storeFar, jobStalledLong}, waits},
		"present":                 {given{copyIn("second"), jobIs(registry.CopyPlanned)}, "importing= job=done"},
		"removed copy":            {given{done, storeUnlisted}, ""},
		"removed and requested":   {given{done}, "job=requested leased=false " + waits},
		"failed":                  {given{failed, storeUnlisted}, "fails"},
		"failed and requested":    {given{failed}, "job=requested leased=false " + waits},
		"only store has failed":   {given{failed, storeUnlisted, requestIs(CopyImage, false, "second")}, "fails"},
		"needed store has failed": {given{failed, storeUnlisted, requestIs(CopyImage, true, "main", "second")}, "fails"},
		"other store has failed":  {given{failed, storeUnlisted, optional}, ""},
		"lease of a rule stays":   {given{valid, jobIs(registry.CopyByRule), func(s *scene) { s.job.Task = "" }}, "job=requested for=* " + waits},
		"pause of a rule ends":    {given{valid, jobIs(registry.CopyByRule), jobUnclaimed}, "job=requested due=0s " + waits},
		"unlisted, lease stays":   {given{valid, storeUnlisted}, "importing=second " + waits},
		"unlisted, pause ends":    {given{valid, storeUnlisted, jobUnclaimed}, "importing=second due=0s " + waits},
		"pause of outage stays":   {given{valid, jobUnclaimed}, waits},
		"outage of the store":     {given{jobStalledLong, func(s *scene) { s.job.Failure = "away" }}, fails},
		"old job of a rule":       {given{jobIs(registry.CopyByRule), storeFar, jobStalledLong}, "job=requested " + waits},
		"unlisted in an outage":   {given{valid, storeUnlisted, jobStalledLong}, "importing=second " + waits},
		"site has left":           {given{storeFar}, "stalled=true " + waits},
		"site has returned":       {given{jobStalledLong}, "stalled=false " + waits},
		"site is away too long":   {given{storeFar, jobStalledLong}, fails},
		"no node claims":          {given{jobDueIn(-2 * unclaimedLimit)}, fails},
		"account of the user":     {given{storePerTenant}, "writes job=planned"},
		"active without a site":   {given{valid, imageImporting, storeFar, optional}, "status=active " + waits},
		"needed site":             {given{valid, imageImporting, storeFar, requestIs(WebDownload, true, "main", "second")}, waits},
		"only staged data":        {given{valid, imageImporting, storeFar, requestIs(GlanceDirect, false, "second")}, waits},
		"store without a zone":    {given{valid, imageImporting, optional}, waits},
		"deactivated":             {given{valid, storeFar, optional, func(s *scene) { s.x.Image.Status = image.Deactivated }}, waits},
		"hidden from 0.4.0":       {given{func(s *scene) { s.addTask("b", "").Node = "" }}, waits + " b.node=+jobs"},
		"task of one node":        {given{func(s *scene) { s.addTask("b", "").Node = "n2" }}, waits},
		"holder runs":             {given{runningHolder}, waits},
		"holder converts":         {given{noJob, storeConverts, runningHolder}, "a.due=5s"},
		"holder is parked":        {given{noJob, storeConverts, taskB("third"), lockOf("b")}, "converts lock=a"},
		"file is being copied":    {given{storeConverts}, waits},
		"conversion was tried":    {given{storeConverts, done, func(s *scene) { s.task.triedDisk = true }}, "job=requested leased=false " + waits},
		"import has converted":    {given{storeConverts, done, optional}, "job=requested leased=false " + waits},
	} {
		s := newScene(c.given)
		s.expect(t, name, c.want, func() string {
			next, err := s.plan(t.Context(), s.task, s.task.parameters())
			return wordIf(err != nil, "error") + wordIf(next.failure != nil, "fails") +
				wordIf(next.write != nil, "writes") + wordIf(next.convert != nil, "converts")
		})
	}
}

func TestEndOfTaskRemovesOnlyUnneededCopies(t *testing.T) {
	const keeps, removes = "lock= job=none", "deletes stores=[main] lock= job=none"
	newScene := newScenes(t)
	copied := func(s *scene) { copyIn("second")(s); storeUnlisted(s); s.job.State = registry.CopyDone }
	ruleWants := func(s *scene) { s.cfg.Rules = fixedRules{wants: true} }
	rulesFail := func(s *scene) { s.cfg.Rules = fixedRules{err: errDatabase} }
	staged := requestIs(GlanceDirect, true, "second")
	mainRequested := func(s *scene) { s.x.Jobs = append(s.x.Jobs, &registry.CopyJob{Store: "main"}) }
	for name, c := range map[string]struct {
		given
		failed bool
		want   string
	}{
		"success":              {given{copied}, false, keeps},
		"failure":              {given{copied}, true, removes},
		"optional stores":      {given{copied, requestIs(CopyImage, false, "second")}, true, keeps},
		"last copy":            {given{func(s *scene) { s.x.Image.Locations = nil }, copied}, true, keeps},
		"unknown store":        {given{copied, copyIn("unknown")}, true, "deletes stores=[main unknown] " + keeps},
		"rule wants the copy":  {given{copied, ruleWants}, true, keeps},
		"unknown rules":        {given{copied, rulesFail}, true, keeps},
		"unknown record":       {given{copied, readsFail}, true, keeps},
		"copy without a job":   {given{copied, noJob}, true, "lock="},
		"shared job":           {given{copied, func(s *scene) { s.job.Task = registry.SeveralTasks }}, true, keeps},
		"copy of two requests": {given{copied, taskB("second")}, true, "lock=b b.due=0s"},
		"job of two requests":  {given{taskB("second")}, true, "lock=b b.due=0s"},
		"other task continues": {given{copied, taskB("third")}, false, "lock=b b.due=0s"},
		"lock of another task": {given{taskB("third"), lockOf("b")}, true, "importing= failed=second job=none b.due=0s"},
		"lock of a Glance":     {given{copied, taskB("third"), lockOf("glance")}, true, "b.due=0s"},
		"deleted image":        {given{imageDeleted}, true, "job=none"},
		"rule continues":       {given{ruleWants}, true, "lock= importing= failed=second job=rule for="},
		"job of a rule":        {given{jobIs(registry.CopyByRule), storeUnlisted}, true, "lock="},

		"staged, unknown store": {given{copied, staged, copyIn("unknown")}, false, "deletes stores=[second unknown] " + keeps},
		"staged data":           {given{copied, staged, imageImporting}, false, "deletes status=active stores=[second] " + keeps},
		"rule wants staged":     {given{copied, staged, ruleWants}, false, keeps},
		"unknown rules, staged": {given{copied, staged, rulesFail}, false, keeps},
		"request wants staged":  {given{copied, staged, mainRequested}, false, keeps},
		"staged in destination": {given{copied, requestIs(GlanceDirect, true, "main", "second")}, false, keeps},
		"nothing was staged":    {given{copied, requestIs(WebDownload, true, "second")}, false, keeps},
		"active import fails":   {given{copied, staged}, true, keeps},
		"deactivated import":    {given{copied, staged, ruleWants, func(s *scene) { s.x.Image.Status = image.Deactivated }}, false, keeps},
		"import without data":   {given{staged, imageImporting, storeUnlisted}, false, "refused stores=[] " + keeps},
		"import fails": {
			given{staged, imageImporting, storeUnlisted, ruleWants}, true, "deletes status=queued stores=[] lock= failed=second job=none",
		},
	} {
		s := newScene(c.given)
		s.x.Tasks = s.x.Tasks[1:]
		s.expect(t, name, c.want, func() string {
			e := ending{Service: s.Service, j: s.task, p: s.task.parameters(), failed: c.failed}
			e.findNeededCopies(t.Context())
			if e.change(s.x) != nil {
				return "refused"
			}
			return wordIf(len(e.removed) > 0, "deletes")
		})
	}
}

func TestRequestJoinsOnlyTasksThatExpectIt(t *testing.T) {
	newScene := newScenes(t)
	download := requestIs(WebDownload, false, "second")
	anyVersion := func(s *scene) { s.x.Tasks[0].Node = "" }
	resumed := func(s *scene) { s.x.Tasks[0].Resumed = true }
	second := Request{Method: CopyImage, Stores: []string{"second"}}
	for name, c := range map[string]struct {
		given
		request Request
		want    string // "relies": an equal request needs no task
	}{
		"copy":                {nil, second, "joins relies"},
		"copy on 0.4.0":       {given{anyVersion}, second, "joins"},
		"resumed copy":        {given{anyVersion, resumed}, second, "joins relies"},
		"import":              {given{download}, second, "joins"},
		"import on 0.4.0":     {given{download, anyVersion}, second, "refused"},
		"resumed import":      {given{download, anyVersion, resumed}, second, "joins"},
		"no copy":             {nil, Request{Method: WebDownload}, "refused"},
		"database fails":      {given{commitFails}, second, "refused"},
		"finds a copy":        {given{copyIn("second"), storeUnlisted}, second, "joins for=*"},
		"finds all copies":    {given{copyIn("second"), storeUnlisted}, Request{Method: CopyImage, AllStores: true}, "joins for=*"},
		"wants another store": {given{copyIn("second"), storeUnlisted}, Request{Method: CopyImage, Stores: []string{"third"}}, "joins"},
	} {
		s := newScene(c.given)
		s.expect(t, name, c.want, func() string {
			c.request.Image = s.run.m
			l, err := s.checkLock(t.Context(), c.request)
			if err != nil {
				return "refused"
			}
			return wordIf(l.Shared, "joins") + wordIf(len(l.Copies) > 0, " relies")
		})
	}
}

func TestTokenServesOnlyItsOwnRequest(t *testing.T) {
	s := newScenes(t)(given{storeFar})
	r := Request{Method: CopyImage, IgnoresTask: true}
	if !s.sharesTask(r) || s.sharesTask(Request{Method: WebDownload, IgnoresTask: true}) {
		t.Error("only copies must share a task")
	}
	if storePerTenant(s); s.sharesTask(r) {
		t.Error("a request shares the task that has the token of another user")
	}
	s.task.Resumed = true
	if err := s.writeAsUser(t.Context(), s.task, s.task.parameters(), nil); !errors.Is(err, errNoToken) {
		t.Errorf("a resumed task writes as its user: %v", err)
	}
	// A parked task loses its token.
	for _, s.task.NeedsToken = range []bool{false, true} {
		for _, age := range []time.Duration{0, 2 * s.cfg.Patience} {
			s.task.CreatedAt = time.Now().Add(-age)
			if waits := s.isSiteAway(s.task, s.run.m, []string{"second"}, backends.ErrUnavailable); waits != (age == 0 && !s.task.NeedsToken) {
				t.Errorf("age %s, token %v: the task waits: %v", age, s.task.NeedsToken, waits)
			}
		}
	}
}
