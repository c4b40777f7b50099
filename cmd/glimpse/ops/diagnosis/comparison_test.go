package diagnosis

import (
	"context"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cluster"
	"glimpse/cmd/glimpse/config"
	"glimpse/proxy/access/policy"
	"glimpse/proxy/api/imageschema"
	"glimpse/registry"
	"glimpse/registry/base/settings"
)

const oldKey, newKey = "old-key-old-key-old-key-old-key-old", "new-key-new-key-new-key-new-key-new"

const hypervisor = "node: {role: client}, default_store: '', stores: {web: {type: http}}"

func setupOf(t *testing.T, text string) Setup {
	t.Helper()
	file := filepath.Join(t.TempDir(), "glimpse.yaml")
	testkit.Must(t, os.WriteFile(file, []byte("{"+text+"}"), 0o600))
	sets := []string{"cluster.label=test", "registry.url=mysql://127.0.0.1:1/glance", "data_dir=" + t.TempDir()}
	c, err := config.Load(file, nil, sets)
	testkit.Must(t, err)
	rules, err := policy.Configure(policy.Config{})
	testkit.Must(t, err)
	schema, err := imageschema.New(map[string]any{})
	testkit.Must(t, err)
	return Setup{Config: c, Policy: rules, Schema: schema, Secret: []byte("secret")}
}

func memberOf(name string, c config.Config) Member {
	return Member{ID: name, Name: name, Zone: c.Node.Zone, Client: c.Node.Role == "client", Edge: c.Cluster.Edge}
}

// differencesOf compares the nodes a and b, which have the first configuration, with the node c.
func differencesOf(t *testing.T, most, odd string) []Problem {
	t.Helper()
	var r round
	for name, text := range map[string]string{"a": most, "b": most, "c": odd} {
		s := setupOf(t, text)
		r.nodes = append(r.nodes, sample{Member: memberOf(name, s.Config), Facts: s.describe()})
	}
	return r.differences()
}

func bucket(id, keys string) string {
	return id + ": {type: s3, endpoint: 'http://127.0.0.1:1', access_key: a, secret_key: s, " + keys + "}"
}

func onlyStore(id, keys string) string {
	return "default_store: " + id + ", stores: {" + bucket(id, keys) + "}"
}

func TestDifferenceNamesSettingAndNode(t *testing.T) {
	for _, c := range []struct{ most, odd, want string }{
		{"", "api: {image_size_cap: 1GiB}", "api.image_size_cap is 1TiB on a, b, but 1GiB on c"},
		{"", "node: {zone: far}, cache: {share: project}", "cache.share is verified on a, b, but project on c"},
		{"", "auth: {mode: trusted-headers}", "auth.mode is none on a, b, but trusted-headers on c"},
		{"", "api: {image_size_cap: 1025GiB}", "but 1025GiB on c"},
		{"", "node: {weight: 2}", "node.weight is a percentage on a, b, but a number on c"},
		{"links: {keys: [" + oldKey + "]}", "", "links.keys on c differs from that on a, b"},
		{"links: {keys: [" + oldKey + "]}", "links: {keys: [" + newKey + ", " + oldKey + "]}", "links.keys on c differs"},
		{"links: {swift_keys: [" + oldKey + "]}", "links: {swift_keys: [" + newKey + "]}", "links.swift_keys on c differs"},
		{"api: {metadata_encryption_key: " + oldKey[:16] + "}", hypervisor, "api.metadata_encryption_key on c differs"},
		{onlyStore("s", "bucket: one"), onlyStore("s", "bucket: two"), "stores.s.bucket is one on a, b, but two on c"},
		{"stores: {main: {type: file, path: /a, shared: true}}", "stores: {main: {type: file, path: /a}}", "stores.main.shared is true on a, b"},
		{"stores: {main: {type: file, path: /a, shared: true}}", "stores: {main: {type: file, path: /b, shared: true}}", "[/b] on c"},
		{"stores: {main: {type: file, path: a}, web: {type: http}}", "", "the store web of a, b is missing on c"},
		{
			"stores: {main: {type: file, path: a}, " + bucket("s3", "bucket: one") + "}",
			"stores: {main: {type: file, path: a}, " + bucket("ceph", "bucket: one") + "}", "the store s3 of a, b has the id ceph on c",
		},
	} {
		got := differencesOf(t, c.most, c.odd)
		if len(got) != 1 || !strings.Contains(got[0].Cause, c.want) || !slices.Equal(got[0].Nodes, []string{"c"}) || got[0].Remedy == "" {
			t.Errorf("%s: %+v", c.want, got)
		}
	}
}

func TestSoundClustersHaveNoDifference(t *testing.T) {
	otherLogin := strings.NewReplacer("127.0.0.1", "localhost", "key: s", "key: t")
	keys := func(list ...string) string { return "links: {keys: [" + strings.Join(list, ", ") + "]}" }
	for name, c := range map[string][2]string{
		"spelling":           {"api: {image_size_cap: 1024GiB, disk_formats: [raw, iso]}", "api: {disk_formats: [iso, raw]}"},
		"public endpoint":    {"api: {public_endpoint: 'https://Images.example:443/'}", "api: {public_endpoint: 'https://images.example'}"},
		"unused key":         {"api: {scrub_time: 1h}", ""},
		"sizes":              {"cache: {disk: {size: 1GiB}}, node: {weight: 50%}", ""},
		"own folders":        {"stores: {main: {type: file, path: /a}}", ""},
		"rotation, step 1":   {keys(oldKey), keys(oldKey, newKey)},
		"rotation, step 2":   {keys(oldKey, newKey), keys(newKey, oldKey)},
		"rotation, step 3":   {keys(newKey, oldKey), keys(newKey)},
		"rotation of Ironic": {"links: {swift_keys: [" + oldKey + "]}", "links: {swift_keys: [" + newKey + ", " + oldKey + "]}"},
		"a hypervisor":       {keys(oldKey) + ", " + onlyStore("s", "bucket: one"), hypervisor},
		"an edge zone":       {onlyStore("s", "bucket: one"), "node: {zone: shop}, cluster: {edge: true}"},
		"logins":             {onlyStore("s", "bucket: one"), otherLogin.Replace(onlyStore("s", "bucket: one"))},
		"sites": {
			"node: {zone: x}, api: {public_endpoint: 'http://x'}, " + onlyStore("x", "bucket: one, zone: x"),
			"node: {zone: y}, default_store: y, stores: {" + bucket("y", "bucket: one, zone: y") + ", " +
				bucket("x", "bucket: one, zone: x, weight: 9") + "}",
		},
	} {
		if got := differencesOf(t, c[0], c[1]); len(got) > 0 {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

// Some keys are compared only if a feature is on, so no other test would notice that one of them was renamed.
func TestAllComparedKeysExist(t *testing.T) {
	s := setupOf(t, "auth: {mode: keystone, keystone: {password: x}}, api: {delayed_delete: true}, links: {keys: ["+oldKey+"]}, "+
		"import: {plugins: [image_conversion, inject_image_metadata]}, notifications: {transport_url: 'rabbit://127.0.0.1:1'}")
	for _, one := range s.describe().Settings {
		exists := slices.ContainsFunc(settings.Keys(&s.Config), func(k settings.Key) bool { return k.Path == one.Key })
		if !exists && !strings.HasPrefix(one.Key, "stores.") {
			t.Error(one.Key)
		}
	}
}

func TestFactsContainOnlyKeyedDigestsOfSecrets(t *testing.T) {
	s := setupOf(t, "links: {keys: ["+oldKey+"]}, api: {metadata_encryption_key: "+oldKey[:16]+"}, "+
		"notifications: {transport_url: 'rabbit://u:old-key@127.0.0.1:1'}, "+
		strings.Replace(onlyStore("s", "bucket: one"), "key: s", "key: old-key", 1))
	first := s.describe()
	s.Secret = []byte("of another cluster")
	text, _ := json.Marshal(s.describe())
	for _, one := range first.Settings {
		if len(one.Accepts) > 0 && strings.Contains(string(text), one.Accepts[0]) || strings.Contains(string(text), "old-key") {
			t.Fatalf("%s: %s", one.Key, text)
		}
	}
}

func TestProblemsContainNoDigests(t *testing.T) {
	got := differencesOf(t, "links: {keys: ["+oldKey+"]}", "links: {keys: ["+newKey+"]}")
	if len(got) != 1 || strings.ContainsAny(got[0].Text(), "0123456789") {
		t.Errorf("%+v", got)
	}
}

func TestWrongClockIsNamed(t *testing.T) {
	for want, c := range map[string]struct {
		database time.Duration
		nodes    []time.Duration
	}{
		"": {time.Second, []time.Duration{0, -time.Second}},
		"the clock of the database is 10m0s ahead of that of a":   {10 * time.Minute, []time.Duration{0}},
		"the clock of a is 1m0s behind that of b":                 {time.Minute, []time.Duration{0, time.Minute}},
		"the clock of c is 5m0s ahead of that of a, b":            {0, []time.Duration{0, 0, 5 * time.Minute}},
		"the clock of the database is 30s behind that of a, b, c": {-30 * time.Second, []time.Duration{0, 0, 0}},
	} {
		var nodes []sample
		for i, offset := range c.nodes {
			nodes = append(nodes, sample{Name: "abc"[i : i+1], offset: offset})
		}
		if got := compareClocks(nodes, &c.database); len(got) != min(len(want), 1) || want != "" && got[0].Cause != want {
			t.Errorf("%s: %+v", want, got)
		}
	}
}

func TestCopiedFolderIsNamed(t *testing.T) {
	original := FolderFacts{Markers: map[string]FileID{"/f": {1, 100}}, Present: []int64{1, 2}, Missing: []int64{3}}
	for name, c := range map[string]struct {
		other FolderFacts
		want  int
	}{
		"made by rsync":       {FolderFacts{Markers: map[string]FileID{"/f": {2, 200}}}, 1},
		"a cloned machine":    {FolderFacts{Markers: original.Markers, Present: []int64{1}, Missing: []int64{2}}, 1},
		"mounted with CIFS":   {FolderFacts{Markers: map[string]FileID{"/f": {2, 100}}}, 0},
		"a file lost for all": {FolderFacts{Markers: original.Markers, Present: []int64{4}, Missing: []int64{3}}, 0},
	} {
		var nodes []sample
		for i, f := range []FolderFacts{original, original, c.other} {
			nodes = append(nodes, sample{Name: "abc"[i : i+1], Folders: map[string]FolderFacts{"main": f}})
		}
		if got := compareFolders(nodes); len(got) != c.want || c.want > 0 && !slices.Equal(got[0].Nodes, []string{"c"}) {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

// virtualCluster runs comparisons in virtual time. The tests of package node use the real connections and database.
type virtualCluster struct {
	nodes   map[string]*Comparison
	members []Member
	faults  sync.Map // errors by the names of two nodes, such as "ab"
}

// nodeTable is a database with a live row for each of these nodes.
type nodeTable struct {
	Database
	ids   []string
	apart *atomic.Bool
}

func (nodeTable) Now(context.Context) (time.Time, error) { return time.Now(), nil }
func (d nodeTable) SetApart(apart bool)                  { d.apart.Store(apart) }

func (d nodeTable) LiveNodes(context.Context) (rows []registry.NodeRow, _ error) {
	for _, id := range d.ids {
		rows = append(rows, registry.NodeRow{ID: id, Name: id})
	}
	return rows, nil
}

// startCluster starts the nodes a, b and c. c has this configuration. Each letter of a table is a live row in the database of a node.
func startCluster(t *testing.T, odd string, tables ...string) *virtualCluster {
	v := &virtualCluster{nodes: map[string]*Comparison{}}
	for i, text := range []string{"", "", odd} {
		name, s := "abc"[i:i+1], setupOf(t, text)
		v.members = append(v.members, memberOf(name, s.Config))
		v.nodes[name] = NewComparison(Node{
			Self: v.members[i], Setup: func() Setup { return s }, Log: slog.New(slog.DiscardHandler),
			Database: nodeTable{apart: new(atomic.Bool), ids: strings.Split(tables[i%len(tables)], "")}, InDatabase: func() bool { return true },
			Members: func() []Member { return slices.Clone(v.members) }, Knows: func(id string) bool { return v.nodes[id] != nil },
			Ask: func(ctx context.Context, id string, question []byte) ([]byte, error) {
				if err, ok := v.faults.Load(name + id); ok {
					return nil, err.(error)
				}
				return v.nodes[id].Answer(ctx, question)
			},
		})
	}
	for _, c := range v.nodes {
		go c.Run(t.Context())
	}
	return v
}

func (v *virtualCluster) expect(t *testing.T, after time.Duration, node string, want ...string) {
	t.Helper()
	time.Sleep(after)
	var got []string
	for _, p := range v.nodes[node].Problems() {
		got = append(got, p.Cause)
	}
	if !slices.Equal(got, want) {
		t.Errorf("%s has %q, want %q", node, got, want)
	}
}

func TestDifferenceIsProblemAfterTenMinutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const want = "cache.share is verified on a, b, but off on c"
		v := startCluster(t, "cache: {share: 'off'}", "abc")
		if found, _ := v.nodes["b"].Check(t.Context()); len(found) != 1 || found[0].Cause != want {
			t.Errorf("a check has %+v", found)
		}
		v.expect(t, 5*time.Minute, "a")
		v.faults.Store("ac", cluster.ErrUnreachable)
		v.expect(t, 35*time.Second, "a", "requests from a to c fail")
		v.faults.Clear()
		v.expect(t, 4*time.Minute, "a")
		v.expect(t, time.Minute, "a", want)
		v.expect(t, 0, "c", want)
	})
}

// The copy is so new that the rows of a and b are still live in it.
func TestNodeOnCopyOfDatabaseIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := startCluster(t, "", "ab", "ab", "abc")
		if time.Sleep(5 * time.Second); !v.nodes["c"].node.Database.(nodeTable).apart.Load() {
			t.Error("after its first seconds, the node does not know that it has a copy")
		}
		time.Sleep(11 * time.Minute)
		for node := range v.nodes {
			v.expect(t, 0, node, "registry.url on c leads to another database than on a, b, such as a copy")
		}
	})
}

func TestNodeOutsideTheGossipIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		startCluster(t, "", "abcd").expect(t, 11*time.Minute, "a", "node d uses the same database, but is not in the gossip")
	})
}

func TestRefusedHeartbeatIsNamed(t *testing.T) {
	s := setupOf(t, "")
	synctest.Test(t, func(t *testing.T) {
		c := NewComparison(Node{
			Self: memberOf("a", s.Config), Setup: func() Setup { return s }, Members: func() []Member { return nil },
			Database: nodeTable{apart: new(atomic.Bool)}, InDatabase: func() bool { return false },
		})
		if found, _ := c.Check(t.Context()); len(found) != 1 || found[0].Kind != HeartbeatFails {
			t.Errorf("%+v", found)
		}
	})
}

// Otherwise, nodes that start together would all compare while the last ones need the CPU for their start.
func TestComparisonWaitsLongerIfTheClusterGrows(t *testing.T) {
	s := setupOf(t, "")
	synctest.Test(t, func(t *testing.T) {
		began, all := time.Now(), make([]Member, 50)
		for i := range all {
			all[i] = memberOf(strconv.Itoa(i), s.Config)
		}
		var asked atomic.Bool
		go NewComparison(Node{
			Self: all[0], Setup: func() Setup { return s }, Knows: func(string) bool { return true },
			Members: func() []Member {
				if time.Since(began) < time.Second {
					return slices.Clone(all[:2])
				}
				return slices.Clone(all)
			},
			Ask: func(context.Context, string, []byte) ([]byte, error) {
				asked.Store(true)
				return nil, cluster.ErrUnsupported
			},
		}).Run(t.Context())
		if time.Sleep(9 * time.Second); asked.Load() {
			t.Error("the node compares within 9 seconds")
		}
		if time.Sleep(2 * time.Second); !asked.Load() {
			t.Error("the node has not compared after 11 seconds")
		}
	})
}
