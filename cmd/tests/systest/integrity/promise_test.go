package integrity

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
	"glimpse/proxy/images/origin/origintest"
)

// Stores, caches and links are damaged at random, while all kinds of clients read. A client may fail, but no client may
// finish with other bytes than those of the image. The seed fixes images and damage, but not the order of events.
func TestNoClientFinishesWithOtherBytes(t *testing.T) {
	t.Parallel()
	clouds := map[string]map[string]func(*promiseCloud){
		"sqlite":  {"one node": (*promiseCloud).startNode, "cluster in front": (*promiseCloud).startClusterInFront},
		"mariadb": {"cluster": (*promiseCloud).startCluster},
	}
	for _, engine := range testenv.Engines() {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			for name, start := range clouds[engine] {
				t.Run(name, func(t *testing.T) {
					t.Parallel()
					c, seed := newPromiseCloud(t), testkit.Seed(t)
					start(c)
					c.checkClients()
					for round := range nodetest.Repetitions(3, 30) {
						c.playRound(rand.New(rand.NewPCG(seed, uint64(round))))
					}
					t.Logf("%v; %s", c.results, &c.links)
				})
			}
		})
	}
}

// promisedImage is a qcow2 image of three chunks.
type promisedImage struct {
	id         string
	ofGlance   bool
	file, disk []byte
	stores     []string
	paths      []string // of the copies
	history    []string // what the test has done to the image
	damaged    int      // copies
}

func (m *promisedImage) String() string {
	return fmt.Sprintf("image %s (of a Glance: %t, in %v, %q)", m.id, m.ofGlance, m.stores, m.history)
}

// addImage stores an image in some stores. It leaves no data in the caches.
func (c *promiseCloud) addImage(ofGlance bool, stores ...string) *promisedImage {
	m, a := &promisedImage{ofGlance: ofGlance, stores: stores}, nodetest.On(c.t, c.backend.API)
	m.disk = testkit.DataBytes(c.t, 9<<20)
	for at := 0; at < len(m.disk); at += 4096 {
		clear(m.disk[at:][:3072]) // so the nodes compress the image
		for i := at + 511; i < at+3072; i += 512 {
			m.disk[i] = 1 // and the file has no holes
		}
	}
	m.file, m.id = origintest.MakeQcow2(m.disk), a.Create("promised", "qcow2")
	if ofGlance {
		c.storeAsGlance(m)
	} else {
		c.storeAsGlimpse(m)
	}
	for _, n := range c.entries {
		entry := nodetest.On(c.t, n.API)
		testkit.WaitUntil(c.t, "the image is active", func() bool { return entry.Show(m.id)["status"] == "active" })
	}
	c.evict(m)
	return m
}

func (c *promiseCloud) storeAsGlimpse(m *promisedImage) {
	code, body := nodetest.On(c.t, c.backend.API).Text("PUT", "/v2/images/"+m.id+"/file", string(m.file),
		"Content-Type", "application/octet-stream", "X-Image-Meta-Store", m.stores[0])
	if code != http.StatusNoContent {
		c.t.Fatalf("upload: %d %s", code, body)
	}
	for _, store := range m.stores[1:] {
		args := append([]string{"store", "copy", m.id, "--to", store}, c.backend.Args()...)
		testenv.Run(c.t, nil, testenv.Binary(c.t), args...)
	}
	for _, store := range m.stores {
		m.paths = append(m.paths, nodetest.StoredFile(c.t, filepath.Join(c.folder, store), m.id))
	}
}

func (c *promiseCloud) storeAsGlance(m *promisedImage) {
	recordHash(c.t, c.db, m.id, m.file)
	for _, store := range m.stores {
		path := filepath.Join(c.folder, store, m.id)
		testkit.Must(c.t, os.WriteFile(path, m.file, 0o600))
		url := "file://" + path
		if store == "web" {
			url = c.web + "/" + m.id
		}
		nodetest.ActivateIn(c.t, c.db, m.id, store, url, len(m.file))
		m.paths = append(m.paths, path)
	}
}

func (c *promiseCloud) evict(m *promisedImage) {
	for _, n := range c.nodes {
		nodetest.On(c.t, n.API).Text("DELETE", "/v2/cache/"+m.id, "") // the answer is 404 without cached data
	}
}

// checkClients proves that the clients fail only because of damage.
func (c *promiseCloud) checkClients() {
	m := c.addImage(false, "main")
	for _, client := range promisedClients {
		c.mustFinish(m, client)
	}
}

func (c *promiseCloud) mustFinish(m *promisedImage, client promisedClient) {
	draw := rand.New(rand.NewPCG(0, 0))
	testkit.Eventually(c.t, func() (bool, string) {
		err := c.run(m, client, draw, testkit.WaitLimit)
		return err == nil, fmt.Sprintf("%s of %s: %v", client.name, m, err)
	})
}

var errOtherBytes = errors.New("finished with other bytes")

func compareResult(got, want []byte, how string) error {
	if bytes.Equal(got, want) {
		return nil
	}
	at := 0
	for at < min(len(got), len(want)) && got[at] == want[at] {
		at++
	}
	return fmt.Errorf("%w, %s: %d of %d bytes, which differ at %d", errOtherBytes, how, len(got), len(want), at)
}

// run returns the error of a client that has not finished.
func (c *promiseCloud) run(m *promisedImage, client promisedClient, draw *rand.Rand, patience time.Duration) error {
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	err := client.read(visit{ctx, c, m, draw})
	if errors.Is(err, errOtherBytes) {
		c.t.Errorf("%s of %s: %v", client.name, m, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.results[fmt.Sprintf("%s finished: %t", client.name, err == nil)]++
	return err
}

// playRound uses new images, because the nodes learn the digests of a Glance's image at its first read.
func (c *promiseCloud) playRound(draw *rand.Rand) {
	pick := func(n int, stores ...string) []string {
		draw.Shuffle(len(stores), func(i, k int) { stores[i], stores[k] = stores[k], stores[i] })
		return stores[:n]
	}
	var images []*promisedImage
	for copies := 1; copies <= 2; copies++ {
		images = append(images, c.addImage(false, pick(copies, "main", "slow")...),
			c.addImage(true, pick(copies, "main", "slow", "web")...))
	}
	var damage []func()
	for _, m := range images {
		c.drawPast(m, draw)
		damage = append(damage, c.drawDamageOfCopies(m, draw)...)
	}
	damage = append(damage, c.drawDamageOfCaches(draw), c.links.drawFaults(draw))

	var all sync.WaitGroup
	for _, apply := range damage {
		if delay := time.Duration(draw.IntN(900)-600) * time.Millisecond; delay > 0 {
			all.Go(func() { time.Sleep(delay); apply() })
		} else {
			apply()
		}
	}
	for _, m := range images {
		patience := testkit.WaitLimit
		if m.damaged == len(m.paths) && !slices.Contains(c.entries, c.backend) {
			patience = time.Duration(nodetest.Repetitions(3, 30)) * time.Second // a node in front repeats a refused read for long
		}
		for _, client := range promisedClients {
			own := rand.New(rand.NewPCG(draw.Uint64(), 0))
			all.Go(func() { _ = c.run(m, client, own, patience) }) // a client may fail
		}
	}
	all.Wait()

	c.links.repair()
	for _, m := range images {
		if !m.ofGlance && m.damaged < len(m.paths) {
			c.mustFinish(m, promisedClients[0])
		}
		nodetest.On(c.t, c.backend.API).Text("DELETE", "/v2/images/"+m.id, "")
	}
}

// drawPast leaves an image unread, cached, or read and evicted.
func (c *promiseCloud) drawPast(m *promisedImage, draw *rand.Rand) {
	past := draw.IntN(4)
	if past >= 2 {
		m.history = append(m.history, "read")
		c.mustFinish(m, promisedClients[0])
	}
	if past == 3 {
		m.history = append(m.history, "evicted")
		c.evict(m)
	}
}

// drawDamageOfCopies flips a bit in some copies. A failing disk keeps the time of the file, and a program changes it.
func (c *promiseCloud) drawDamageOfCopies(m *promisedImage, draw *rand.Rand) (damage []func()) {
	for i, path := range m.paths {
		at, keepsTime := draw.Int64N(int64(len(m.file))), draw.IntN(4) > 0
		if draw.IntN(3) == 0 {
			continue
		}
		m.damaged++
		m.history = append(m.history, fmt.Sprintf("flip at %d in %s, old time: %t", at, m.stores[i], keepsTime))
		damage = append(damage, func() {
			info, err := os.Stat(path)
			if err == nil {
				err = faulttest.FlipBit(path, at, 1)
			}
			if err == nil && keepsTime {
				err = os.Chtimes(path, time.Time{}, info.ModTime())
			}
			c.checkDamage(err)
		})
	}
	return damage
}

// drawDamageOfCaches flips a bit in half of the chunks in the disk caches.
func (c *promiseCloud) drawDamageOfCaches(draw *rand.Rand) func() {
	own := rand.New(rand.NewPCG(draw.Uint64(), 0))
	return func() {
		for _, n := range c.nodes {
			c.checkDamage(filepath.WalkDir(filepath.Join(n.Dir, "cache"), func(path string, d fs.DirEntry, err error) error {
				if err != nil || strings.Count(d.Name(), "-") != 2 || own.IntN(2) == 0 {
					return nil //nolint:nilerr // the node has removed the entry
				}
				info, err := d.Info()
				if err == nil && info.Size() > 1<<16 {
					err = faulttest.FlipBit(path, own.Int64N(info.Size()), 1)
				}
				c.checkDamage(err)
				return nil
			}))
		}
	}
}

// checkDamage tolerates that a node has replaced a file.
func (c *promiseCloud) checkDamage(err error) {
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.t.Error(err)
	}
}
