package node

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"uuid"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/node/storage"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/cmd/glimpse/ops/doctor"
	"glimpse/cmd/glimpse/ops/opsapi"
	"glimpse/registry/base/secret"
	"glimpse/registry/sqlstore/sqltest"
)

// clinic runs nodes with one SQLite database in this process. In their settings, DIR is a common folder.
type clinic struct {
	t     *testing.T
	dir   string
	nodes []*testNode
}

func newClinic(t *testing.T) *clinic {
	c := &clinic{t: t, dir: sqltest.MemoryDir(t)}
	testkit.Must(t, sqltest.CreateDatabase(filepath.Join(c.dir, "registry.db")))
	return c
}

const (
	inCluster    = "cluster.label=test"
	commonFolder = "stores.main.path=DIR/images"
	isShared     = "stores.main.shared=true"
)

// settings returns the function that reads the configuration of a node. Its file is DIR/NAME/glimpse.yaml.
func (c *clinic) settings(name string, sets ...string) func() (config.Config, error) {
	file := writeTestFile(c.t, c.dir, name+"/glimpse.yaml", "{}")
	all := []string{
		"node.name=" + name, "data_dir=DIR/" + name + "/data", "cache.memory.size=64MiB", "cache.disk.size=0",
		"registry.url=mysql://127.0.0.1:1/unused", "listen.ops=127.0.0.1:0", "listen.gossip=127.0.0.1:0",
		"listen.api=" + testenv.FreeAddress(c.t), "listen.peer=" + testenv.FreeAddress(c.t),
	}
	if len(c.nodes) > 0 && slices.Contains(sets, inCluster) && !slices.Contains(sets, "cluster.edge=true") {
		all = append(all, "cluster.join=["+c.nodes[0].cluster.members.Address()+"]")
	}
	all = append(all, sets...)
	for i := range all {
		all[i] = strings.ReplaceAll(all[i], "DIR", c.dir)
	}
	return func() (config.Config, error) {
		conf, err := config.Load(file, nil, all)
		if strings.HasSuffix(conf.Registry.URL.Reveal(), "/unused") { // the configuration refuses SQLite for a cluster
			conf.Registry.URL = secret.Text("sqlite:" + filepath.Join(c.dir, "registry.db"))
		}
		return conf, err
	}
}

func (c *clinic) start(name string, sets ...string) *testNode {
	t, load := c.t, c.settings(name, sets...)
	t.Helper()
	conf, err := load()
	testkit.Must(t, err)
	ctx, stop := context.WithCancel(context.Background())
	n, err := New(ctx, Options{Config: conf, Log: discardLog(), Reload: Reload{Load: load, Level: new(slog.LevelVar)}})
	testkit.Must(t, err)
	stopped := make(chan struct{})
	go func() { defer close(stopped); n.Run(ctx, ctx) }()
	t.Cleanup(func() { stop(); <-stopped })
	node := &testNode{n, t, stop, stopped}
	if n.cluster != nil {
		testkit.WaitUntil(t, "the node table has the node", n.cluster.heartbeat.IsLive)
	}
	if !slices.Contains(sets, inCluster) {
		return node
	}
	c.nodes = append(c.nodes, node)
	for _, other := range c.nodes {
		testkit.WaitUntil(t, "the nodes reach each other", func() bool {
			return len(other.cluster.Others()) == len(c.nodes)-1 && other.cluster.peers.Ping(t.Context(), storage.ToNode(n.cluster.nodeRow(conf))) == nil
		})
	}
	return node
}

// alone examines a node that does not run. No server of these tests is silent, so only a busy machine causes a timeout.
func (c *clinic) alone(name string, sets ...string) (report doctor.Report) {
	conf, err := c.settings(name, sets...)()
	testkit.Must(c.t, err)
	testkit.Eventually(c.t, func() (bool, string) {
		report = ExamineAlone(c.t.Context(), conf)
		seen := fmt.Sprint(report.Findings)
		return !strings.Contains(seen, "timeout") && !strings.Contains(seen, "deadline exceeded"), seen
	})
	return report
}

func (r *testNode) examine() doctor.Report {
	client, err := opsapi.NewRemoteClient(r.ops.ln.Addr().String(), opsapi.Credentials{})
	testkit.Must(r.t, err)
	defer client.Close()
	var report doctor.Report
	testkit.WaitUntil(r.t, "all nodes answer in time", func() bool {
		report, err = client.Examine(r.t.Context())
		testkit.Must(r.t, err)
		return !slices.ContainsFunc(report.Findings, opsapi.IsSilence) && !strings.Contains(fmt.Sprint(report.NotTested), "did not answer")
	})
	return report
}

func (c *clinic) serve(h http.HandlerFunc) string {
	s := httptest.NewServer(h)
	c.t.Cleanup(s.Close)
	return s.URL
}

func (c *clinic) answerWith(code int) string {
	return c.serve(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) })
}

func (c *clinic) write(name, text string) { writeTestFile(c.t, c.dir, name, text) }

// expectFinding requires a finding with a remedy. Its nodes and its sentence contain the text.
func expectFinding(t *testing.T, r doctor.Report, kind diagnosis.Kind, text string) {
	t.Helper()
	if !slices.ContainsFunc(r.Findings, func(p diagnosis.Problem) bool {
		return p.Kind == kind && p.Remedy != "" && strings.Contains(fmt.Sprint(p.Nodes, " ", p.Text()), text)
	}) || strings.Contains(fmt.Sprint(r), "s3cret") {
		t.Errorf("want a finding %s with %q, and no secret:\n%+v", kind, text, r)
	}
}

func withKeystone(url string) []string {
	return []string{"auth.mode=keystone", "auth.keystone.auth_url=" + url, "auth.keystone.password=s3cret"}
}

func withS3(endpoint string) []string {
	return []string{
		"stores.s3.type=s3", "stores.s3.endpoint=" + endpoint, "stores.s3.bucket=images", "stores.s3.access_key=a",
		"stores.s3.secret_key=s3cret", "stores.s3.retries=0",
	}
}

func withCertificate(t *testing.T, address string, until time.Duration) []string {
	file := writeServerCertificate(t, address, -time.Hour, until)
	return []string{"listen.tls.address=" + testenv.FreeAddress(t), "listen.tls.cert=" + file, "listen.tls.key=" + file}
}

var oldLinkKey, newLinkKey = strings.Repeat("s3cret", 7), strings.Repeat("s3cret", 8)

const year = 365 * 24 * time.Hour

var ordinaryMistakes = []struct {
	name string
	kind diagnosis.Kind
	text string
	make func(*clinic) doctor.Report
}{
	{"database does not listen", diagnosis.RegistryUnavailable, "registry.url", func(c *clinic) doctor.Report {
		return c.alone("a", "registry.url=mysql://glance:s3cret@"+testenv.FreeAddress(c.t)+"/glance")
	}},
	{"port is in use", doctor.StartFails, "listen.api", func(c *clinic) doctor.Report {
		return c.alone("a", "listen.api="+strings.TrimPrefix(c.answerWith(200), "http://"))
	}},
	{"key of certificate is missing", doctor.StartFails, "listen.tls", func(c *clinic) doctor.Report {
		return c.alone("a", append(withCertificate(c.t, "127.0.0.1", year), "listen.tls.key=DIR/none")...)
	}},
	{"key belongs to another certificate", doctor.StartFails, "listen.tls", func(c *clinic) doctor.Report {
		other := writeServerCertificate(c.t, "127.0.0.1", 0, year)
		return c.alone("a", append(withCertificate(c.t, "127.0.0.1", year), "listen.tls.key="+other)...)
	}},
	{"certificate expires", diagnosis.CertificateExpires, "listen.tls.cert", func(c *clinic) doctor.Report {
		return c.start("a", withCertificate(c.t, "127.0.0.1", time.Hour)...).examine()
	}},
	{"certificate of stopped node has expired", diagnosis.CertificateExpires, "has expired", func(c *clinic) doctor.Report {
		return c.alone("a", withCertificate(c.t, "127.0.0.1", -time.Minute)...)
	}},
	{"password of Keystone is wrong", diagnosis.KeystoneUnavailable, "refuses the login", func(c *clinic) doctor.Report {
		return c.start("a", withKeystone(c.answerWith(401))...).examine()
	}},
	{"Keystone does not listen", diagnosis.KeystoneUnavailable, "connection refused", func(c *clinic) doctor.Report {
		return c.alone("a", withKeystone("http://"+testenv.FreeAddress(c.t))...)
	}},
	{"CA of Keystone is missing", diagnosis.KeystoneUnavailable, "certificate", func(c *clinic) doctor.Report {
		s := httptest.NewTLSServer(http.NotFoundHandler())
		defer s.Close()
		return c.alone("a", withKeystone(s.URL)...)
	}},
	{"upstream is no Image service", diagnosis.RegistryUnavailable, "registry.url", func(c *clinic) doctor.Report {
		return c.start("a", "registry.url="+c.answerWith(404)).examine()
	}},
	{"RabbitMQ does not listen", doctor.NotificationsFail, "transport_url", func(c *clinic) doctor.Report {
		return c.alone("a", "notifications.transport_url=rabbit://u:s3cret@"+testenv.FreeAddress(c.t)+"/")
	}},
	{"one node has a wrong key for S3", diagnosis.StoreUnavailable, "[b] the test of the store s3", func(c *clinic) doctor.Report {
		a := c.start("a", inCluster)
		c.start("b", append(withS3(c.answerWith(403)), inCluster)...)
		return a.examine()
	}},
	{"S3 of stopped node does not listen", diagnosis.StoreUnavailable, "stores.s3", func(c *clinic) doctor.Report {
		return c.alone("a", withS3("http://"+testenv.FreeAddress(c.t))...)
	}},
	{"folder is not mounted", diagnosis.StoreUnavailable, "the test of the store main fails", func(c *clinic) doctor.Report {
		a := c.start("a", inCluster, commonFolder, isShared)
		c.start("b", inCluster, commonFolder, isShared)
		testkit.Must(c.t, os.Rename(c.dir+"/images", c.dir+"/away"))
		return a.examine()
	}},
	{"shared folder has another path", diagnosis.FolderNotShared, "[b]", func(c *clinic) doctor.Report {
		a := c.start("a", inCluster, commonFolder, isShared)
		c.start("b", inCluster, isShared)
		return a.examine()
	}},
	{"common folder lacks shared", doctor.FolderShared, "stores.main.shared", func(c *clinic) doctor.Report {
		c.start("a", inCluster, commonFolder)
		return c.start("b", inCluster, commonFolder).examine()
	}},
	{"store was renamed", doctor.StoreMissing, "the store old", func(c *clinic) doctor.Report {
		c.start("a", "stores.old.type=file", "stores.old.path=old", "default_store=old").user().upload("", "data")
		return c.alone("b")
	}},
	{"encryption key is missing", doctor.SettingDoubtful, "api.metadata_encryption_key", func(c *clinic) doctor.Report {
		c.start("a", "api.metadata_encryption_key=s3cret7890123456").user().upload("", "data")
		return c.alone("b")
	}},
	{"policy rule is misspelt", doctor.SettingDoubtful, "download_images", func(c *clinic) doctor.Report {
		c.write("a/policy.yaml", `download_images: "!"`)
		return c.start("a").examine()
	}},
	{"policy rule has no value", doctor.SettingDoubtful, "delete_image", func(c *clinic) doctor.Report {
		c.write("a/policy.yaml", `delete_image:`)
		return c.alone("a")
	}},
	{"policy file broke after the start", doctor.StartFails, "policy.yaml", func(c *clinic) doctor.Report {
		a := c.start("a")
		c.write("a/policy.yaml", `{`)
		return a.examine()
	}},
	{"file of another node has a typo", doctor.StartFails, "[b] the configuration has an error", func(c *clinic) doctor.Report {
		a := c.start("a", inCluster)
		c.start("b", inCluster)
		c.write("b/glimpse.yaml", "cahce: {}")
		return a.examine()
	}},
	{"restart was forgotten", doctor.SettingsPending, "(api.delayed_delete): restart", func(c *clinic) doctor.Report {
		a := c.start("a")
		c.write("a/glimpse.yaml", "api: {delayed_delete: true}")
		return a.examine()
	}},
	{"reload was forgotten", doctor.SettingsPending, "(links.keys): reload", func(c *clinic) doctor.Report {
		a := c.start("a")
		c.write("a/glimpse.yaml", "links: {keys: ["+newLinkKey+"]}")
		return a.examine()
	}},
	{"label has a typo", diagnosis.NotInGossip, "node b", func(c *clinic) doctor.Report {
		c.start("b", "cluster.label=tset")
		return c.start("a", inCluster).examine()
	}},
	{"one node lacks the policy file", diagnosis.SettingDiffers, "policy", func(c *clinic) doctor.Report {
		c.write("a/policy.yaml", `download_image: "!"`)
		c.start("a", inCluster)
		return c.start("b", inCluster).examine()
	}},
	{"one node has other keys for links", diagnosis.SettingDiffers, "links.keys", func(c *clinic) doctor.Report {
		c.start("a", inCluster, "links.keys=["+oldLinkKey+"]")
		return c.start("b", inCluster, "links.keys=["+newLinkKey+"]").examine()
	}},
	{"one node has a number as weight", doctor.SettingDoubtful, "node.weight", func(c *clinic) doctor.Report {
		c.start("a", inCluster, "node.weight=2")
		return c.start("b", inCluster).examine()
	}},
	{"label is missing", doctor.NotInCluster, "cluster.label", func(c *clinic) doctor.Report {
		c.start("a", inCluster)
		return c.start("b").examine()
	}},
	{"trusted proxies are missing", diagnosis.DirectDownloadsFail, "log.trusted_proxies", func(c *clinic) doctor.Report {
		return c.start("a", redirectLocalClients[1]).examine()
	}},
	{"zone of direct downloads has a typo", diagnosis.DirectDownloadsFail, "zone rack1", func(c *clinic) doctor.Report {
		const entry = "api.direct_downloads=[{network: 127.0.0.0/8, zone: rack1}]"
		return c.start("a", "node.zone=rack-1", redirectLocalClients[0], entry).examine()
	}},
	{"certificate has another address", diagnosis.DirectDownloadsFail, "certificate of listen.tls", func(c *clinic) doctor.Report {
		return c.start("a", append(withCertificate(c.t, "127.0.0.2", year), redirectLocalClients...)...).examine()
	}},
	{"clients use TLS and the node has none", diagnosis.DirectDownloadsFail, "set listen.tls", func(c *clinic) doctor.Report {
		return c.start("a", redirectLocalClients[0], "api.direct_downloads=[{network: 127.0.0.0/8, scheme: https}]").examine()
	}},
	{"advertised address was copied", diagnosis.DirectDownloadsFail, "[b] another server", func(c *clinic) doctor.Report {
		sets := append([]string{inCluster}, redirectLocalClients...)
		a := c.start("a", sets...)
		c.start("b", append(sets, "cluster.advertise.api="+a.api.Addr().String())...)
		return a.examine()
	}},
	{"advertised port is wrong", diagnosis.DirectDownloadsFail, "nothing listens", func(c *clinic) doctor.Report {
		return c.start("a", append([]string{"cluster.advertise.api=" + testenv.FreeAddress(c.t)}, redirectLocalClients...)...).examine()
	}},
	{"node was left out of service", diagnosis.OutOfService, "api.disable_by_file_path", func(c *clinic) doctor.Report {
		c.write("off", "")
		return c.start("a", "api.disable_by_file_path=DIR/off").examine()
	}},
}

// runBeside is t.Run for tests that mostly wait for the gossip. t.Parallel would run only one for each processor.
func runBeside(t *testing.T, all *sync.WaitGroup, name string, test func(*testing.T)) {
	all.Go(func() {
		clinicSlots <- struct{}{}
		defer func() { <-clinicSlots }()
		t.Run(name, test)
	})
}

// clinicSlots limits the tests of runBeside, because dozens of nodes in one process starve each other.
var clinicSlots = make(chan struct{}, 5)

func TestDoctorNamesOrdinaryMistakes(t *testing.T) {
	t.Parallel()
	var all sync.WaitGroup
	defer all.Wait()
	for _, m := range ordinaryMistakes {
		runBeside(t, &all, m.name, func(t *testing.T) { expectFinding(t, m.make(newClinic(t)), m.kind, m.text) })
	}
}

func TestCopyOfFolderLacksNewObject(t *testing.T) {
	c := newClinic(t)
	key := uuid.New().String() + "-" + strings.Repeat("0", 32)
	e, p := c.start("a", commonFolder, isShared).forDoctor(nil), doctor.Probe{Store: "main", Key: key, Folder: c.dir + "/images"}
	if s, err := e.Look(t.Context(), p); s != doctor.Unseen {
		t.Error(s, err)
	}
	c.write("images/"+key, "")
	if s, err := e.Look(t.Context(), p); s != doctor.Seen {
		t.Error(s, err)
	}
}

func zoneStore(zone string) []string {
	key := "stores." + zone + "."
	return []string{key + "type=file", key + "path=DIR/" + zone, key + "shared=true", key + "zone=" + zone}
}

func TestDoctorFindsNothingInSoundInstallations(t *testing.T) {
	t.Parallel()
	var running sync.WaitGroup
	defer running.Wait()
	member := []string{inCluster, commonFolder, isShared}
	with := func(sets ...string) []string { return slices.Concat(member, sets) }
	for name, nodes := range map[string][][]string{
		"single node":      {nil},
		"shared folder":    {member, member, member},
		"own folders":      {{inCluster}, {inCluster}},
		"hypervisor":       {member, with("node.role=client")},
		"edge zone":        {member, with("node.zone=edge", "cluster.edge=true")},
		"direct downloads": {with(redirectLocalClients...), with(redirectLocalClients...)},
		"rotation of keys": {
			with("links.keys=[" + oldLinkKey + ", " + newLinkKey + "]"), with("links.keys=[" + newLinkKey + ", " + oldLinkKey + "]"),
		},
		"trial": {with("trial=true"), with("trial=true")},
		"sites": {
			with(slices.Concat(zoneStore("east"), zoneStore("west"), []string{"node.zone=east"})...),
			with(append(zoneStore("west"), "node.zone=west")...),
		},
	} {
		runBeside(t, &running, name, func(t *testing.T) {
			c := newClinic(t)
			var all []*testNode
			for i, sets := range nodes {
				all = append(all, c.start(fmt.Sprint("n", i), sets...))
			}
			all[0].user().upload("", "data")
			for _, n := range all {
				if r := n.examine(); len(r.Findings) > 0 || len(r.Tested) == 0 {
					t.Errorf("%s: %+v", n.config.Node.Name, r)
				}
			}
			if left, _ := filepath.Glob(c.dir + "/images/[^.]*"); len(left) > 1 {
				t.Errorf("objects of the doctor are left: %q", left)
			}
		})
	}
	runBeside(t, &running, "in front of another service", func(t *testing.T) {
		c := newClinic(t)
		if r := c.start("front", "registry.url="+c.start("back").user().url).examine(); len(r.Findings) > 0 {
			t.Errorf("%+v", r)
		}
	})
	runBeside(t, &running, "before the first start", func(t *testing.T) {
		if r := newClinic(t).alone("a", "registry.url=sqlite:new.db"); len(r.Findings) > 0 || len(r.NotTested) == 0 {
			t.Errorf("%+v", r)
		}
	})
}

// A store of the type http has no objects of its own.
func TestDoctorMissesNoTestOfWebStore(t *testing.T) {
	t.Parallel()
	c := newClinic(t)
	sets := []string{inCluster, commonFolder, isShared, "stores.mirrors.type=http"}
	a := c.start("a", sets...)
	c.start("b", sets...)
	if r := a.examine(); strings.Contains(fmt.Sprint(r.NotTested), "mirrors") || !strings.Contains(fmt.Sprint(r.Tested), "mirrors") {
		t.Errorf("%+v", r)
	}
}

func TestDoctorWritesNothingInTrialsAndReadOnlyStores(t *testing.T) {
	t.Parallel()
	for _, sets := range [][]string{{"trial=true"}, {"stores.main.read_only=true", "default_store="}} {
		c := newClinic(t)
		sets = append(sets, inCluster, commonFolder, isShared)
		a := c.start("a", sets...)
		c.start("b", sets...)
		past := time.Unix(1e9, 0)
		testkit.Must(t, os.Chtimes(c.dir+"/images", past, past))
		r := a.examine()
		_, err := a.forDoctor(nil).Share(t.Context(), doctor.ShareRequest{Store: "main"})
		info, statErr := os.Stat(c.dir + "/images")
		testkit.Must(t, statErr)
		if err == nil || !info.ModTime().Equal(past) || !strings.Contains(fmt.Sprint(r.NotTested), "same objects in the store main") {
			t.Errorf("%q: %v, changed at %v, %+v", sets, err, info.ModTime(), r)
		}
	}
}
