//go:build servers

package faults

import (
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

// sickPart is something that a node depends on, with all that the contract says about this part.
type sickPart struct {
	name   string
	manual string // its row in the table of failures in docs/failures.md
	status string // pattern for the problem in the status
	modes  []sickMode
	faults []sickFault

	isStore bool
	// A node without this part may answer 503, except for images in use. Tokens and records never come from other nodes.
	authorizes bool
	// connect prepares the part before the first start, and gives each node its folder or its links.
	connect func(*sickCluster)
	// use returns a number that grows when a node uses the part for image data. nil: successful downloads prove the use.
	use func(*sickNode) float64
}

// sickMode says where the records of the images are.
type sickMode string

const (
	withDatabase sickMode = "database"
	withGlance   sickMode = "glance"
	// A node does the same in front of a Glimpse as in front of a Glance. One Glance would be too slow for all cells.
	withGlimpse sickMode = "glimpse"
)

var bothModes = []sickMode{withDatabase, withGlimpse}

var sickParts = []sickPart{
	sickStore("file", connectFileStore, refusing, notMounted, silent, hangingData, slow, fullFolder, readOnlyFolder, flapping),
	sickStore("s3", connectS3, refusing, refusedKey("IMGACCESS", "OLDACCESS"), silent, slow, fullServer(fillS3), flapping),
	sickStore("swift", connectSwift, refusing, refusedKey("Key: testing", "Key: expired", "AUTH_tk", "AUTH_xx"), silent, slow, fullServer(fillSwift), flapping),
	sickStore("rbd", connectCeph, refusing, refusedCephKey, silent, slow, fullServer(fillCeph), flapping),
	sickStore("http", connectWebStore, refusing, silent, slow, flapping),
	{
		name: "cache", manual: "The cache disk", status: `disk cache|cache\.disk`, modes: bothModes,
		faults:  []sickFault{refusing, silent, hangingData, slow, fullFolder, fromStart(readOnlyFolder), flapping},
		connect: func(c *sickCluster) { c.mountFolders(func(n *sickNode) string { return n.cache }) },
		use: func(n *sickNode) float64 {
			return nodetest.ReadMetric(n.t, n.Node, `glimpse_cache_bytes{tier="disk"}`)
		},
	},
	{
		name: "data", manual: "The data folder", status: `data_dir`, modes: bothModes,
		faults:  []sickFault{refusing, silent, slow, fullFolder, flapping},
		connect: func(c *sickCluster) { c.mountFolders(func(n *sickNode) string { return n.Dir }) },
	},
	{
		name: "database", manual: "The database", status: `the database`, modes: []sickMode{withDatabase}, authorizes: true,
		faults:  []sickFault{refusing, refusedKey("glimpse\x00", "unknown\x00"), silent, slowAnswers, fullServer(fillDatabase), flapping},
		connect: func(c *sickCluster) { c.linkPart(c.hostOf(c.registry)) },
	},
	{
		name: "keystone", manual: "Keystone", status: `Keystone`, modes: []sickMode{withDatabase, withGlance}, authorizes: true,
		faults:  []sickFault{refusing, refusedServiceUser, silent, slowAnswers, flapping},
		connect: connectKeystone,
	},
	{
		name: "peers", manual: "The link to other nodes", status: `listen\.peer|does not answer`, modes: bothModes,
		faults:  []sickFault{refusing, silent, blockedPort, slow, flapping},
		connect: connectPeers,
		use:     func(n *sickNode) float64 { return n.sumMetrics("glimpse_peer_read_bytes_total") },
	},
	{
		name: "upstream", manual: "The Glance in `registry.url`", status: `Image service|Glance|upstream`, modes: []sickMode{withGlance, withGlimpse},
		authorizes: true,
		faults:     []sickFault{refusing, silent, slow, flapping},
		connect:    func(c *sickCluster) { c.linkPart(c.hostOf(c.registry)) },
	},
}

// sickStore describes the store "tested". The store "main" is the healthy second store.
func sickStore(kind string, connect func(*sickCluster), faults ...sickFault) sickPart {
	return sickPart{
		name: kind, manual: "A store", status: `store tested`, modes: []sickMode{withDatabase}, faults: faults, isStore: true, connect: connect,
		use: (*sickNode).bytesFromStores,
	}
}

// sickFault is one way in which a part fails. It has a form for folders, for links, or for the server itself.
type sickFault struct {
	name   string
	effect faultEffect
	folder testenv.FolderFault
	link   func(*faulttest.Proxy)
	server func(*sickCluster, *sickNode) (repair func())

	atStart bool     // the fault begins before the nodes start, and not during a download
	onlyAll bool     // one node alone can't have the fault
	only    sickMode // "": all modes of the part
}

type faultEffect int

const (
	stopsAll faultEffect = iota
	stopsSometimes
	stopsWrites
	slowsDown
)

const slowRate = 6 << 20

var (
	refusing       = sickFault{name: "refuses", folder: testenv.FolderFault{Errno: syscall.ESTALE}, link: func(w *faulttest.Proxy) { w.SetCut(true) }}
	silent         = sickFault{name: "silent", folder: testenv.FolderFault{Silent: true}, link: (*faulttest.Proxy).Hang}
	hangingData    = sickFault{name: "data-hangs", folder: testenv.FolderFault{SilentData: true}}
	notMounted     = sickFault{name: "not-mounted", folder: testenv.FolderFault{NotMounted: true}, atStart: true}
	fullFolder     = sickFault{name: "full", effect: stopsWrites, folder: testenv.FolderFault{Full: true}}
	readOnlyFolder = sickFault{name: "read-only", effect: stopsWrites, folder: testenv.FolderFault{ReadOnly: true}}
	flapping       = sickFault{name: "comes-and-goes", effect: stopsSometimes}
	slowAnswers    = sickFault{name: "slow", effect: slowsDown, link: func(w *faulttest.Proxy) { w.SlowDown(64 << 10) }}
	slow           = sickFault{
		name: "slow", effect: slowsDown, folder: testenv.FolderFault{Delay: time.Millisecond, ReadRate: slowRate, WriteRate: slowRate},
		link: func(w *faulttest.Proxy) { w.SlowDown(slowRate) },
	}
	// The node still reaches the other nodes.
	blockedPort = sickFault{name: "blocked-port", link: silent.link}
	// In front of a Glance, a node has no user of its own.
	refusedServiceUser = sickFault{name: "refused-key", only: withDatabase, link: refusedKey("glancepw", "formerpw", "Auth-Token: gAAAAA", "Auth-Token: gAAAAX").link}
	// Ceph checks a key only when a client connects, and when its ticket expires after an hour.
	refusedCephKey = sickFault{name: "refused-key", atStart: true, server: removeCephUser}
)

// refusedKey falsifies texts of a login, and closes the connections that have logged in.
func refusedKey(pairs ...string) sickFault {
	return sickFault{name: "refused-key", link: func(w *faulttest.Proxy) {
		w.Falsify(pairs...)
		w.SetCut(true)
		w.SetCut(false)
	}}
}

func fullServer(fill func(*sickCluster) (repair func())) sickFault {
	return sickFault{name: "full", effect: stopsWrites, onlyAll: true, server: func(c *sickCluster, _ *sickNode) func() { return fill(c) }}
}

func fromStart(f sickFault) sickFault {
	f.atStart = true
	return f
}

func (c *sickCluster) hostOf(address string) string {
	u, err := url.Parse(address)
	testkit.Must(c.t, err)
	return u.Host
}

// addStore configures the store "tested".
func (c *sickCluster) addStore(keys ...string) {
	for _, key := range append(keys, "type="+c.part.name) {
		c.sets = append(c.sets, "stores.tested."+key)
	}
}

func connectFileStore(c *sickCluster) {
	dir := c.t.TempDir()
	c.addStore("path="+dir, "shared=true")
	c.mountFolders(func(*sickNode) string { return dir })
}

func connectS3(c *sickCluster) {
	if c.s3Disk = c.t.TempDir(); c.fault.effect == stopsWrites {
		c.s3Disk = faulttest.MountSmallDisk(c.t, "256m")
	}
	s := testenv.VersitygwIn(c.t, c.s3Disk)
	c.addStore(nodetest.OurS3(s, "images")...)
	c.linkPart(c.hostOf(s.URL))
}

func fillS3(c *sickCluster) (repair func()) {
	ballast := filepath.Join(c.s3Disk, "ballast")
	fillDisk(c.t, ballast)
	return func() { testkit.Must(c.t, os.Remove(ballast)) }
}

func connectSwift(c *sickCluster) {
	s := testenv.Swift(c.t)
	c.addStore("auth_version=1", "auth_url="+s.AuthURL, "user="+s.User, "key="+s.Key, "container="+c.id, "create_container_on_put=true",
		"large_object_chunk_size=8MiB")
	c.linkPart(c.hostOf(s.AuthURL))
}

func fillSwift(c *sickCluster) (repair func()) {
	setQuota := func(bytes string) {
		testenv.Run(c.t, testenv.Swift(c.t).Env(), "swift", "post", "--meta", "quota-bytes:"+bytes, c.id)
	}
	setQuota("1000000")
	return func() { setQuota("") }
}

func connectWebStore(c *sickCluster) {
	c.web = testenv.Nginx(c.t, "")
	c.addStore("allowed_hosts=[127.0.0.1]")
	c.sets = append(c.sets, "api.show_multiple_locations=true")
	c.linkPart(c.hostOf(c.web.URL))
}

var cephAddress = regexp.MustCompile(`v2:(127\.0\.0\.1:\d+)`)

// connectCeph gives each node its own user, so that one node can lose its key.
func connectCeph(c *sickCluster) {
	c.ceph = testenv.NewCeph(c.t)
	c.addStore("conf="+c.ceph.Conf, "pool="+c.ceph.Pool, "op_timeout="+sickTimeout)
	for _, n := range c.nodes {
		c.ceph.NewUser(c.t, n.Name, testenv.GlanceRights(c.ceph.Pool)...)
		n.sets = append(n.sets, "stores.tested.user="+n.Name)
		n.SetBinary(testenv.CephBinary(c.t))
	}
	for _, address := range cephAddress.FindAllStringSubmatch(c.askCeph("mon dump")+c.askCeph("osd dump"), -1) {
		c.linkPart(address[1])
	}
}

func (c *sickCluster) askCeph(command string) string {
	out, err := c.ceph.Command(strings.Fields(command)...)
	testkit.Must(c.t, err)
	return out
}

func removeCephUser(c *sickCluster, n *sickNode) (repair func()) {
	saved := filepath.Join(c.t.TempDir(), "keyring")
	testkit.Must(c.t, os.WriteFile(saved, []byte(c.askCeph("auth get client."+n.Name)), 0o600))
	c.askCeph("auth rm client." + n.Name)
	return func() { c.askCeph("auth import -i " + saved) }
}

func fillCeph(c *sickCluster) (repair func()) {
	setRatios := func(ratio string) {
		for _, level := range []string{"nearfull", "backfillfull", "full"} {
			c.askCeph("osd set-" + level + "-ratio " + ratio)
		}
	}
	setRatios("0.001")
	testkit.WaitUntil(c.t, "the pool is full", func() bool { return strings.Contains(c.askCeph("osd pool ls detail"), ",full") })
	return func() { setRatios("0.95") }
}

// fillDatabase lets the server refuse new images with the error of a full disk. The real disk also has the databases of other cells.
func fillDatabase(c *sickCluster) (repair func()) {
	db := nodetest.OpenDatabase(c.t, c.registry)
	run := func(statement string) {
		_, err := db.Exec(statement)
		testkit.Must(c.t, err)
	}
	run("CREATE TRIGGER no_space BEFORE INSERT ON images FOR EACH ROW SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1114, MESSAGE_TEXT = 'The table is full'")
	return func() { run("DROP TRIGGER no_space") }
}

func connectKeystone(c *sickCluster) {
	c.keystone = testenv.Keystone(c.t)
	if c.mode == withDatabase {
		c.sets = append(c.sets, "auth.mode=keystone", "auth.keystone.auth_url="+c.keystone.URL, "auth.keystone.password=glancepw")
	}
	c.linkPart(c.hostOf(c.keystone.URL))
}

// connectPeers leaves the gossip alone, so the other nodes still count the node as alive.
func connectPeers(c *sickCluster) {
	for _, n := range c.nodes {
		for _, other := range c.nodes {
			if other == n {
				continue
			}
			n.links = append(n.links, other.proxies[nodetest.PeerOf(n.Node)])
			if c.fault.name != blockedPort.name {
				n.links = append(n.links, n.proxies[nodetest.PeerOf(other.Node)])
			}
		}
	}
}
