package commands

import (
	"crypto/sha512"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/push"
	"glimpse/cmd/glimpse/client/swap"
)

func TestNameSelectsNewestBuildThatNobodyHasWithdrawn(t *testing.T) {
	t.Parallel()
	checkPromise(t, startRegion(t), startRegion(t))
}

// checkPromise lets the requests of overlapping jobs pass one by one, in a random order, and kills some jobs. After
// each change, it looks for the name as a customer.
func checkPromise(t *testing.T, first, second region) {
	var names sync.WaitGroup // a job may wait for the next second, so several names run together
	for i := range uint64(3) {
		names.Go(func() {
			t.Run(fmt.Sprint(i), func(t *testing.T) {
				newStory(t, first, second, rand.New(rand.NewPCG(testkit.Seed(t), i))).run(5)
			})
		})
	}
	names.Wait()
}

// story is the life of one name in two regions.
type story struct {
	t                 *testing.T
	random            *rand.Rand
	regions           [2]region
	admin             account    // of the first region
	alice, bob        [2]account // the customers; the operator removes bob at some time
	night, newestFile int
	withdrawn         map[string]bool // by the hash of the data
	isBobRemoved      bool
	hasEverCopied     bool
}

func newStory(t *testing.T, first, second region, random *rand.Rand) *story {
	s := &story{t: t, random: random, regions: [2]region{first, second}, withdrawn: map[string]bool{}}
	s.admin = first.login(t, "admin", nil)
	for i, r := range s.regions {
		s.alice[i], s.bob[i] = r.login(t, "alice", nil), r.login(t, "bob", nil)
	}
	return s
}

func hashOfBuild(number int) string { return fmt.Sprintf("%x", sha512.Sum512(build(number))) }

func (s *story) run(nights int) {
	projects := s.regions[0].projects
	s.admin.night(0, "--member "+projects["alice"]+" --member "+projects["bob"], push.New)
	for ; s.night < nights && !s.t.Failed(); s.night++ {
		var jobs []*steppedJob
		for range 1 + s.random.IntN(3) {
			jobs = append(jobs, s.startPush(s.chooseFile()))
		}
		if s.random.IntN(2) == 0 {
			jobs = append(jobs, s.startCopy())
		}
		if s.interleave(jobs) {
			s.expectNewestBuild()
		}
		if s.random.IntN(3) == 0 {
			s.runUndisturbed(s.chooseFile())
		}
	}
	for file := range s.newestFile + 1 { // the vendor returns to each withdrawn file
		if s.withdrawn[hashOfBuild(file)] {
			s.runUndisturbed(file)
		}
	}
	s.runUndisturbed(s.newestFile + 1)
}

// chooseFile returns what the vendor offers: a new file, the same one, or an earlier one.
func (s *story) chooseFile() int {
	switch s.random.IntN(5) {
	case 0, 1:
		s.newestFile++
	case 2:
		return s.random.IntN(s.newestFile + 1)
	}
	return s.newestFile
}

// steppedJob is a command whose requests wait for their turn.
type steppedJob struct {
	isPush   bool
	requests chan step
	killed   chan struct{}
	ended    chan string // with the error, or ""
	next     *step
	steps    int
}

// step is a waiting request. The job sends to turn after the answer.
type step struct {
	method, path string
	turn         chan struct{}
}

func (j *steppedJob) gate(r *http.Request, forward func()) {
	select {
	case <-j.killed:
		return
	default:
	}
	if r.Method == http.MethodGet && r.URL.Path != "/v2/images" { // the number of such requests depends on the time
		forward()
		return
	}
	s := step{r.Method, r.URL.Path, make(chan struct{})}
	select {
	case j.requests <- s:
	case <-j.killed:
		return
	}
	select {
	case <-s.turn:
		defer close(s.turn)
		forward()
	case <-j.killed:
	}
}

func (s *story) startJob(command func(gate) []string) *steppedJob {
	j := &steppedJob{requests: make(chan step), killed: make(chan struct{}), ended: make(chan string, 1)}
	args := command(j.gate)
	j.isPush = args[0] == "push"
	go func() {
		code, _, errs := runCommand(args...)
		if code == 0 {
			errs = ""
		}
		j.ended <- errs
	}()
	s.t.Cleanup(j.kill)
	return j
}

func (j *steppedJob) kill() {
	select {
	case <-j.killed:
	default:
		close(j.killed)
		<-j.ended
	}
}

func (s *story) startPush(file int) *steppedJob {
	s.t.Logf("a job begins to push file %d", file)
	return s.startJob(func(g gate) []string { return s.regions[0].connect(s.t, "admin", g).job(file, "") })
}

func (s *story) copyCommand(g gate) []string {
	from, to := s.regions[0].connect(s.t, "admin", g), s.regions[1].connect(s.t, "admin", g)
	return []string{"replicate", "copy", "-q", "--from", from.url, "--to", to.url, s.admin.name}
}

func (s *story) startCopy() *steppedJob {
	s.t.Log("a job begins to copy")
	return s.startJob(s.copyCommand)
}

// interleave runs the jobs to their ends, and reports whether all pushes have survived.
func (s *story) interleave(jobs []*steppedJob) (survived bool) {
	survived = true
	for {
		if jobs = slices.DeleteFunc(jobs, s.awaitRequest); len(jobs) == 0 {
			return survived
		}
		// The Image API has no conditional change. So the promise leaves out a person who acts during a swap.
		if s.random.IntN(3) == 0 && !slices.ContainsFunc(jobs, func(j *steppedJob) bool {
			return j.isPush && j.steps > 0 && !strings.HasSuffix(j.next.path, "/file")
		}) {
			s.actAsOperator()
		}
		i := s.random.IntN(len(jobs))
		j, next := jobs[i], jobs[i].next
		isChange := next.method != http.MethodGet
		if isChange && s.random.IntN(15) == 0 {
			s.t.Logf("killed before %s %s", next.method, next.path)
			j.kill()
			survived, jobs = survived && !j.isPush, slices.Delete(jobs, i, i+1)
			continue
		}
		j.next, j.steps = nil, j.steps+1
		next.turn <- struct{}{}
		<-next.turn
		if isChange {
			s.t.Log(next.method, next.path)
			s.expectGoodBuilds()
		}
	}
}

// awaitRequest waits until a job has a request, and reports whether the job has ended instead.
func (s *story) awaitRequest(j *steppedJob) (hasEnded bool) {
	if j.next != nil {
		return false
	}
	select {
	case next := <-j.requests:
		j.next = &next
	case errs := <-j.ended:
		close(j.killed)
		if errs != "" && j.isPush { // a copy can lose an original that it has selected
			s.t.Errorf("a job has failed: %s", errs)
		}
	}
	return j.next == nil
}

// listGood returns the builds that a job has finished, and that nobody has withdrawn.
func (s *story) listGood() swap.Builds {
	return s.admin.builds().Select(func(m imageapi.Record) bool {
		return swap.IsActive(m) && !swap.IsUnfinished(m) && !s.withdrawn[m.Text("os_hash_value")]
	})
}

func (s *story) actAsOperator() {
	if !s.isBobRemoved && s.night >= 2 {
		s.t.Log("the operator removes bob")
		s.isBobRemoved = true
		for _, m := range s.admin.builds().Select(func(m imageapi.Record) bool { return !swap.IsUnfinished(m) }) {
			testkit.Must(s.t, s.admin.session.RemoveMember(s.t.Context(), m.Text("id"), s.regions[0].projects["bob"]))
		}
		return
	}
	visible := s.admin.find()
	bad := visible.Newest()
	good := s.listGood().Select(func(m imageapi.Record) bool {
		return m["os_hash_value"] != bad["os_hash_value"]
	}).Newest()
	if len(visible) > 1 || good == nil {
		return
	}
	s.t.Logf("the operator rolls back from %s to %s", bad["id"], good["id"])
	s.withdrawn[bad.Text("os_hash_value")] = true
	if s.random.IntN(2) == 0 {
		testkit.Must(s.t, s.admin.session.DeactivateImage(s.t.Context(), bad.Text("id")))
	}
	s.admin.rollBack(bad.Text("id"), good.Text("id"))
}

// expectGoodBuilds checks what must be true after each request.
func (s *story) expectGoodBuilds() {
	found := s.alice[0].find()
	if len(found) == 0 || slices.ContainsFunc(found, func(m imageapi.Record) bool {
		return !swap.IsActive(m) || s.withdrawn[m.Text("os_hash_value")]
	}) {
		s.t.Fatalf("the customer finds %v", found)
	}
	if found := s.bob[0].find(); (len(found) == 0) != s.isBobRemoved {
		s.t.Fatalf("bob finds %v", found.IDs())
	}
	copies := s.alice[1].find()
	if s.hasEverCopied && len(copies) == 0 || len(copies.Select(swap.HasData)) < len(copies) {
		s.t.Fatalf("in the second region, the customer finds %v", copies)
	}
	s.hasEverCopied = len(copies) > 0
}

func (s *story) expectNewestBuild() { s.alice[0].expectToFind(s.listGood().Newest().Text("id")) }

// runUndisturbed runs one push, and then one copy. They repair what killed jobs have left.
func (s *story) runUndisturbed(file int) {
	s.t.Logf("an undisturbed night with file %d", file)
	report := decode[push.Report](s.t, s.admin.check(s.admin.job(file, ""), 0))
	s.expectNewestBuild()
	isWithdrawn := s.withdrawn[hashOfBuild(file)]
	if isWithdrawn != (report.Outcome == push.Withdrawn) ||
		isWithdrawn == (s.admin.record(report.Current)["os_hash_value"] == hashOfBuild(file)) {
		s.t.Errorf("file %d, withdrawn %t: %+v", file, isWithdrawn, report)
	}
	s.admin.check(s.copyCommand(nil), 0)
	s.expectGoodBuilds()
	s.alice[1].expectToFind(report.Current)
	s.bob[1].expectToFind(s.bob[0].find().IDs()...)
}
