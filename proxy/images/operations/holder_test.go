package operations

import (
	"bytes"
	"errors"
	"log/slog"
	"testing"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/sqltest"
)

// folders returns two nodes of a cluster. Each has its own folder as the default store, and
// both share another store.
func folders(t *testing.T) (n1, n2 *bench) {
	t.Helper()
	n1 = newBench(t, func(c *settings) {
		c.Clustered = true
		c.Stores[0].Unshared, c.Stores[0].MemoryOnly = true, true
		c.Stores = append(c.Stores, origin.Store{ID: "both", Type: "mem", Backend: c.Stores[0].Backend})
	})
	n2 = newBench(t, func(c *settings) {
		c.Clustered, c.NodeID, c.Registry = true, "n2", n1.reg
		c.Stores[0].Unshared, c.Stores[0].MemoryOnly = true, true
		c.Stores = append(c.Stores, origin.Store{ID: "both", Type: "mem", Backend: n1.store})
	})
	n2.reg = n1.reg
	return n1, n2
}

// filled creates an image with data.
func (b *bench) filled(data []byte) image.Image {
	b.t.Helper()
	m, err := b.upload(b.queued(nil), bytes.NewReader(data), int64(len(data)))
	testkit.Must(b.t, err)
	return m
}

// reap runs the reaper of a node once.
func (b *bench) reap() registry.Report {
	b.t.Helper()
	r := registry.Reaper{Uploads: b.reg, Deleter: b.Deleter, Access: b.origin.Resolver.Reach(), Log: slog.New(slog.DiscardHandler)}
	rep, err := r.RunOnce(b.t.Context())
	testkit.Must(b.t, err)
	return rep
}

func TestOnlyNodeWithFolderReadsFile(t *testing.T) {
	n1, n2 := folders(t)
	m := n1.filled(backendtest.MakeData(1000))
	for _, b := range []*bench{n1, n2} {
		tg, err := b.origin.Resolver.ResolveLocation(t.Context(), m, m.Locations[0])
		if err != nil || tg.Object.OriginNode != "n1" || tg.Object.MemoryOnly != (b == n1) {
			t.Errorf("%+v %v", tg.Object, err)
		}
		o := b.origin.Resolver.ToLocalObject(t.Context(), chunk.Object{Ref: tg.Object.Ref})
		if o.OriginNode != "n1" || o.MemoryOnly != (b == n1) {
			t.Errorf("%+v", o)
		}
		st, err := b.origin.Reader.OpenRange(t.Context(), tg.Object, 0, 10)
		if b == n1 {
			testkit.Must(t, err)
			if err := st.Close(); err != nil {
				t.Error(err)
			}
		} else if !errors.Is(err, chunk.ErrUnresolved) || errors.Is(err, backends.ErrNotFound) {
			t.Errorf("read from the other node: %v", err)
		}
		other, err := b.origin.Resolver.IsOnOtherNode(t.Context(), m.Locations[0])
		if err != nil || other != (b == n2) {
			t.Errorf("IsOnOtherNode returned %v, %v", other, err)
		}
	}
	// A file that is missing on its own node does not make the image empty.
	n1.store.Replace(object(m), nil)
	testkit.Must(t, n1.store.Delete(t.Context(), backends.NewLocator(m.Locations[0].URL.Reveal())))
	if _, err := n1.read(m); image.KindOf(err) != image.Unavailable || errors.Is(err, backends.ErrNotFound) {
		t.Errorf("a deleted file: %v", err)
	}
}

// The node with the file removes it, also if another node deletes the image.
func TestNodeWithFolderDeletesFile(t *testing.T) {
	n1, n2 := folders(t)
	m := n1.filled(backendtest.MakeData(1000))
	n2.store.Replace(object(m), []byte("another file of that name"))
	testkit.Must(t, n2.Deleter.Delete(t.Context(), m))
	if rep := n2.reap(); rep.Done != 0 {
		t.Errorf("the reaper of the other node: %+v", rep)
	}
	if n1.store.Len() != 1 || n2.store.Len() != 1 {
		t.Errorf("%d and %d files", n1.store.Len(), n2.store.Len())
	}
	if rep := n1.reap(); rep.Done != 1 || n1.store.Len() != 0 || n2.store.Len() != 1 {
		t.Errorf("%+v; %d and %d files", rep, n1.store.Len(), n2.store.Len())
	}
	if rep := n1.reap(); rep.Seen != 0 {
		t.Errorf("second run: %+v", rep)
	}
}

// Any node can remove the record of a copy in the folder of another node.
func TestOtherNodeCanDeleteCopyInPrivateFolder(t *testing.T) {
	n1, n2 := folders(t)
	m, err := n2.Uploader.Upload(t.Context(), Upload{Image: n2.queued(nil), Body: bytes.NewReader(backendtest.MakeData(1000)), Announced: 1000, Store: "both"})
	testkit.Must(t, err)
	testkit.Must(t, n1.Copier.Copy(t.Context(), m, "main", func(int) {}))
	if m, err = n1.reg.Get(t.Context(), m.ID); err != nil || len(m.Locations) != 2 || n1.store.Len() != 2 {
		t.Fatalf("%v %v", m.Locations, err)
	}
	testkit.Must(t, n2.Deleter.DeleteFromStore(t.Context(), m, "main"))
	n2.reap()
	if n1.store.Len() != 2 {
		t.Error("the other node removed the file")
	}
	if rep := n1.reap(); rep.Done != 1 || n1.store.Len() != 1 {
		t.Errorf("%+v, %d files", rep, n1.store.Len())
	}
}

// The upload of a failed node ends for all nodes. Its unfinished file stays until that node
// is back.
func TestOtherNodeEndsUploadOfFailedNode(t *testing.T) {
	n1, n2 := folders(t)
	m := n1.queued(nil)
	up, err := n1.reg.BeginUpload(t.Context(), m.ID, "main", "n1")
	testkit.Must(t, err)
	n1.store.Replace(m.ID, []byte("half"))
	testkit.Must(t, n1.reg.SaveLocator(t.Context(), up.Token, secret.Text("mem://m/"+m.ID)))
	n1.reg.Registry.(*sqltest.Store).ExpireUploadLeases()
	n2.reap()
	if m, err := n1.reg.Get(t.Context(), m.ID); err != nil || m.Status != image.Queued || n1.store.Len() != 1 {
		t.Errorf("%s %v, %d files", m.Status, err, n1.store.Len())
	}
	n1.reap()
	n1.reg.Registry.(*sqltest.Store).PassDays()
	if rep := n1.reap(); rep.Done != 1 || n1.store.Len() != 0 {
		t.Errorf("%+v, %d files", rep, n1.store.Len())
	}
}

// A reaper does not treat data as removed if the node has no access to the store.
func TestReaperSkipsInaccessibleStores(t *testing.T) {
	for name, change := range map[string]func(*settings){
		"read-only":    func(c *settings) { c.Stores[0].ReadOnly = true },
		"unknown":      func(c *settings) { c.Stores[0].ID, c.DefaultStore = "other", "other" },
		"another zone": func(c *settings) { c.Stores[0].Zone, c.Near = "far", func(zone string) bool { return zone != "far" } },
	} {
		t.Run(name, func(t *testing.T) {
			n1 := newBench(t, func(c *settings) { c.Clustered = true })
			n2 := newBench(t, func(c *settings) {
				c.Clustered, c.NodeID, c.Registry = true, "n2", n1.reg
				change(c)
			})
			n2.reg = n1.reg
			testkit.Must(t, n2.Deleter.Delete(t.Context(), n1.filled(backendtest.MakeData(1000))))
			if rep := n2.reap(); rep.Done != 0 || n1.store.Len() != 1 {
				t.Errorf("the reaper of the other node: %+v, %d files", rep, n1.store.Len())
			}
			if rep := n1.reap(); rep.Done != 1 || n1.store.Len() != 0 {
				t.Errorf("%+v, %d files", rep, n1.store.Len())
			}
		})
	}
}
