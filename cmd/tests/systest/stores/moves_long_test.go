//go:build long

package stores

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

func TestMovesInCephLoseNoImage(t *testing.T) {
	first, second := testenv.NewCeph(t), testenv.NewCeph(t)
	old, other := cephPlace(first), cephPlace(second)
	alias := old.renamed(first.FSID, "11111111-2222-3333-4444-555555555555")
	checkMoves(t, old, alias, other)

	t.Run("failover to a copied pool", func(t *testing.T) {
		c := newMovingCloud(t, old)
		other.put(t, c.uploadImage(), c.file)
		c.expectServed("old", other)
		c.Expect(204, "DELETE", "/v2/images/"+c.id, "")
		c.run("service run reaper")
		c.expectData(other, false)
		c.expectData(old, true)
	})
	t.Run("only Ceph knows its fsid", func(t *testing.T) {
		text, err := os.ReadFile(second.Conf)
		testkit.Must(t, err)
		conf := filepath.Join(t.TempDir(), "ceph.conf")
		testkit.Must(t, os.WriteFile(conf, []byte(strings.Replace(string(text), "fsid =", "# fsid =", 1)), 0o600))
		c, unnamed := leaveReadOnlyStore(t, old, other), other.renamed(second.Conf, conf)
		c.restart("old", storePlaces{"old": unnamed})
		c.run("service run reaper")
		c.expectServed("old", unnamed)
	})
	t.Run("the rest of an interrupted removal goes", func(t *testing.T) {
		c := newMovingCloud(t, old)
		c.addCopy("old", old)
		c.addCopy("new", other)
		first.RBD(t, "snap", "purge", "--no-progress", first.Pool+"/"+c.id)
		testenv.Run(t, nil, "rados", "-c", first.Conf, "-k", first.Keyring, "-p", first.Pool, "rm", "rbd_id."+c.id)
		c.restart("new", storePlaces{"old": old, "new": other})
		c.Expect(204, "DELETE", "/v2/stores/old/"+c.id, "")
		c.run("service run reaper")
		c.expectData(old, false)
	})
	t.Run("another image uses the object with a former fsid", func(t *testing.T) {
		c := newMovingCloud(t, old)
		user := c.Create("user", "raw")
		c.addLocation(user, "former", alias, c.uploadImage())
		c.restart("old", storePlaces{"old": old, "former": alias})
		c.CheckDownload(user, c.file)
		c.Expect(204, "DELETE", "/v2/images/"+c.id, "")
		c.expectData(old, true)
	})
}

func TestMovesInS3LoseNoImage(t *testing.T) {
	old := s3Place(t)
	checkMoves(t, old, old.renamed("127.0.0.1", "localhost"), s3Place(t))
}

func TestMovesInSwiftLoseNoImage(t *testing.T) {
	old, other := swiftPlace(t, "moves-old"), swiftPlace(t, "moves-new")
	checkMoves(t, old, old.renamed("127.0.0.1", "localhost"), other)

	t.Run("a true copy in a former container goes", func(t *testing.T) {
		c, merged := leaveReadOnlyStore(t, old, other), other
		merged.keys += ", former_containers: [moves-old]"
		c.restart("third", storePlaces{"third": merged})
		c.run("service run reaper")
		c.expectData(old, false)
		c.expectServed("third", other)
	})
	t.Run("two manifests share their segments", func(t *testing.T) {
		c, swift := newMovingCloud(t, old), swiftAccount(t)
		key := c.uploadImage()
		head := swift.Do("HEAD", "/moves-old/"+key, nil)
		head.Body.Close()
		swift.Expect(201, "PUT", "/moves-new/"+key, "", "X-Object-Manifest", head.Header.Get("X-Object-Manifest"))
		c.addLocation(c.id, "new", other, key)
		c.restart("new", storePlaces{"old": old, "new": other})
		c.Expect(403, "DELETE", "/v2/stores/old/"+c.id, "")
		c.Expect(403, "DELETE", "/v2/stores/new/"+c.id, "")

		// Without the first manifest, the segments look like those of an unfinished upload.
		swift.Expect(204, "DELETE", "/moves-old/"+key, "")
		c.Expect(204, "DELETE", "/v2/stores/old/"+c.id, "")
		c.run("service run reaper")
		c.expectServed("new", other)
	})
}

// checkMoves needs an empty place with two names, and another place.
func checkMoves(t *testing.T, old, alias, other storePlace) {
	t.Run("db check after a new name", func(t *testing.T) {
		c := newMovingCloud(t, old)
		url := strings.Replace(alias.url, "KEY", c.uploadImage(), 1)
		c.change(`UPDATE image_locations SET value = ?, meta_data = '{"store": "new"}'`, url)
		c.restart("new", storePlaces{"old": old, "new": alias})
		if out := c.findings("db check"); strings.Contains(out, "no image uses") {
			t.Error(out)
		}
		c.run("db check --delete-unused")
		c.run("service run reaper")
		c.expectServed("new", alias)
	})
	t.Run("two ids of one place", func(t *testing.T) {
		c := newMovingCloud(t, old)
		c.addCopy("old", old)
		c.addLocation(c.id, "new", alias, c.id)
		c.restart("new", storePlaces{"old": old, "new": alias})
		c.Expect(403, "DELETE", "/v2/stores/old/"+c.id, "")
		if out := c.findings("doctor"); !strings.Contains(out, "two ids of one place") {
			t.Error(out)
		}
		c.expectServed("new", alias)
	})
	t.Run("the new place gets the id of a read-only store", func(t *testing.T) {
		c := leaveReadOnlyStore(t, old, other)
		c.restart("new", storePlaces{"old": other, "new": other})
		c.run("service run reaper")
		c.expectServed("new", other)
	})
	t.Run("a waiting deletion finds the only copy under a third id", func(t *testing.T) {
		c := leaveReadOnlyStore(t, old, other)
		url := strings.Replace(alias.url, "KEY", c.key, 1)
		c.change("UPDATE image_locations SET value = ? WHERE deleted = 0", url)
		c.restart("third", storePlaces{"third": old})
		c.run("service run reaper")
		if out := c.findings("doctor"); c.key == c.id && !strings.Contains(out, "third has doubtful deletions") {
			t.Error(out)
		}
		c.expectServed("new", alias)
	})
	t.Run("a true copy goes", func(t *testing.T) {
		c := newMovingCloud(t, old)
		c.addCopy("old", old)
		c.addCopy("new", other)
		c.restart("new", storePlaces{"old": old, "new": other})
		c.Expect(204, "DELETE", "/v2/stores/old/"+c.id, "")
		c.run("service run reaper")
		c.expectServed("new", other)
		c.expectData(old, false)
	})
}

// leaveReadOnlyStore moves an image to the store "new". The deletion in the store "old" then waits.
func leaveReadOnlyStore(t *testing.T, old, other storePlace) *movingCloud {
	c := newMovingCloud(t, old)
	other.put(t, c.uploadImage(), c.file)
	c.addLocation(c.id, "new", other, c.key)
	c.restart("new", storePlaces{"old": old.readOnly(), "new": other})
	c.Expect(204, "DELETE", "/v2/stores/old/"+c.id, "")
	c.expectData(old, true)
	return c
}

func TestEachWayOfTheManualSettlesADoubt(t *testing.T) {
	old, other := swiftPlace(t, "doubts-old"), swiftPlace(t, "doubts-new")
	both := storePlaces{"old": old, "new": other}
	for name, settle := range map[string]func(*movingCloud){
		"repair the twin": func(c *movingCloud) {
			other.put(c.T, c.id, c.file)
			c.run("service run reaper")
			c.expectData(old, false)
		},
		"remove the object": func(c *movingCloud) {
			swiftAccount(c.T).Expect(204, "DELETE", "/doubts-old/"+c.id, "")
		},
		"abandon the store": func(c *movingCloud) {
			c.restart("new", storePlaces{"new": other})
			c.run("store abandon old")
			c.restart("new", both)
			c.run("service run reaper")
			c.expectData(old, true)
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := leaveReadOnlyStore(t, old, other)
			expectDoubt := func(want bool) {
				c.run("service run reaper")
				if out := c.findings("doctor"); strings.Contains(out, "doubtful deletions") != want {
					t.Fatalf("want a doubt: %v\n%s", want, out)
				}
			}
			swiftAccount(t).Expect(204, "DELETE", "/doubts-new/"+c.id, "")
			c.restart("new", both)
			expectDoubt(true)
			settle(c)
			expectDoubt(false)
		})
	}
}
