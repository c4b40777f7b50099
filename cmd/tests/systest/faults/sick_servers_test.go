//go:build servers

package faults

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

// A sick node is never worse than a dead one. One contract holds for each part that a node depends on:
//
//   - each wait ends, with the right bytes or a clear error, except the wait for a Glance that may be busy;
//   - a read that fails on one node goes to the next node;
//   - healthy parts keep working;
//   - the status names the node and the part;
//   - the part returns without a restart, and SIGTERM ends the node.
//
// sickParts has the table of parts and faults. This test runs some cells, and TestEachSickPartKeepsContract runs all.
func TestSickPartsKeepContract(t *testing.T) {
	t.Parallel()
	core := []string{
		"database/file_silent_one", "database/file_full_all", "database/s3_refused-key_one", "database/cache_data-hangs_one",
		"database/database_refuses_one", "glimpse/upstream_refuses_one",
	}
	cells := slices.DeleteFunc(allSickCells(), func(c sickCell) bool { return !slices.Contains(core, c.String()) })
	if len(cells) != len(core) {
		t.Fatalf("the table has only the cells %v", cells)
	}
	runSickCells(t, cells, len(cells))
}

func TestManualListsSickParts(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../../docs/failures.md")
	testkit.Must(t, err)
	_, table, _ := strings.Cut(string(page), "| Sick part |")
	table, _, _ = strings.Cut(table, "\n\n")
	var listed, tested []string
	for _, row := range regexp.MustCompile(`\n\| (.+?) \|`).FindAllStringSubmatch(table, -1) {
		listed = append(listed, row[1])
	}
	for _, part := range sickParts {
		tested = append(tested, part.manual)
	}
	if tested = slices.Compact(tested); !slices.Equal(listed, tested) {
		t.Errorf("docs/failures.md lists the parts %q, but the test has %q", listed, tested)
	}
}

// sickCell is one cell of the table.
type sickCell struct {
	part  sickPart
	fault sickFault
	onAll bool // all three nodes have the fault, and not only one
	mode  sickMode
}

func (c sickCell) String() string {
	nodes := "one"
	if c.onAll {
		nodes = "all"
	}
	return fmt.Sprintf("%s/%s_%s_%s", c.mode, c.part.name, c.fault.name, nodes)
}

func allSickCells() (all []sickCell) {
	for _, part := range sickParts {
		for _, fault := range part.faults {
			for _, mode := range part.modes {
				if fault.only != "" && fault.only != mode {
					continue
				}
				if !fault.onlyAll {
					all = append(all, sickCell{part, fault, false, mode})
				}
				all = append(all, sickCell{part, fault, true, mode})
			}
		}
	}
	return all
}

// runSickCells runs more cells at once than t.Parallel would, because cells mostly wait.
func runSickCells(t *testing.T, cells []sickCell, atOnce int) {
	// Neighbours in the table would all use the same server.
	testkit.Rand(t).Shuffle(len(cells), func(i, j int) { cells[i], cells[j] = cells[j], cells[i] })
	byMode := map[sickMode][]sickCell{}
	for _, cell := range cells {
		byMode[cell.mode] = append(byMode[cell.mode], cell)
	}
	var modes sync.WaitGroup
	slots := make(chan struct{}, atOnce)
	for mode, cells := range byMode {
		modes.Go(func() { t.Run(string(mode), func(t *testing.T) { runCellsOfMode(t, mode, cells, slots) }) })
	}
	modes.Wait()
}

func runCellsOfMode(t *testing.T, mode sickMode, cells []sickCell, slots chan struct{}) {
	upstream := newSickUpstream(t, mode)
	var running errgroup.Group
	running.SetLimit(cap(slots))
	if mode == withGlance {
		running.SetLimit(2)
	}
	for _, cell := range cells {
		running.Go(func() error {
			slots <- struct{}{}
			defer func() { <-slots }()
			t.Run(path.Base(cell.String()), func(t *testing.T) { newSickCluster(t, cell, upstream).checkContract() })
			return nil
		})
	}
	running.Wait()
}

func (c *sickCluster) checkContract() {
	var requests sync.WaitGroup
	defer requests.Wait()
	repair := c.startAndFallSick(&requests)
	c.logStep("the fault begins")
	token := c.newToken()
	c.checkDownloads(&requests, "first download", token, c.images.first)
	c.checkHealthyParts(&requests)
	for _, n := range c.nodes {
		requests.Go(func() { c.checkWrites(n, token) })
	}
	c.checkStatus(&requests)
	c.logStep("later downloads begin")
	c.checkDownloads(&requests, "later download", token, c.images.later)
	c.checkLargeDownloads(&requests, token)
	requests.Wait()
	c.checkProbes()

	repair()
	c.logStep("the fault ends")
	c.checkReturn()
	c.logStep("the fault begins again")
	c.checkShutdown()
}

// logStep helps to compare a failure with the logs of the nodes.
func (c *sickCluster) logStep(step string) {
	c.t.Logf("%s %s; sick: %v", time.Now().Format(time.TimeOnly), step, sickNames(c.sick))
}

func sickNames(nodes []*sickNode) (names []string) {
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	return names
}

// startAndFallSick begins the fault while each node sends a large image. The node that reads this image for all becomes sick.
func (c *sickCluster) startAndFallSick(requests *sync.WaitGroup) (repair func()) {
	if c.fault.atStart {
		c.chooseSick(c.nodes[2])
		repair = c.beginFault()
		c.start()
		return repair
	}
	c.start()
	for _, n := range c.nodes {
		testkit.Must(c.t, n.Download(c.t.Context(), c.token, c.images.inUse))
	}
	if c.part.isStore || c.part.name == "upstream" {
		setFault(slow, c.nodes...) // the fault then meets a running read
	}
	var paused sync.WaitGroup
	resume := make(chan struct{})
	defer close(resume)
	for _, n := range c.nodes {
		paused.Add(1)
		pause := sync.OnceFunc(func() {
			paused.Done()
			<-resume
		})
		requests.Go(func() {
			err := n.DownloadWithPause(c.t.Context(), c.token, c.images.running, pause)
			pause()
			c.judgeDownload("running download", n, err)
		})
	}
	paused.Wait()
	c.chooseSick(slices.MaxFunc(c.nodes, func(a, b *sickNode) int { return cmp.Compare(a.bytesFromStores(), b.bytesFromStores()) }))
	setFault(sickFault{}, c.nodes...)
	return c.beginFault()
}

func (c *sickCluster) chooseSick(one *sickNode) {
	if c.sick = c.nodes; !c.onAll {
		c.sick = []*sickNode{one}
	}
}

func (c *sickCluster) isSick(n *sickNode) bool { return slices.Contains(c.sick, n) }

// mayFailToRead reports whether the contract lets a node fail the download of a cold image.
func (c *sickCluster) mayFailToRead(n *sickNode) bool {
	stopsReads := c.fault.effect == stopsAll || c.fault.effect == stopsSometimes
	return stopsReads && c.isSick(n) && (c.part.authorizes || c.part.isStore && c.onAll)
}

// mayFailToWrite does the same for uploads and deletions, which never move to another node.
func (c *sickCluster) mayFailToWrite(n *sickNode) bool {
	return c.fault.effect != slowsDown && c.isSick(n) && (c.part.authorizes || c.uploadStore() == "tested")
}

// losesCopies reports whether no node can keep the temporary copy that a running download from an upstream service needs.
func (c *sickCluster) losesCopies() bool {
	return c.part.name == "data" && c.mode != withDatabase && c.onAll && c.fault.effect != slowsDown
}

// hasWaited reports whether a client has waited for a silent upstream service until its own patience has ended.
func (c *sickCluster) hasWaited(n *sickNode, err error) bool {
	return c.part.name == "upstream" && c.fault.name == silent.name && c.isSick(n) && isTimeout(err)
}

func (c *sickCluster) judgeDownload(what string, n *sickNode, err error) {
	if c.hasWaited(n, err) {
		return
	}
	if c.losesCopies() && errors.Is(err, faulttest.ErrCutBody) && (what == "running download" || c.fault.effect == stopsSometimes) {
		return
	}
	if !isClearFailure(err) || !c.mayFailToRead(n) {
		c.expectSuccess(what, n, err)
	}
}

func (c *sickCluster) expectSuccess(what string, n *sickNode, err error) {
	if err != nil {
		c.t.Errorf("%s through %s (sick: %t): %v", what, n.Name, c.isSick(n), err)
	}
}

// checkDownloads starts the download of each image through one of the nodes.
func (c *sickCluster) checkDownloads(requests *sync.WaitGroup, what, token string, images []faulttest.SickImage) {
	for i, image := range images {
		n := c.nodes[i%len(c.nodes)]
		requests.Go(func() { c.judgeDownload(what, n, n.Download(c.t.Context(), token, image)) })
	}
}

func (c *sickCluster) checkLargeDownloads(requests *sync.WaitGroup, token string) {
	for _, n := range slices.Compact([]*sickNode{c.healthiestNode(), c.sick[0]}) {
		requests.Go(func() { c.judgeDownload("large download", n, n.Download(c.t.Context(), token, c.images.large)) })
	}
}

// checkHealthyParts starts requests that don't need the sick part.
func (c *sickCluster) checkHealthyParts(requests *sync.WaitGroup) {
	ctx := c.t.Context()
	for _, n := range c.nodes {
		requests.Go(func() {
			if !c.fault.atStart {
				c.expectSuccess("image in use", n, n.Download(ctx, c.token, c.images.inUse))
			}
			for _, image := range c.images.otherStore {
				c.expectSuccess("download from the other store", n, n.Download(ctx, c.token, image))
			}
			if c.part.isStore {
				_, err := n.Upload(ctx, c.token, "main", testkit.DataBytes(c.t, smallImageSize))
				c.expectSuccess("upload to the other store", n, err)
			}
		})
	}
}

// checkWrites uploads and deletes an image.
func (c *sickCluster) checkWrites(n *sickNode, token string) {
	ctx := c.t.Context()
	image, err := n.Upload(ctx, token, c.uploadStore(), testkit.DataBytes(c.t, smallImageSize))
	switch {
	case c.hasWaited(n, err):
		return
	case !c.mayFailToWrite(n):
		c.expectSuccess("upload", n, err)
	case c.part.isStore && c.fault.name == "full":
		if !faulttest.HasStatus(err, 413) {
			c.t.Errorf("upload through %s to a full store: %v, want status 413", n.Name, err)
		}
	case !faulttest.HasStatus(err, 502, 503):
		c.expectSuccess("upload", n, err)
	}
	if image.ID == "" {
		return
	}
	path := "/v2/images/" + image.ID
	if err == nil {
		c.judgeDownload("download of a new image", n, n.Download(ctx, token, image))
	} else if c.part.isStore {
		c.eventually("the image of a failed upload is queued", func() error {
			record, err := n.Call(ctx, token, "GET", path, nil)
			if err == nil && !strings.Contains(string(record), `"queued"`) {
				return errors.New(string(record))
			}
			return err
		})
	}
	if _, err = n.Call(ctx, token, "DELETE", path, nil); !faulttest.HasStatus(err, 502, 503) || !c.mayFailToWrite(n) {
		c.expectSuccess("deletion", n, err)
	}
}

// eventually repeats a check until it passes. After a failure, the cell continues, so that one run shows all failures.
func (c *sickCluster) eventually(what string, check func() error) {
	for start := time.Now(); ; time.Sleep(time.Second) {
		err := check()
		if err == nil {
			return
		}
		if time.Since(start) > faulttest.SickPatience {
			c.t.Errorf("%s: not within %s: %v", what, faulttest.SickPatience, err)
			return
		}
	}
}

// healthiestNode returns a healthy node, if there is one.
func (c *sickCluster) healthiestNode() *sickNode {
	return c.nodes[max(0, slices.IndexFunc(c.nodes, func(n *sickNode) bool { return !c.isSick(n) }))]
}

func (c *sickCluster) readStatus() (r nodetest.StatusReport, err error) {
	text, err := c.healthiestNode().askOps("/status.json")
	if err == nil {
		err = json.Unmarshal(text, &r)
	}
	return r, err
}

func (c *sickCluster) checkStatus(requests *sync.WaitGroup) {
	switch {
	case c.fault.effect == stopsAll || c.fault.effect == stopsWrites:
		c.eventually("the status names the node and the part", c.statusNamesFault)
	case c.fault.effect == slowsDown && c.part.isStore && c.onAll:
		requests.Wait()
		if named, status, err := c.namedNodes(); len(named) > 0 || err != nil {
			c.t.Errorf("a store that is slow for all is healthy, but the problems are %+v: %v", status.Problems, err)
		}
	default:
		requests.Wait()
	}
}

// namedNodes returns the nodes for which the status has a problem with the part.
func (c *sickCluster) namedNodes() (named []string, status nodetest.StatusReport, err error) {
	status, err = c.readStatus()
	for _, p := range status.Problems {
		lacksCause := c.fault.effect == stopsWrites && c.part.isStore && !strings.Contains(p.Text, c.fault.name)
		if regexp.MustCompile(c.part.status).MatchString(p.Text) && !lacksCause {
			named = append(named, p.Nodes...)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(named))), status, err
}

func (c *sickCluster) statusNamesFault() error {
	named, status, err := c.namedNodes()
	if err != nil {
		return err
	}
	// If all nodes have the fault, some of them may not have needed the part yet.
	if c.onAll && len(named) > 0 || slices.Equal(named, sickNames(c.sick)) {
		c.named = named
		return nil
	}
	return fmt.Errorf("the problems are %+v", status.Problems)
}

func (c *sickCluster) statusIsClean() error {
	status, err := c.readStatus()
	if len(status.Problems) > 0 {
		return fmt.Errorf("the problems are %+v", status.Problems)
	}
	return err
}

// checkProbes sends the requests of platforms, load balancers and Prometheus.
func (c *sickCluster) checkProbes() {
	for _, n := range c.nodes {
		for _, path := range []string{"/livez", "/readyz", "/metrics"} {
			_, err := n.askOps(path)
			if mayLeave := path == "/readyz" && c.part.authorizes && c.isSick(n); !mayLeave ||
				!faulttest.HasStatus(err, 503) {
				c.expectSuccess(path, n, err)
			}
		}
	}
}

func (c *sickCluster) evictSmallImages() ([]faulttest.SickImage, error) {
	images := slices.Concat(c.images.first, c.images.later)
	return images, c.evict(images...)
}

func (c *sickCluster) evict(images ...faulttest.SickImage) error {
	command := "cache remove"
	for _, image := range images {
		command += " " + image.ID
	}
	for _, n := range c.nodes {
		if out, ok := nodetest.RunOnNode(c.t, n.Node, command); !ok {
			return errors.New(out)
		}
		if c.mode == withDatabase { // the command reaches all nodes
			break
		}
	}
	return nil
}

// checkShutdown stops the sick nodes after clients have given up, while calls to the part may still hang.
func (c *sickCluster) checkShutdown() {
	images, err := c.evictSmallImages()
	testkit.Must(c.t, err)
	token := c.newToken()
	defer c.beginFault()()
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*time.Second)
	defer cancel()
	var requests sync.WaitGroup
	for i, image := range images {
		n := c.nodes[i%len(c.nodes)]
		requests.Go(func() { n.Download(ctx, token, image) })
	}
	for _, n := range c.sick {
		requests.Go(func() { n.Upload(ctx, token, c.uploadStore(), testkit.DataBytes(c.t, smallImageSize)) })
		requests.Go(func() {
			<-ctx.Done()
			n.Signal(syscall.SIGTERM)
			select {
			case <-n.Done():
			case <-time.After(faulttest.SickPatience):
				c.t.Errorf("SIGTERM has not ended %s", n.Name)
			}
		})
	}
	requests.Wait()
}
