//go:build servers

package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
)

// This is the second axis of the test of sick parts. A fault hits one object, one caller or one kind of call, or
// lasts two seconds. One client, the victim, repeats the request that meets the fault. Meanwhile:
//
//   - other clients download uncached images and upload through all three nodes, without a failure;
//   - each node stays ready;
//   - the status names no part as sick, but names a full or read-only part, and a stored image that can't be read.
//
// smallFaultRows has the table. This test runs some cells, and TestEachSmallFaultStaysSmall runs all.
func TestSmallFaultsStaySmall(t *testing.T) {
	t.Parallel()
	core := map[string][]string{
		"database_file":     {"object-hangs"},
		"database_s3":       {"short-SlowDown", "object-fails"},
		"database_database": {"record-locked"},
	}
	var rows []smallFaultRow
	for name, faults := range core {
		row := smallFaultRows[slices.IndexFunc(smallFaultRows, func(r smallFaultRow) bool { return r.name() == name })]
		isOther := func(f smallFault) bool { return !slices.Contains(faults, f.name) }
		if row.faults = slices.DeleteFunc(slices.Clone(row.faults), isOther); len(row.faults) != len(faults) {
			t.Fatalf("the row %s lacks one of %q", name, faults)
		}
		rows = append(rows, row)
	}
	runSmallFaults(t, rows)
}

func TestEachSickPartHasSmallFaults(t *testing.T) {
	for _, part := range sickParts {
		if !slices.ContainsFunc(smallFaultRows, func(r smallFaultRow) bool { return r.part == part.name }) {
			t.Errorf("smallFaultRows lacks the part %s", part.name)
		}
	}
}

const (
	smallRowsAtOnce = 5
	shortFaultTime  = 2 * time.Second
	// A round of the other clients takes at least a second. So a lasting fault outlasts the period of the probes.
	leastRounds = 8
	laterRounds = 4 // for the verdicts that follow the victim's last answer
	// The victim gives up so soon that its abandoned requests pile up.
	victimPatience = 300 * time.Millisecond
)

// sickKinds are the kinds of problems that call a whole part sick.
var sickKinds = []string{
	"out_of_service", "registry_unavailable", "database_refuses", "heartbeat_fails", "keystone_unavailable",
	"store_unavailable", "store_full", "store_read_only", "folder_not_shared", "cache_disk_full", "cache_disk_fails",
	"data_folder_fails", "peers_fail", "path_blocked",
}

// shortOutageKinds has the problems that the status may show for a part that refuses all calls for two seconds,
// because the node's own probe fails too. Stores have no such exception.
var shortOutageKinds = map[string]string{
	"database": "registry_unavailable", "upstream": "registry_unavailable", "keystone": "keystone_unavailable",
	"cache": "cache_disk_fails", "data": "data_folder_fails",
}

func runSmallFaults(t *testing.T, rows []smallFaultRow) {
	var running errgroup.Group
	running.SetLimit(smallRowsAtOnce)
	for _, row := range rows {
		running.Go(func() error {
			t.Run(row.name(), row.run)
			return nil
		})
	}
	running.Wait()
}

func (r smallFaultRow) name() string { return string(r.mode) + "_" + r.part }

// run gives one cluster the faults of the row, one after the other.
func (r smallFaultRow) run(t *testing.T) {
	part := sickParts[slices.IndexFunc(sickParts, func(p sickPart) bool { return p.name == r.part })]
	mayFill := sickFault{effect: stopsWrites}
	cluster := newSickCluster(t, sickCell{part, mayFill, true, r.mode}, newSickUpstream(t, r.mode))
	if part.speaksHTTP() {
		cluster.addFilter()
	}
	cluster.start()
	for i, fault := range r.faults {
		t.Run(fault.name, func(t *testing.T) {
			c := &smallCell{sickCluster: *cluster, small: fault, victimToken: cluster.token}
			c.t, c.victimImage = t, c.images.later[i%len(c.images.later)]
			c.check()
		})
	}
}

// smallCell is the run of one small fault.
type smallCell struct {
	sickCluster
	small       smallFault
	victimImage faulttest.SickImage
	victimToken string

	uncached []faulttest.SickImage // for the next rounds
	hits     atomic.Int64          // failures of the victim, and faults of links
	reported sync.Map              // see report
}

func (c *smallCell) check() {
	c.uncached = c.images.first
	testkit.Must(c.t, c.evict(append([]faulttest.SickImage{c.victimImage, c.images.running}, c.uncached...)...))
	if c.small.prepare != nil {
		c.small.prepare(c)
	}
	if c.small.isShort {
		c.checkShortFault()
	} else {
		c.checkLastingFault()
	}
	c.checkRecovery()
}

// report shows only the first failure of each kind.
func (c *smallCell) report(what string, err error) {
	if err == nil {
		return
	}
	if _, isKnown := c.reported.LoadOrStore(what, true); !isKnown {
		c.t.Errorf("%s %s: %v", time.Now().Format(time.TimeOnly), what, err)
	}
}

// countHits returns a number that grows when a call meets the fault.
func (c *smallCell) countHits() (sum int64) {
	if c.filter != nil {
		sum = c.filter.Hits.Load()
	}
	for _, n := range c.nodes {
		if n.folder != nil {
			sum += n.folder.Counts().Hits
		}
		for _, w := range n.links {
			c.hits.Add(int64(w.TakeFaultCount()))
		}
	}
	return sum + c.hits.Load()
}

// begin starts the fault and the victim. isMet reports whether a call has met the fault.
func (c *smallCell) begin() (isMet func() bool, end func()) {
	before := c.countHits()
	repair := c.small.begin(c)
	c.t.Log(time.Now().Format(time.TimeOnly), "the fault begins")
	ctx, cancel := context.WithCancel(c.t.Context())
	var victim sync.WaitGroup
	victim.Go(func() { c.repeatRequest(ctx) })
	return func() bool { return c.countHits() > before }, sync.OnceFunc(func() {
		cancel()
		repair()
		victim.Wait()
		c.t.Log(time.Now().Format(time.TimeOnly), "the fault ends")
	})
}

func (c *smallCell) repeatRequest(ctx context.Context) {
	for i := 0; ctx.Err() == nil; i++ {
		attempt, cancel := context.WithTimeout(ctx, victimPatience)
		if err := c.small.request(attempt, c, c.nodes[i%len(c.nodes)]); err == nil {
			<-attempt.Done()
		} else if attempt.Err() == nil && !isTimeout(err) {
			c.judgeAffected("the victim's request", err)
		}
		cancel()
		time.Sleep(30 * time.Millisecond)
	}
}

// isTimeout also knows the timeout of a dial, which can precede the end of its context.
func isTimeout(err error) bool {
	var e interface{ Timeout() bool }
	return errors.As(err, &e) && e.Timeout()
}

// judgeAffected judges a request that may have met the fault.
func (c *smallCell) judgeAffected(what string, err error) {
	if faulttest.HasStatus(err, c.small.answers...) ||
		errors.Is(err, faulttest.ErrCutBody) && slices.Contains(c.small.answers, 503) {
		c.hits.Add(1)
	} else {
		c.report(what, err)
	}
}

// checkLastingFault keeps the fault until a patient request of the victim has ended, and the status has named
// what it must name.
func (c *smallCell) checkLastingFault() {
	var patient sync.WaitGroup
	defer patient.Wait()
	isMet, end := c.begin()
	defer end()
	var isAnswered atomic.Bool
	patient.Go(func() {
		c.judgeAffected("the victim's patient request", c.small.request(c.t.Context(), c, c.nodes[0]))
		isAnswered.Store(true)
	})
	for i, start := 1, time.Now(); ; i++ {
		c.runRound()
		missing := c.checkNamed()
		if !isMet() {
			missing = errors.New("no call has met the fault")
		}
		if c.t.Failed() && time.Since(start) > leastRounds*time.Second {
			return // each further round could take minutes
		}
		isOver := isAnswered.Load() || c.small.waits
		if i >= leastRounds && isOver && missing == nil || time.Since(start) > faulttest.SickPatience {
			c.report("at the end of the fault", missing)
			break
		}
	}
	for range laterRounds {
		c.runRound()
	}
}

// checkShortFault begins the fault during a download. Only the requests that begin before its end can meet it.
func (c *smallCell) checkShortFault() {
	var requests sync.WaitGroup
	defer requests.Wait()
	token, laterToken := c.newToken(), c.newToken()
	c.victimToken = c.newToken()
	paused, resume := make(chan struct{}), make(chan struct{})
	pause := sync.OnceFunc(func() {
		close(paused)
		<-resume
	})
	requests.Go(func() {
		defer pause()
		err := c.nodes[0].DownloadWithPause(c.t.Context(), c.token, c.images.running, pause)
		c.judgeAffected("the running download", err)
	})
	<-paused
	isMet, end := c.begin()
	defer end()
	close(resume)
	c.startOthers(&requests, token, func(what string, err error) { c.judgeAffected(what+" during the fault", err) })
	testkit.WaitUntil(c.t, "a call meets the fault", isMet)
	for range 2 {
		time.Sleep(shortFaultTime / 2)
		requests.Go(c.checkHealth)
	}
	end()
	c.startOthers(&requests, laterToken, c.report)
	requests.Wait()
	rounds := laterRounds
	if c.part.isStore && len(c.small.answers) > 0 {
		rounds += leastRounds // the probe after a failed upload belongs to this cell, and must not meet the next fault
	}
	for range rounds {
		c.runRound()
	}
}

func (c *smallCell) runRound() {
	next := time.After(time.Second)
	var requests sync.WaitGroup
	c.startOthers(&requests, c.newToken(), c.report)
	c.checkHealth()
	requests.Wait()
	<-next
}

// startOthers starts the download of an uncached image and an upload on each node.
func (c *smallCell) startOthers(requests *sync.WaitGroup, token string, judge func(what string, err error)) {
	if len(c.uncached) < len(c.nodes) {
		c.uncached = c.images.first
		c.report("cache remove", c.evict(c.uncached...))
	}
	ctx, store := c.t.Context(), c.uploadStore()
	if c.small.stopsUploads {
		store = "main"
	}
	for _, n := range c.nodes {
		image := c.uncached[0]
		c.uncached = c.uncached[1:]
		requests.Go(func() { judge("another client's download through "+n.Name, n.Download(ctx, token, image)) })
		if c.small.stopsUploads && !c.part.isStore {
			continue
		}
		requests.Go(func() {
			_, err := n.Upload(ctx, token, store, testkit.DataBytes(c.t, smallImageSize))
			judge("another client's upload through "+n.Name, err)
		})
	}
}

func (c *smallCell) checkHealth() {
	for _, n := range c.nodes {
		_, err := n.askOps("/readyz")
		c.report("/readyz of "+n.Name, err)
		_, err = n.Call(c.t.Context(), "", "GET", "/healthcheck?cluster", nil)
		c.report("the load balancer's check of "+n.Name, err)
	}
	status, err := c.readStatus()
	c.report("the status", err)
	allowed := c.small.namesKind
	if c.small.isShort && c.small.name != shortSilence.name {
		allowed = shortOutageKinds[c.part.name]
	}
	for _, p := range status.Problems {
		if slices.Contains(sickKinds, p.Kind) && p.Kind != allowed {
			c.report("the status has "+p.Kind, errors.New(p.Text))
		}
	}
}

// checkNamed returns an error while the status lacks the problem that the fault requires.
func (c *smallCell) checkNamed() error {
	if c.small.namesKind == "" && !c.small.namesImage {
		return nil
	}
	status, err := c.readStatus()
	for _, p := range status.Problems {
		if p.Kind == c.small.namesKind || c.small.namesImage && strings.Contains(p.Text, c.victimImage.ID) {
			return nil
		}
	}
	return errors.Join(err, fmt.Errorf("the status does not name the fault: the problems are %+v", status.Problems))
}

// checkRecovery also leaves a healthy cluster to the next cell.
func (c *smallCell) checkRecovery() {
	c.victimToken = c.newToken()
	for _, n := range c.nodes {
		c.eventually(n.Name+" serves the victim", func() error { return c.small.request(c.t.Context(), c, n) })
	}
	c.eventually("the status names neither a part nor the image", func() error {
		status, err := c.readStatus()
		for _, p := range status.Problems {
			if slices.Contains(sickKinds, p.Kind) || strings.Contains(p.Text, c.victimImage.ID) {
				return errors.New(p.Text)
			}
		}
		return err
	})
}
