package operations

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

func TestWaitingDeletionKeepsLastCopy(t *testing.T) {
	move := func(c *movingCloud, id string) {
		testkit.Must(c.t, c.work("copy", id, "b"))
		c.change("protect", "a", "a")
		testkit.Must(c.t, c.work("leave", id, "a"))
		c.change("recover", "a", "a")
	}
	for name, replace := range map[string]func(*movingCloud, string){
		"move to another type": move,
		"repair":               func(c *movingCloud, id string) { testkit.Must(c.t, c.work("repair", id, "a")) },
		"restorable image": func(c *movingCloud, id string) {
			move(c, id)
			testkit.Must(c.t, c.work("delete", id, ""))
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newMovingCloud(t, false, true)
			c.config["b"] = movingStore{name: c.config["b"].name, isServer: true}
			c.restart()
			testkit.Must(t, c.work("upload", "", "a"))
			id := c.images[0]
			replace(c, id)
			l := c.locations()[0]
			file := c.config[c.stores.Of(l.Location).ID].fileOf(l.URL.Reveal())
			testkit.Must(t, os.Remove(file))
			c.db.ExpireUploadLeases()
			if r := c.reap(); r.Kept != 1 || len(c.files(id)) != 1 {
				t.Fatalf("%+v, files %q", r, c.files(id))
			}
			testkit.Must(t, os.WriteFile(file, []byte(id), 0o600))
			if r := c.reap(); r.Done != 1 || len(c.files(id)) != 1 || !hasBytes(file, id) {
				t.Errorf("with the new copy: %+v, files %q", r, c.files(id))
			}
		})
	}
}

// silentStore answers no request for a size.
type silentStore struct{ backends.Store }

func (silentStore) Stat(ctx context.Context, _ backends.Locator) (backends.Info, error) {
	<-ctx.Done()
	return backends.Info{}, ctx.Err()
}

func TestSilentStoreHidesNoOtherCopy(t *testing.T) {
	p := newPair(t, nil)
	m := p.twice(backendtest.MakeData(100), true)
	p.stores.ByID("heavy").Backend = silentStore{p.heavy}
	ctx, cancel := context.WithTimeout(t.Context(), testkit.WaitLimit)
	defer cancel()
	if id, err := p.origin.Resolver.FindOtherCopy(ctx, m, image.Location{}); id != m.Locations[1].ID ||
		ctx.Err() != nil {
		t.Error(id, err, ctx.Err())
	}
}

// refusingServer knows only the login "store", and refuses each deletion.
type refusingServer struct{ backends.Store }

func (refusingServer) Abort(context.Context, backends.Locator) error { return nil }

func (refusingServer) Delete(context.Context, backends.Locator) error {
	return errors.New("access denied")
}

func (refusingServer) NamePlace(_ context.Context, at backends.Locator) (string, bool) {
	return "", strings.Contains(at.Reveal(), "//store:")
}

func TestRefusedLoginOfUserEndsDeletion(t *testing.T) {
	b := newBench(t, func(c *settings) {
		owns := func(at backends.Locator) bool { return strings.Contains(at.Reveal(), "/images/") }
		c.Stores = []origin.Store{{ID: "main", Backend: refusingServer{c.Stores[0].Backend}, Owns: owns}}
	})
	for place, waits := range map[string]bool{
		"user:key@host/mine": false, "store:key@host/mine": true, "earlier:key@host/images": true, "host/mine": true,
	} {
		err := b.Deleter.DeleteLocator(t.Context(), "main", secret.Text("s3://"+place+"/"+testkit.ID(t)))
		if (err != nil) != waits {
			t.Errorf("%s: %v", place, err)
		}
	}
}
