package offline

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/base/vfs/faultfs"
	"glimpse/registry/base/vfs/memfs"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/sqltest"
)

func TestMain(m *testing.M) {
	keyRounds = 1
	code := m.Run()
	testenv.Stop()
	os.Exit(code)
}

// site is a node with the store east, a disk that can lose its power, and a clock that the test sets.
type site struct {
	*follower
	t        *testing.T
	db       *sqltest.Parts
	disk     *memfs.FS
	faults   *faultfs.FS
	next     Config // of the next start
	clock    moment
	reads    int
	reported []string // by OnChange
}

func newSite(t *testing.T, engine string) *site {
	s := &site{t: t, disk: memfs.New(1 << 30), clock: moment{Wall: time.Unix(1e9, 0), Boot: "first"}}
	c := sqlstore.Config{Observe: func(string, time.Duration) { s.reads++ }}
	if engine == "sqlite" {
		path := filepath.Join(sqltest.MemoryDir(t), "registry.db")
		testkit.Must(t, sqltest.CreateDatabase(path))
		c.URL = "sqlite:" + path
	} else {
		c.URL = testenv.MariaDB(t)
	}
	s.db = sqltest.OpenSynced(t, c)
	s.next = Config{Dir: "/data/saved", NodeID: "node", Login: "login", Grace: time.Hour, Log: slog.New(slog.DiscardHandler)}
	s.crash()
	return s
}

func onEngines(t *testing.T, test func(*testing.T, *site)) {
	for _, engine := range testenv.Engines() {
		t.Run(engine, func(t *testing.T) { test(t, newSite(t, engine)) })
	}
}

// crash cuts the power, and starts the node again.
func (s *site) crash() {
	s.disk = s.disk.Crash(uint64(s.next.Epoch))
	s.faults = faultfs.New(s.disk)
	s.next.FS = s.faults
	s.follower = openWithClock(s.next, func() moment { return s.clock }).newFollower(Source{
		Database: s.db.BulkReads(), Stores: func() []string { return []string{"east"} },
		IsOwn:    func(id string, l image.Location) bool { return strings.HasSuffix(l.URL.Reveal(), id) },
		IsLive:   func() bool { return true },
		OnChange: func(id string) { s.reported = append(s.reported, id) },
	})
	s.next.Epoch++
	s.SetEpoch(s.t.Context(), s.next.Epoch)
}

func (s *site) pass(d time.Duration) {
	s.clock.Wall = s.clock.Wall.Add(d)
	s.clock.Uptime += d
}

// compare makes one comparison, and all work that follows from it.
func (s *site) compare() {
	s.compareAt = time.Time{}
	for s.step(s.t.Context()); len(s.missing) > 0 || s.lacksFiles && !s.warned["data_dir"]; {
		s.step(s.t.Context())
	}
}

// create adds an image. ID in a URL stands for its id.
func (s *site) create(store string, urls ...string) image.Image {
	m := image.Image{ID: testkit.ID(s.t), Status: image.Active, Visibility: image.Shared, Size: new(int64(4)), Properties: map[string]string{"os": "a"}}
	for _, url := range urls {
		l := image.LocationIn(store, secret.Text(strings.ReplaceAll(url, "ID", m.ID)))
		l.Status = "active"
		m.Locations = append(m.Locations, l)
	}
	m, err := s.db.Create(s.t.Context(), m)
	testkit.Must(s.t, err)
	return m
}

// upload adds an image with a member, a pin and a manifest. The name of the member and the content key are the id.
func (s *site) upload() (id string, location int64) {
	ctx, m := s.t.Context(), s.create("east", "file:///east/ID")
	id, location = m.ID, m.Locations[0].ID
	_, err := s.db.AddMember(ctx, id, id, -1)
	testkit.Must(s.t, err)
	testkit.Must(s.t, s.db.ReplacePin(ctx, registry.Pin{LocationID: location, Size: 4, Validator: "v1"}))
	content := registry.VerifiedContent{LocationID: location, Algo: "sha512", Hash: "ab", Size: 4, Key: id}
	testkit.Must(s.t, s.db.SaveContent(ctx, content, [][]byte{{1}, {0, 0xff}}))
	return id, location
}

func (s *site) exec(statement string) {
	_, err := s.db.Pool.ExecContext(s.t.Context(), statement)
	testkit.Must(s.t, err)
}

func (s *site) expect(id string, want bool, when string) {
	s.t.Helper()
	if _, _, ok := s.Record(id); ok != want {
		s.t.Errorf("%s: the record is served: %t", when, ok)
	}
}

// cutOff returns a registry that reaches no server.
func (s *site) cutOff() registry.Registry {
	held := sqltest.Open(s.t, sqlstore.Config{URL: "mysql://127.0.0.1:1/unused", Held: true})
	return s.WithFallback(held.DB.Registry, func() bool { return true })
}

func (s *site) newCache(inner registry.Images) *registry.RecordCache {
	c := registry.NewRecordCache(inner, registry.RecordCacheConfig{MaxStaleness: testkit.WaitLimit, Saved: s.Records})
	s.t.Cleanup(c.Close)
	return c
}

// slowFacts calls meanwhile between the read of facts and its answer.
type slowFacts struct {
	registry.BulkReads
	meanwhile func()
}

func (s slowFacts) ImageFacts(ctx context.Context, ids []string) ([]registry.ImageFacts, error) {
	defer s.meanwhile()
	return s.BulkReads.ImageFacts(ctx, ids)
}
