//go:build servers

package faults

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

// Of so many failures, one of two nodes gets enough for the problem transfers_fail.
const crowdSize = 5

func asCrowd(request func(i int)) {
	var crowd sync.WaitGroup
	for i := range crowdSize {
		crowd.Go(func() { request(i) })
	}
	crowd.Wait()
}

// bootOnAllNodes bypasses the load balancer, which could spare a node.
func (c *incidentCloud) bootOnAllNodes(s stockClient, id string, status int) {
	asCrowd(func(i int) { c.expectStatus(status, s.at(c.nodes[i%len(c.nodes)].API).boot(c.t.Context(), id)) })
}

func (c *incidentCloud) cutKeystone() { c.loseKeystone(refusing) }

func (c *incidentCloud) silenceKeystone() { c.loseKeystone(silent) }

func (c *incidentCloud) loseKeystone(fault sickFault) {
	id, nova := c.addImage(c.demo, smallImageSize), c.named("boot", c.login("demo"))
	fault.link(c.toKeystone)
	c.bootOnAllNodes(nova, id, 503)
	c.repair = c.toKeystone.Repair
}

func (c *incidentCloud) hangStore() {
	id := c.addColdImage(smallImageSize)
	c.store.Set(silent.folder)
	c.bootOnAllNodes(c.named("boot", c.demo), id, 503)
	c.repair = func() {
		c.store.Heal()
		for _, n := range c.nodes {
			c.waitFor(func() error { return c.demo.at(n.API).boot(c.t.Context(), id) })
		}
	}
}

func (c *incidentCloud) slowDownStore() {
	id := c.addColdImage(1 << 20)
	c.store.Set(testenv.FolderFault{ReadRate: 256 << 10})
	testkit.Must(c.t, c.named("boot", c.demo).boot(c.t.Context(), id))
}

// lockImages locks the table, as a backup does. It returns when no node may use its cached records any more.
func (c *incidentCloud) lockImages() (unlock func()) {
	db := nodetest.OpenDatabase(c.t, nodetest.SettingOf(c.nodes[0], "registry.url"))
	_, err := db.Exec("LOCK TABLES images WRITE")
	testkit.Must(c.t, err)
	time.Sleep(2 * time.Second) // longer than registry.max_staleness
	return func() { db.Close() }
}

func (c *incidentCloud) delayRecord() {
	id, nova := c.addImage(c.demo, smallImageSize), c.named("boot", c.demo)
	c.bootOnAllNodes(c.demo, id, 200) // if the lock outlasts a timeout, the nodes then use the known record
	defer c.lockImages()()
	c.requests.Go(func() { c.expectStatus(200, nova.boot(c.t.Context(), id)) })
	c.expectLines(commandLines{"transfers --request $boot --slower 2s": {"record, "}})
}

func (c *incidentCloud) keepTableLocked() {
	id := c.addImage(c.demo, smallImageSize)
	c.repair = c.lockImages()
	c.bootOnAllNodes(c.named("boot", c.demo), id, 503)
}

func (c *incidentCloud) refuseRecords() {
	id, alt, expired := c.addImage(c.demo, smallImageSize), c.knownUser("alt"), c.named("expired", c.demo)
	c.values["alt"] = c.ownerOf(alt, c.addRecord(alt))
	expired.token = testenv.Keystone(c.t).TokenWithLife(c.t, "demo", "demopw", "demo", -time.Minute)
	c.bootOnAllNodes(expired, id, 401)
	c.bootOnAllNodes(c.named("foreign", alt), id, 404)
	testkit.Must(c.t, c.named("boot", c.demo).boot(c.t.Context(), id))
}

func (c *incidentCloud) timeOutDownloads() {
	id, nova := c.addColdImage(smallImageSize), c.named("boot", c.behindImpatientBalancer())
	c.store.Set(testenv.FolderFault{SilentData: true, Path: id}) // the probes of the store succeed
	defer c.store.Heal()
	asCrowd(func(int) { c.expectStatus(504, nova.boot(c.t.Context(), id)) })
}

func (c *incidentCloud) timeOutUploads() {
	nova := c.named("upload", c.behindImpatientBalancer())
	var ids []string
	for range crowdSize {
		ids = append(ids, c.addRecord(c.demo))
	}
	c.store.Set(hangingData.folder)
	defer c.store.Heal()
	asCrowd(func(i int) { c.expectStatus(504, nova.upload(c.t.Context(), ids[i], c.data(smallImageSize))) })
}

// interruptDownloads lets the store hang for much longer than the clients wait.
func (c *incidentCloud) interruptDownloads() {
	id := c.addColdImage(smallImageSize)
	c.store.Set(testenv.FolderFault{SilentData: true, Path: id})
	defer c.store.Heal()
	clients := []stockClient{c.demo.at(c.nodes[0].API), c.behindImpatientBalancer()}
	asCrowd(func(i int) {
		ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
		defer cancel()
		if err := clients[i%2].boot(ctx, id); ctx.Err() == nil {
			c.t.Errorf("the download has not waited: %v", err)
		}
	})
	time.Sleep(7 * time.Second) // a load balancer that hides the Ctrl-C reaches its timeout
}

// addRecordOfLab names a project, because the images of a cloud without Keystone belong to the operator.
func (c *incidentCloud) addRecordOfLab() string {
	id := testkit.ID(c.t)
	c.change("POST", "/v2/images", "application/json",
		fmt.Sprintf(`{"id": %q, "owner": "lab", "disk_format": "raw", "container_format": "bare"}`, id))
	return id
}

func (c *incidentCloud) stageUntilFull() {
	id := c.addRecordOfLab()
	testkit.Must(c.t, c.demo.call(c.t.Context(), "PUT", "/v2/images/"+id+"/stage", c.data(15<<20)))
	// The client gets either the status 413 or a closed connection.
	if c.named("upload", c.demo).upload(c.t.Context(), c.addRecord(c.demo), c.data(2<<20)) == nil {
		c.t.Fatal("the store is not full")
	}
}

// beginTransfers starts a download and an upload on one node. Their clients pause until ctx ends.
func (c *incidentCloud) beginTransfers(ctx context.Context) *testenv.Node {
	resp, err := c.named("boot", c.demo).open(ctx, "GET", "/v2/images/"+c.addImage(c.demo, 16<<20)+"/file", nil)
	testkit.Must(c.t, err)
	c.t.Cleanup(func() { resp.Body.Close() })
	target := slices.IndexFunc(c.nodes, func(n *testenv.Node) bool { return n.API == resp.Request.URL.Host })
	if target < 0 {
		c.t.Fatal("the download is not direct")
	}
	rest, writer := io.Pipe()
	context.AfterFunc(ctx, func() { writer.CloseWithError(ctx.Err()) })
	id, nova := c.addRecord(c.demo), c.named("upload", c.demo.at(c.nodes[target].API))
	c.requests.Go(func() { nova.upload(ctx, id, io.MultiReader(c.data(2<<20), rest)) })
	return c.nodes[target]
}

func (c *incidentCloud) pauseClients() {
	ctx, cancel := context.WithCancel(c.t.Context())
	c.repair = cancel
	c.beginTransfers(ctx)
}

func (c *incidentCloud) crashRepeatedly() {
	victim := c.beginTransfers(c.t.Context())
	c.values["victim"] = nodetest.SettingOf(victim, "node.name")
	// A node on a busy machine can need more than the promised 5 s.
	c.waitForHistory(victim, "running.tsv", c.values["upload"], 1)
	for crashes := 1; crashes <= 3; crashes++ {
		victim.Kill()
		victim.Start()
		c.waitForHistory(victim, "events.json", `"crash"`, crashes)
	}
}

func (c *incidentCloud) waitForHistory(n *testenv.Node, file, text string, count int) {
	testkit.WaitUntil(c.t, file+" has "+text, func() bool {
		content, _ := os.ReadFile(n.Dir + "/history/" + file)
		return strings.Count(string(content), text) >= count
	})
}

func (c *incidentCloud) killNode() {
	c.nodes[1].Kill()
	c.repair = func() { c.nodes[1].Start() }
}

func (c *incidentCloud) restartNode() {
	c.nodes[1].Stop()
	c.nodes[1].Start()
}

// overflowCaches reads an image that is larger than the memory and the disk of its owner.
func (c *incidentCloud) overflowCaches() {
	id := c.addImage(c.demo, 60<<20)
	for range 4 {
		testkit.Must(c.t, c.demo.boot(c.t.Context(), id))
	}
}

func (c *incidentCloud) downloadUnevenly() {
	alt := c.knownUser("alt")
	rare, popular := c.addImage(c.demo, 1<<20), c.addImage(alt, 1<<20)
	c.values["demo"], c.values["alt"], c.values["image"] = c.ownerOf(c.demo, rare), c.ownerOf(alt, popular), popular
	testkit.Must(c.t, c.demo.boot(c.t.Context(), rare))
	for range 9 {
		testkit.Must(c.t, alt.boot(c.t.Context(), popular))
	}
}

// startUsersServer returns the URL of an image on a web server, and the link to this server.
func (c *incidentCloud) startUsersServer() (link *faulttest.Proxy, url string) {
	data := testkit.DataBytes(c.t, 1<<20)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.ServeContent(w, r, "", time.Unix(1e9, 0), bytes.NewReader(data))
	}))
	c.t.Cleanup(server.Close)
	return faulttest.ProxyURL(c.t, server.URL+"/disk.img")
}

func (c *incidentCloud) change(method, path, contentType, body string) {
	if code, text := c.apiOf(c.demo).Text(method, path, body, "Content-Type", contentType); code >= 300 {
		c.t.Fatalf("%s %s: %d %s", method, path, code, text)
	}
}

func (c *incidentCloud) importFromSlowMirror() {
	link, url := c.startUsersServer()
	link.SlowDown(128 << 10)
	c.change("POST", "/v2/images/"+c.addRecord(c.demo)+"/import", "application/json",
		fmt.Sprintf(`{"method": {"name": "web-download", "uri": %q}}`, url))
}

func (c *incidentCloud) hangUsersServer() {
	link, url := c.startUsersServer()
	id, nova := c.addRecordOfLab(), c.behindImpatientBalancer()
	c.change("PATCH", "/v2/images/"+id, "application/openstack-images-v2.1-json-patch",
		fmt.Sprintf(`[{"op": "add", "path": "/locations/-", "value": {"url": %q, "metadata": {}}}]`, url))
	link.Hang()
	c.evict(id)
	asCrowd(func(int) { c.expectStatus(504, nova.boot(c.t.Context(), id)) })
}

// slowDownLink starts a download that would take two minutes.
func (c *incidentCloud) slowDownLink() {
	testenv.Need(c.t, "ip", "tc")
	id, nova := c.addImage(c.demo, 32<<20), c.named("boot", c.demo)
	testkit.Must(c.t, c.network.Do(func() error {
		_, err := testenv.TryRun(c.t, nil, "sh", "-ec", "PATH=$PATH:/usr/sbin:/sbin; ip link set lo mtu 1500; "+
			"tc qdisc add dev lo root tbf rate 2mbit burst 32k latency 50ms")
		return err
	}))
	ctx, cancel := context.WithCancel(c.t.Context())
	c.repair = cancel
	c.requests.Go(func() { nova.boot(ctx, id) })
}
