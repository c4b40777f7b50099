//go:build servers

package clients

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

const (
	guestRegion = "RegionOfGuests"
	// A host fetches up to guestStep bytes for a read, so a read at the next step needs the nodes.
	guestStep     = 1 << 20
	guestDiskSize = 16 * guestStep
	maxGuests     = 4
)

// changingCloud is a cloud with Keystone, a node and a hypervisor, whose guests use images that have not arrived.
type changingCloud struct {
	t      *testing.T
	random *rand.Rand
	dir    string

	keystone    *testenv.KeystoneServer
	front       *httptest.Server // the address of Keystone for the hypervisor
	password    string
	setPassword func(string)

	node               *testenv.Node
	admin              nodetest.API
	address, cert, key string   // of the endpoint
	stores             []string // the last one gets new images
	away               string   // the store that is missing

	host                *hypervisor
	guests, deactivated []*changingGuest
}

type changingGuest struct {
	*openDisk
	store     string
	steps     int // that have been requested
	isDeleted bool
}

// readMissing reads data that the hypervisor does not have.
func (g *changingGuest) readMissing() chan error {
	g.steps = min(g.steps+1, guestDiskSize/guestStep-1)
	return g.read(g.steps*guestStep, 128<<10)
}

// cloudChange is ordinary work on a cloud. It has either work or fault.
type cloudChange struct {
	name string
	work func(*changingCloud) // leaves all data within reach
	// fault can put missing data out of reach until its result is called. The node is stopped during fault.
	fault func(*changingCloud) (repair func())
}

var cloudChanges = []cloudChange{
	{name: "an image becomes private", work: func(c *changingCloud) { c.setVisibility(c.anyImage().id, "private") }},
	{name: "an image becomes shared", work: func(c *changingCloud) { c.setVisibility(c.anyImage().id, "shared") }},
	{name: "an image is deactivated", work: func(c *changingCloud) {
		c.deactivated = append(c.deactivated, c.anyImage())
		c.setDeactivated("deactivate")
	}},
	{name: "an image is deleted", work: func(c *changingCloud) { c.deleteImage(c.anyImage()) }},
	{name: "a store with a deleted image is retired", work: (*changingCloud).retireStore},
	{name: "the mount restarts near its limit", work: (*changingCloud).restartNearLimit},
	{name: "the node crashes", fault: func(c *changingCloud) func() {
		return func() { c.node.Kill(); c.startNode() }
	}},
	{name: "a store is away", fault: func(c *changingCloud) func() {
		c.away = c.stores[0]
		folder := filepath.Join(c.dir, c.away)
		testkit.Must(c.t, os.Rename(folder, folder+".away"))
		return func() {
			testkit.Must(c.t, errors.Join(os.RemoveAll(folder), os.Rename(folder+".away", folder)))
			c.away = ""
		}
	}},
	{name: "the cloud gets a new CA", fault: func(c *changingCloud) func() {
		c.cert, c.key = testenv.Certificate(c.t)
		return c.trustCertificate
	}},
	{name: "the endpoint gets a new address", fault: func(c *changingCloud) func() {
		c.address = testenv.FreeAddress(c.t)
		return func() { c.keystone.MoveImageEndpoint(c.t, guestRegion, "https://"+c.address) }
	}},
	{name: "Keystone gets a new address, and Nova a new password", fault: func(c *changingCloud) func() {
		old := c.front
		c.startFront()
		old.Close()
		c.password += "x"
		c.setPassword(c.password)
		return c.configureNova
	}},
}

// A guest waits only while its own missing data is out of reach, and continues within a minute after the repair.
func TestGuestsContinueWhileCloudChanges(t *testing.T) {
	testenv.TakeTurn(t)
	c, isLong := newChangingCloud(t), os.Getenv("GLIMPSE_LONG") != ""
	decks := 1
	if isLong {
		decks = 6
	}
	for range decks {
		deck := slices.Clone(cloudChanges)
		c.random.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
		for len(deck) > 0 {
			n := min(len(deck), 3)
			if isLong {
				n = 1 + c.random.IntN(n)
			}
			took := c.runRound(deck[:n])
			t.Logf("the guests continue after %v", took.Round(time.Millisecond))
			if isLong && took > time.Minute {
				t.Error("the guests have waited for more than a minute after the repair")
			}
			deck = deck[n:]
		}
	}
	c.returnToNormalDownloads()
}

// runRound makes changes at the same time. It returns how long guests have waited after the last repair.
func (c *changingCloud) runRound(changes []cloudChange) time.Duration {
	for ; len(c.guests) >= maxGuests; c.guests = c.guests[1:] { // the oldest guest leaves, and Nova removes its image
		testkit.Must(c.t, errors.Join(c.guests[0].Close(), os.Remove(c.guests[0].Name())))
	}
	c.addGuest(c.stores[c.random.IntN(2)])
	var reads []chan error
	for _, change := range changes {
		c.t.Log(change.name)
		if change.work != nil {
			reads = append(reads, c.guests[c.random.IntN(len(c.guests))].readMissing())
			change.work(c)
		}
	}
	c.node.Stop()
	var repairs []func()
	for _, change := range changes {
		if change.fault != nil {
			repairs = append(repairs, change.fault(c))
		}
	}
	for _, g := range c.guests {
		reads = append(reads, g.readMissing())
	}
	c.readStored()
	c.awaitReport()
	c.startNode()
	if c.away != "" && len(repairs) == 1 {
		for _, g := range c.guests {
			if g.store != c.away {
				c.host.await("a guest of the other store", g.readMissing())
			}
		}
		c.host.complete(c.upload(c.stores[1]).id)
	}
	switch c.random.IntN(4) { // most rounds have no restart, because it reads the login again
	case 0:
		c.t.Log("the worker is killed")
		c.host.killWorker()
	case 1:
		c.t.Log("the mount restarts")
		c.host.restart()
	}
	c.readStored()
	c.random.Shuffle(len(repairs), func(i, j int) { repairs[i], repairs[j] = repairs[j], repairs[i] })
	for _, repair := range repairs {
		repair()
	}
	repaired := time.Now()
	c.host.await("a read after the repair", reads...)
	return time.Since(repaired)
}

// awaitReport waits until the operator can see that guests wait.
func (c *changingCloud) awaitReport() {
	c.t.Helper()
	testkit.Eventually(c.t, func() (bool, string) {
		out, err := testenv.TryRun(c.t, nil, c.node.Binary(), "disks", c.host.base, "--json")
		seen := fmt.Sprint(out, err)
		return err != nil && waitingReads.MatchString(seen), seen
	})
}

var waitingReads = regexp.MustCompile(`"waiting_reads": *[1-9]`)

func (c *changingCloud) readStored() {
	c.t.Helper()
	for _, g := range c.guests {
		c.host.await("a read of data that has arrived", g.read(0, 256<<10))
	}
}

func newChangingCloud(t *testing.T) *changingCloud {
	c := &changingCloud{
		t: t, random: testkit.Rand(t), dir: t.TempDir(), keystone: testenv.Keystone(t), password: "novapw",
		node: testenv.NewGlimpse(t), address: testenv.FreeAddress(t), stores: []string{"first", "second"},
	}
	c.setPassword = c.keystone.AddServiceUser(t, "nova-of-guests", c.password)
	c.keystone.SetImageEndpointIn(t, guestRegion, "https://"+c.address)
	c.admin = nodetest.On(t, c.node.API).WithToken(c.keystone.Token(t, "admin", "secret", "admin"))
	c.cert, c.key = testenv.Certificate(t)
	c.startFront()
	c.trustCertificate()
	c.configureNova()
	c.startNode()
	c.host = startHypervisor(t, c.node.Binary(), "--nova-config", c.dir+"/nova.conf")
	for _, store := range c.stores {
		c.addGuest(store)
	}
	return c
}

func (c *changingCloud) startFront() {
	to, err := url.Parse(strings.TrimSuffix(c.keystone.URL, "/v3"))
	testkit.Must(c.t, err)
	c.front = httptest.NewServer(httputil.NewSingleHostReverseProxy(to))
	c.t.Cleanup(c.front.Close)
}

func (c *changingCloud) writeFile(name, text string) {
	path := filepath.Join(c.dir, name)
	testkit.Must(c.t, errors.Join(os.WriteFile(path+".new", []byte(text), 0o600), os.Rename(path+".new", path)))
}

func (c *changingCloud) trustCertificate() {
	cert, err := os.ReadFile(c.cert)
	testkit.Must(c.t, err)
	c.writeFile("ca.pem", string(cert))
}

func (c *changingCloud) configureNova() {
	c.writeFile("nova.conf", fmt.Sprintf(`[service_user]
auth_type = password
auth_url = %s/v3
username = nova-of-guests
password = %s
project_name = service
user_domain_name = Default
project_domain_name = Default
[glance]
region_name = %s
cafile = %s/ca.pem
`, c.front.URL, c.password, guestRegion, c.dir))
}

// startNode starts the node with an empty cache, so that each read needs a store.
func (c *changingCloud) startNode() {
	config := fmt.Sprintf(`cache: {memory: {size: 256MiB}}
auth: {mode: keystone, keystone: {auth_url: %q, username: glance, password: glancepw}}
listen: {tls: {address: %q, cert: %q, key: %q}}
default_store: %s
stores:
`, c.keystone.URL, c.address, c.cert, c.key, c.stores[len(c.stores)-1])
	for _, store := range c.stores {
		config += fmt.Sprintf("  %s: {type: file, path: %q}\n", store, filepath.Join(c.dir, store))
	}
	c.writeFile("glimpse.yaml", config)
	c.node.SetFile(c.dir + "/glimpse.yaml")
	testkit.Must(c.t, os.RemoveAll(filepath.Join(c.node.Dir, "cache")))
	c.node.Start()
}

func (c *changingCloud) request(method, path, body string) {
	c.t.Helper()
	const patch = "application/openstack-images-v2.1-json-patch"
	if code, text := c.admin.Text(method, "/v2/images/"+path, body, "Content-Type", patch); code >= 300 {
		c.t.Fatalf("%s %s: %d %s", method, path, code, text)
	}
}

func (c *changingCloud) setVisibility(id, visibility string) {
	c.request("PATCH", id, fmt.Sprintf(`[{"op": "replace", "path": "/visibility", "value": %q}]`, visibility))
}

// setDeactivated runs an action for all images that the test has deactivated.
func (c *changingCloud) setDeactivated(action string) {
	for _, g := range c.deactivated {
		if !g.isDeleted {
			c.request("POST", g.id+"/actions/"+action, "")
		}
	}
}

func (c *changingCloud) deleteImage(g *changingGuest) {
	c.request("DELETE", g.id, "")
	g.isDeleted = true
	for _, service := range []string{"scrubber", "reaper"} {
		testkit.Eventually(c.t, func() (bool, string) { // the node has just started
			err := nodetest.RunService(c.t, c.node, service)
			return err == nil, fmt.Sprint(err)
		})
	}
}

// upload returns a public image without a file.
func (c *changingCloud) upload(store string) openDisk {
	to := c.admin
	to.Headers = []string{"X-Image-Meta-Store", store}
	id, content := uploadDisk(to, guestDiskSize)
	c.setVisibility(id, "public")
	return openDisk{id: id, content: content}
}

// addGuest starts a guest of a new image.
func (c *changingCloud) addGuest(store string) *changingGuest {
	m := c.upload(store)
	g := &changingGuest{openDisk: c.host.open(m.id, m.content), store: store}
	c.guests = append(c.guests, g)
	return g
}

// anyImage returns a guest whose image exists.
func (c *changingCloud) anyImage() *changingGuest {
	if g := c.guests[c.random.IntN(len(c.guests))]; !g.isDeleted {
		return g
	}
	return c.addGuest(c.stores[0])
}

// retireStore follows docs/moving-data.md.
func (c *changingCloud) retireStore() {
	from, to := c.stores[0], fmt.Sprint("store", c.random.Uint32())
	c.deleteImage(c.addGuest(from))
	c.stores = append(c.stores, to)
	c.node.Stop()
	c.startNode()
	move := []string{"store", "copy", "--all", "--from", from, "--to", to, "--move"}
	c.setDeactivated("reactivate") // the move asks for this
	testenv.Run(c.t, nil, c.node.Binary(), append(move, c.node.Args()...)...)
	c.setDeactivated("deactivate")
	c.node.Stop()
	c.stores = c.stores[1:]
	testkit.Must(c.t, os.RemoveAll(filepath.Join(c.dir, from)))
	c.startNode()
	for _, g := range c.guests {
		if g.store == from {
			g.store = to
		}
	}
}

// restartNearLimit restarts the mount with a limit at which it must drop an image.
func (c *changingCloud) restartNearLimit() {
	reader, idle, unused := c.addGuest(c.stores[0]), c.addGuest(c.stores[1]), c.upload(c.stores[1]).id
	c.host.complete(idle.id)
	c.host.complete(unused)
	total := int64(0)
	nodetest.WalkFolder(c.t, c.host.data, func(_ string, d fs.DirEntry) error {
		if info, err := d.Info(); err == nil && !d.IsDir() { // Nova has just removed some images
			total += info.Sys().(*syscall.Stat_t).Blocks * 512
		}
		return nil
	})
	before := map[*changingGuest]int64{}
	for _, g := range c.guests {
		before[g] = c.host.storedSize(g.id)
	}
	c.host.restart("--max-size", fmt.Sprint(total*100/91))
	c.host.await("a read near the limit", reader.readMissing())
	testkit.WaitUntil(c.t, "the end of an unused image", func() bool {
		files, _ := filepath.Glob(c.host.data + "/*/data") // the pattern is valid
		return slices.ContainsFunc(files, func(file string) bool {
			var st syscall.Stat_t
			return syscall.Stat(file, &st) == nil && st.Blocks*512 < 256<<10
		})
	})
	c.host.restart()
	for g, size := range before {
		if now := c.host.storedSize(g.id); now < size {
			c.t.Errorf("the image of a running guest has lost %d bytes", size-now)
		}
	}
	for _, name := range c.listUnused() {
		testkit.Must(c.t, os.Remove(name))
	}
}

// listUnused returns the files of the images without a guest.
func (c *changingCloud) listUnused() []string {
	files, err := filepath.Glob(c.host.base + "/*")
	testkit.Must(c.t, err)
	return slices.DeleteFunc(files, func(file string) bool {
		return slices.ContainsFunc(c.guests, func(g *changingGuest) bool { return g.Name() == file })
	})
}

// returnToNormalDownloads follows the manual, and checks that each guest keeps its backing file.
func (c *changingCloud) returnToNormalDownloads() {
	testkit.Must(c.t, c.host.keeper.Process.Signal(syscall.SIGTERM))
	testkit.WaitForLines(c.t, c.host.log, "will be unmounted")
	if _, err := os.Stat(c.host.file(c.upload(c.stores[0]).id)); !errors.Is(err, os.ErrNotExist) {
		c.t.Errorf("the stopping mount offers a new image: %v", err)
	}
	testenv.Run(c.t, nil, "sh", "-ec", "cd "+c.host.base+"\n"+testenv.DocBlocks(c.t, "console")["normalcopies"])
	for _, g := range c.guests {
		c.host.await("a read of a replaced file", g.read(0, guestDiskSize))
		testkit.Must(c.t, g.Close())
	}
	// The process can run longer, if another test has copied the mount into its namespace.
	testkit.WaitUntil(c.t, "the end of the mount", func() bool { return !c.host.isMounted() })
	for _, g := range c.guests {
		if got, err := os.ReadFile(g.Name()); !bytes.Equal(got, g.content) {
			c.t.Errorf("a guest has lost its backing file: %v", err)
		}
	}
}
