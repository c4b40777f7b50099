//go:build servers

package sqlstore

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/metadef"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/internal/engine"
)

// The change of another server arrives after a transaction has read the record, and before its first write.
func TestChangeOfOtherServerIsNotLostOnGalera(t *testing.T) {
	testChangeOfOtherServerIsNotLost(t, testenv.Galera(t).Database(t))
}

func testChangeOfOtherServerIsNotLost(t *testing.T, dsns []string) {
	a, b := openSyncedDB(t, Config{URL: dsns[0]}), openDB(t, Config{URL: dsns[1]})
	// Only a change within the second of the creation leaves the row in images as it was. Most rounds are fast enough.
	for round := range 10 {
		m := dbtest.NewQueuedImage()
		m.Properties = map[string]string{"writers": ""}
		id := dbtest.CreateImage(t, a.Registry, m).ID
		hasVersion := round%2 == 0
		if !hasVersion { // like an image of Glance
			_, err := a.runStatement(t.Context(), "test", "DELETE FROM glimpse_image_version WHERE image_id = ?", id)
			testkit.Must(t, err)
		}
		changeOnOtherServer := sync.OnceFunc(func() {
			_, err := b.Images.Update(t.Context(), id, func(m *image.Image) error { m.Properties["writers"] += "b"; return nil })
			testkit.Must(t, err)
			testkit.WaitUntil(t, "the change has arrived", func() bool { return dbtest.GetImage(t, a.Registry, id).Properties["writers"] == "b" })
		})
		got, err := a.Images.Update(t.Context(), id, func(m *image.Image) error {
			changeOnOtherServer()
			m.Properties["writers"] += "a"
			return nil
		})
		testkit.Must(t, err)
		if writers := got.Properties["writers"]; writers != "ba" {
			t.Errorf("image with a version: %t; the writers are %q, want ba", hasVersion, writers)
		}
	}
}

func TestDefinitionOfOtherServerIsNotLostOnGalera(t *testing.T) {
	testDefinitionOfOtherServerIsNotLost(t, testenv.Galera(t).Database(t))
}

// A change of a definition leaves the row of its namespace as it was.
func testDefinitionOfOtherServerIsNotLost(t *testing.T, dsns []string) {
	a, b := openSyncedDB(t, Config{URL: dsns[0]}), openDB(t, Config{URL: dsns[1]})
	created, err := a.Metadefs.CreateNamespace(t.Context(), metadef.Namespace{Name: "shared", Objects: []metadef.Object{{Name: "writers", Description: new(string)}}})
	testkit.Must(t, err)
	addWriter := func(n *metadef.Namespace, writer string) {
		writers := *n.Objects[0].Description + writer
		n.Objects[0].Description = &writers
	}
	changeOnOtherServer := sync.OnceFunc(func() {
		_, err := b.Metadefs.UpdateNamespace(t.Context(), created.Name, registry.MetadefObjects, func(n *metadef.Namespace) error {
			addWriter(n, "b")
			return nil
		})
		testkit.Must(t, err)
		testkit.WaitUntil(t, "the change has arrived", func() bool {
			n, err := a.Metadefs.Namespace(t.Context(), created.Name, registry.MetadefObjects)
			testkit.Must(t, err)
			return *n.Objects[0].Description == "b"
		})
	})
	got, err := a.Metadefs.UpdateNamespace(t.Context(), created.Name, registry.MetadefObjects,
		func(n *metadef.Namespace) error {
			changeOnOtherServer()
			addWriter(n, "a")
			return nil
		})
	testkit.Must(t, err)
	if writers := *got.Objects[0].Description; writers != "ba" {
		t.Errorf("the writers are %q, want ba", writers)
	}
	if got.DisplayName != nil || !got.UpdatedAt.Equal(created.UpdatedAt.Time) {
		t.Errorf("the namespace itself has changed from %+v to %+v", created, got)
	}
}

func TestOnlyOneUploadGetsNameOnGalera(t *testing.T) {
	testOnlyOneUploadGetsName(t, testenv.Galera(t).Database(t))
}

// Each claim reads the row of the other upload, and writes its own. The record of the image does not change.
func testOnlyOneUploadGetsName(t *testing.T, dsns []string) {
	servers := []*DB{openSyncedDB(t, Config{URL: dsns[0]}), openDB(t, Config{URL: dsns[1]})}
	for range 30 {
		id := activeImage(t, servers[0].Registry, "file:///first/"+engine.NewToken()).ID
		name := registry.PublicName{URL: secret.Text("file:///second/" + id)}
		var tokens []string
		for _, db := range servers {
			up, err := db.Uploads.BeginCopy(t.Context(), id, "second", "node")
			testkit.Must(t, err)
			tokens = append(tokens, up.Token)
		}
		var granted atomic.Int32
		var claims sync.WaitGroup
		for i, db := range servers {
			claims.Go(func() {
				if err := db.Uploads.ClaimName(t.Context(), tokens[i], name); err == nil {
					granted.Add(1)
				} else if !errors.Is(err, registry.ErrNameInUse) {
					t.Error(err)
				}
			})
		}
		claims.Wait()
		if n := granted.Load(); n != 1 {
			t.Errorf("%d uploads got the name, want 1", n)
		}
	}
}
