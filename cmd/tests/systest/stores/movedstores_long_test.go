//go:build long

package stores

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// storePlace is a pool, a bucket or a container under one of its names.
type storePlace struct {
	keys  string // of the store, in YAML
	url   string // of an object, with KEY for its key
	names func(t *testing.T) []string
	put   func(t *testing.T, key, file string) // with the tools of the store
}

func (p storePlace) readOnly() storePlace {
	p.keys += ", read_only: true"
	return p
}

// renamed returns the same place with another name of its server.
func (p storePlace) renamed(from, to string) storePlace {
	p.keys, p.url = strings.ReplaceAll(p.keys, from, to), strings.ReplaceAll(p.url, from, to)
	return p
}

func cephPlace(c *testenv.CephCluster) storePlace {
	return storePlace{
		keys:  fmt.Sprintf("type: rbd, conf: %q, pool: %s, user: %s", c.Conf, c.Pool, c.User),
		url:   "rbd://" + c.FSID + "/" + c.Pool + "/KEY/snap",
		names: func(t *testing.T) []string { return strings.Fields(c.RBD(t, "ls", c.Pool)) },
		put:   func(t *testing.T, key, file string) { cephTools(t, c, c.Pool).put(key, file) },
	}
}

func s3Place(t *testing.T) storePlace {
	s := testenv.NewVersitygw(t)
	bucket := filepath.Join(s.Data, "images")
	testkit.Must(t, os.Mkdir(bucket, 0o700))
	return storePlace{
		keys: fmt.Sprintf("type: s3, endpoint: %q, bucket: images, access_key: %q, secret_key: %q",
			s.URL, s.Access, s.Secret),
		url:   strings.Replace(s.URL, "http", "s3", 1) + "/images/KEY",
		names: func(t *testing.T) []string { return strings.Fields(testenv.Run(t, nil, "ls", bucket)) },
		put: func(t *testing.T, key, file string) {
			testenv.Run(t, nil, "cp", file, filepath.Join(bucket, key))
		},
	}
}

func swiftAccount(t *testing.T) nodetest.API {
	s := testenv.Swift(t)
	login := nodetest.API{T: t}.Do("GET", s.AuthURL, nil, "X-Auth-User", s.User, "X-Auth-Key", s.Key)
	login.Body.Close()
	return nodetest.API{T: t, Base: login.Header.Get("X-Storage-Url"), Token: login.Header.Get("X-Auth-Token")}
}

func swiftPlace(t *testing.T, container string) storePlace {
	s := testenv.Swift(t)
	swiftAccount(t).Text("PUT", "/"+container, "")
	login := "swift+http://" + strings.ReplaceAll(s.User, ":", "%3A") + ":" + s.Key + "@"
	return storePlace{
		keys: fmt.Sprintf("type: swift, auth_version: 1, auth_url: %q, user: %q, key: %q, container: %s, "+
			"location_credentials: true, large_object_size: 1KiB, large_object_chunk_size: 4MiB",
			s.AuthURL, s.User, s.Key, container),
		url:   strings.Replace(s.AuthURL, "http://", login, 1) + "/" + container + "/KEY",
		names: func(t *testing.T) []string { return nodetest.SwiftListing(t, s, container, "") },
		put: func(t *testing.T, key, file string) {
			data, err := os.ReadFile(file)
			testkit.Must(t, err)
			swiftAccount(t).Expect(201, "PUT", "/"+container+"/"+key, string(data))
		},
	}
}

// storePlaces are the stores of a node, by id.
type storePlaces map[string]storePlace

// movingCloud is a node with one image. The node has no disk cache, so a download after a restart reads the store.
type movingCloud struct {
	nodetest.API
	node               *testenv.Node
	database, file, id string
	key                string // of the uploaded object
}

// newMovingCloud starts a node with the store "old", and creates an image without data.
func newMovingCloud(t *testing.T, old storePlace) *movingCloud {
	c := &movingCloud{database: filepath.Join(t.TempDir(), "registry.db"), file: filepath.Join(t.TempDir(), "image")}
	nodetest.WriteRandom(t, c.file, 5<<20)
	c.node = testenv.CephGlimpse(t, "registry.url=sqlite:"+c.database,
		"cache.memory.size=256MiB", "cache.disk.size=0", "audit.store_rate=0")
	c.API = nodetest.On(t, c.node.API)
	c.restart("old", storePlaces{"old": old})
	c.id = c.Create("moves", "raw")
	return c
}

func (c *movingCloud) stop() {
	if c.node.IsRunning() {
		c.node.Stop()
	}
}

func (c *movingCloud) restart(defaultStore string, stores storePlaces) {
	c.stop()
	text := "default_store: " + defaultStore + "\nstores:\n"
	for id, p := range stores {
		text += "  " + id + ": {" + p.keys + "}\n"
	}
	testkit.Must(c.T, os.WriteFile(c.file+".yaml", []byte(text), 0o600))
	c.node.SetFile(c.file + ".yaml")
	c.node.Start()
}

// change stops the node and runs a statement.
func (c *movingCloud) change(statement string, args ...any) {
	c.stop()
	db, err := sql.Open("sqlite", c.database)
	testkit.Must(c.T, err)
	defer db.Close()
	_, err = db.Exec(statement, args...)
	testkit.Must(c.T, err)
}

// addLocation makes an image active, with a further location.
func (c *movingCloud) addLocation(id, store string, p storePlace, key string) {
	metadata, err := json.Marshal(map[string]string{"store": store})
	testkit.Must(c.T, err)
	c.change("INSERT INTO image_locations (image_id, value, meta_data, status, deleted, created_at, updated_at)"+
		" SELECT id, ?, ?, 'active', 0, created_at, updated_at FROM images WHERE id = ?",
		strings.Replace(p.url, "KEY", key, 1), string(metadata), id)
	c.change("UPDATE images SET status = 'active', size = ? WHERE id = ?", 5<<20, id)
}

// addCopy stores the image under its id, as a Glance does.
func (c *movingCloud) addCopy(store string, p storePlace) {
	p.put(c.T, c.id, c.file)
	c.addLocation(c.id, store, p, c.id)
}

// uploadImage returns the key of the new object.
func (c *movingCloud) uploadImage() string {
	c.Upload(c.id, c.file)
	c.key = path.Base(strings.TrimSuffix(readLocation(c.T, c.database, c.id), "/snap"))
	return c.key
}

func (c *movingCloud) run(line string) {
	c.T.Helper()
	testenv.Run(c.T, nil, c.node.Binary(), append(strings.Fields(line), c.node.Args()...)...)
}

// findings returns the output of a command that fails if it has findings.
func (c *movingCloud) findings(line string) string {
	out, err := testenv.TryRun(c.T, nil, c.node.Binary(), append(strings.Fields(line), c.node.Args()...)...)
	return strings.Join(strings.Fields(fmt.Sprint(out, err)), " ")
}

func (c *movingCloud) expectData(p storePlace, want bool) {
	c.T.Helper()
	names := p.names(c.T)
	has := func(prefix string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, prefix) })
	}
	if has(c.id) != want || has("glimpse-test-") && !c.node.IsRunning() {
		c.T.Fatalf("the store has %v; want data of %s: %v", names, c.id, want)
	}
}

// expectServed reads the image from one store.
func (c *movingCloud) expectServed(store string, p storePlace) {
	c.T.Helper()
	c.stop()
	c.expectData(p, true)
	c.restart(store, storePlaces{store: p})
	c.CheckDownload(c.id, c.file)
}
