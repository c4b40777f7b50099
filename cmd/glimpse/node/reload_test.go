package node

import (
	"crypto/tls"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/proxy/access/policy"
	"glimpse/registry/periodic"
)

// reloadableNode is a node with a configuration file, a certificate and a policy file.
type reloadableNode struct {
	*testNode
	dir      string
	requests chan struct{}
	level    *slog.LevelVar
	log      *testkit.Log
}

func startWithFiles(t *testing.T) *reloadableNode {
	r := &reloadableNode{dir: t.TempDir(), requests: make(chan struct{}, 1), level: new(slog.LevelVar), log: new(testkit.Log)}
	r.writeCertificate(t)
	r.writeFile(t, "policy.yaml", "")
	r.writeFile(t, "swift.conf", "[ref1]\nuser = service:glance\nkey = x\nauth_address = http://127.0.0.1:1/v3\n")
	r.writeFile(t, "glimpse.yaml", `{listen: {tls: {address: "127.0.0.1:0", cert: cert.pem, key: key.pem}}, `+storesYAML("former")+"}")
	log := slog.New(slog.NewTextHandler(r.log, &slog.HandlerOptions{Level: r.level}))
	r.testNode = startReloadable(t, log, filepath.Join(r.dir, "glimpse.yaml"), nil, Reload{Requests: r.requests, Level: r.level})
	return r
}

func (r *reloadableNode) writeFile(t *testing.T, name, text string) {
	t.Helper()
	testkit.Must(t, os.WriteFile(filepath.Join(r.dir, name), []byte(text), 0o600))
}

// writeCertificate writes a new certificate.
func (r *reloadableNode) writeCertificate(t *testing.T) {
	t.Helper()
	cert, key := testenv.Certificate(t)
	for from, to := range map[string]string{cert: "cert.pem", key: "key.pem"} {
		b, err := os.ReadFile(from)
		testkit.Must(t, err)
		r.writeFile(t, to, string(b))
	}
}

// reload requests a reload and returns the new lines of the log.
func (r *reloadableNode) reload(t *testing.T) string {
	t.Helper()
	before := len(r.log.String())
	r.requests <- struct{}{}
	r.requests <- struct{}{} // accepted after the first reload
	var log string
	testkit.Eventually(t, func() (bool, string) {
		log = r.log.String()[before:]
		return strings.Count(log, "configuration was ") == 2, log + "two reloads in this log"
	})
	return log
}

// activeSettings are the current values of reloadable settings.
type activeSettings struct {
	level   slog.Level
	cert    string
	publish bool // the policy lets publishers publish images
	secret  bool // the S3 store uses the new secret key
}

func (r *reloadableNode) activeSettings(t *testing.T) (s activeSettings) {
	t.Helper()
	c, err := tls.Dial("tcp", r.tls.Addr().String(), &tls.Config{InsecureSkipVerify: true})
	testkit.Must(t, err)
	defer c.Close()
	s.level, s.cert = r.level.Level(), string(c.ConnectionState().PeerCertificates[0].Raw)
	s.publish = r.policy.Engine().Allows("publicize_image", policy.Credentials{ProjectID: "p", Roles: []string{"publisher"}}, nil)
	for _, st := range r.stores.All() {
		if st.ID == "s3" {
			w, err := st.Backend.Create(t.Context(), "k", 1)
			testkit.Must(t, err)
			s.secret = strings.Contains(w.Locator().Reveal(), "current")
		}
	}
	return s
}

// storesYAML returns the stores section of the configuration, with a secret key for the S3
// store.
func storesYAML(secret string) string {
	return `stores: {main: {type: file, path: images}, s3: {type: s3, endpoint: "http://127.0.0.1:1", bucket: images, part_size: 8MiB, access_key: AK, secret_key: ` + secret + `, location_credentials: true}, swift: {type: swift, config_file: swift.conf, container: images, large_object_chunk_size: 8MiB}}`
}

var newConfig = `{listen: {tls: {address: "127.0.0.1:0", cert: cert.pem, key: key.pem}}, log: {level: debug}, limits: {max_connections: 7}, services: {auditor: {bytes_per_second: 5MiB}}, ` + storesYAML("current") + "}"

func TestReloadAppliesReloadableSettings(t *testing.T) {
	r := startWithFiles(t)
	former := r.activeSettings(t)
	r.writeCertificate(t)
	r.writeFile(t, "glimpse.yaml", newConfig)
	r.writeFile(t, "policy.yaml", "publicize_image: role:publisher")
	log := r.reload(t)
	if s := r.activeSettings(t); s.level != slog.LevelDebug || s.cert == former.cert || !s.publish || !s.secret {
		t.Errorf("%+v, new certificate %v", s, s.cert != former.cert)
	}
	if all := r.runner.LocalStatus(); !slices.ContainsFunc(all, func(s periodic.Status) bool { return s.Name == "auditor" && s.Limits.Bytes == 5<<20 }) {
		t.Errorf("the auditor lacks its new limit: %+v", all)
	}
	if !strings.Contains(log, "keys=limits.max_connections\n") {
		t.Errorf("the log does not name the setting that needs a restart, or names others: %s", log)
	}
}

func TestReloadChangesCacheSizes(t *testing.T) {
	next := config.Config{} // set before each reload
	r := &reloadableNode{requests: make(chan struct{}, 1), level: new(slog.LevelVar), log: new(testkit.Log)}
	log := slog.New(slog.NewTextHandler(r.log, nil))
	sets := []string{"cache.disk.size=100MiB", "stores.s3.type=s3", "stores.s3.endpoint=https://s3.example.org", "stores.s3.bucket=images", "stores.s3.part_size=8MiB", "stores.s3.access_key=a", "stores.s3.secret_key=b"}
	r.testNode = startChanged(t, log, "", sets, Reload{Requests: r.requests, Level: r.level}, func(n *Node) {
		next = n.config
		n.reloader.Load = func() (config.Config, error) { return next, nil }
	})
	next.Cache.Disk.Size, next.Cache.Disk.LowMark = 50<<20, 0.5
	next.Cache.Memory.Size = 24 << 20
	if log := r.reload(t); !strings.Contains(log, "two parts") || r.cache.Stats().Buffers != 16 || r.cache.Stats().DiskLimit != 100<<20 {
		t.Errorf("the memory is too small for the parts of a store, but the node accepts it: %s", log)
	}
	next.Cache.Memory.Size = 48 << 20
	if log := r.reload(t); strings.Contains(log, "restart") || r.cache.Stats().DiskLimit != 50<<20 {
		t.Errorf("the disk cache has %d bytes; the log: %s", r.cache.Stats().DiskLimit, log)
	}
	testkit.WaitUntil(t, "the cache has 12 buffers", func() bool { return r.cache.Stats().Buffers == 12 })
}

// Other nodes would send it the share of a node with a large disk, but it has only memory.
func TestDiskCacheCountsAfterRestart(t *testing.T) {
	var n Node
	next := config.Cache{}
	next.Memory.Size, next.Disk.Size = 1<<30, 1<<40
	if w := n.weightAfterReload(next); w != 1<<30 {
		t.Errorf("without an open disk cache: %d", w)
	}
	n.config.Cache.Disk.Size = 1 << 30
	if w := n.weightAfterReload(next); w != 1<<30+1<<40 {
		t.Errorf("with a disk cache: %d", w)
	}
}

func TestFailedReloadChangesNothing(t *testing.T) {
	for name, text := range map[string]string{
		"glimpse.yaml": "log: {level: loud}",
		"policy.yaml":  "publicize_image: role:admin or",
		"key.pem":      "",
		"swift.conf":   "[ref1]",
	} {
		t.Run(name, func(t *testing.T) {
			r := startWithFiles(t)
			former := r.activeSettings(t)
			r.writeCertificate(t)
			r.writeFile(t, "glimpse.yaml", newConfig)
			r.writeFile(t, "policy.yaml", "publicize_image: role:publisher")
			r.writeFile(t, name, text)
			log := r.reload(t)
			if !strings.Contains(log, "level=ERROR") || !strings.Contains(log, "nothing has changed") {
				t.Errorf("the log reports no error: %s", log)
			}
			now := r.activeSettings(t)
			now.publish = false // the node also watches the policy files by itself
			if now != former {
				t.Errorf("%+v, it was %+v", now, former)
			}
		})
	}
}
