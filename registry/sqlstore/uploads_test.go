package sqlstore

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"uuid"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"

	"github.com/google/go-cmp/cmp"
)

var uploadTests = testGroup{
	"a completed upload makes the image active": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		up := beginUpload(t, r, m.ID)
		if up.ImageID != m.ID || len(up.Token) != 32 || up.Store != "main" || up.Node != "n1" || !up.First || up.State != registry.UploadLive || time.Until(up.LeaseUntil) < time.Minute {
			t.Errorf("got %#v", up)
		}
		if got := dbtest.GetImage(t, r, m.ID); got.Status != image.Saving || got.Version != m.Version+1 {
			t.Errorf("got %s, version %d", got.Status, got.Version)
		}
		testkit.Must(t, r.SaveLocator(t.Context(), up.Token, "file:///x"))
		if ok, err := r.UploadExists(t.Context(), up.Token); err != nil || !ok {
			t.Errorf("UploadExists: %v %v", ok, err)
		}
		testkit.Must(t, r.RenewUpload(t.Context(), up.Token))
		if node, err := r.UploadNode(t.Context(), m.ID); err != nil || node != "" {
			t.Errorf("UploadNode before the completion: %q, %v", node, err)
		}
		got, err := r.CompleteUpload(t.Context(), up.Token, activation("file:///x"))
		testkit.Must(t, err)
		if node, err := r.UploadNode(t.Context(), m.ID); err != nil || node != "n1" {
			t.Errorf("UploadNode: %q, %v", node, err)
		}
		if got.Status != image.Active || *got.Size != 5 || *got.VirtualSize != 9 || *got.Checksum != "c" || *got.HashAlgo != "sha512" || *got.HashValue != "h" ||
			len(got.Locations) != 1 || got.Locations[0].URL != "file:///x" || got.Locations[0].Status != "active" || got.Locations[0].Metadata["store"] != "main" {
			t.Errorf("got %#v", got)
		}
		if d := cmp.Diff(got, dbtest.GetImage(t, r, m.ID)); d != "" {
			t.Error(d)
		}
		checkBytes(t, r, got.Locations[0].ID)
		checkKind(t, r.RenewUpload(t.Context(), up.Token), image.Gone)
		checkKind(t, r.SaveLocator(t.Context(), up.Token, "file:///y"), image.Gone)
		_, err = r.CompleteUpload(t.Context(), up.Token, activation("file:///y"))
		checkKind(t, err, image.Gone)
		testkit.Must(t, r.AbortUpload(t.Context(), up.Token, false))
		checkStatus(t, r, m.ID, image.Active)
	},
	"only one of several concurrent uploads begins": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		var won atomic.Int32
		var wg sync.WaitGroup
		for range 6 {
			wg.Go(func() {
				switch _, err := r.BeginUpload(t.Context(), m.ID, "main", "n1"); {
				case err == nil:
					won.Add(1)
				case image.KindOf(err) != image.Conflict:
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if won.Load() != 1 {
			t.Errorf("%d uploads began", won.Load())
		}
	},
	"only a queued image accepts an upload": func(t *testing.T, r testRegistry) {
		for _, status := range []image.Status{image.Saving, image.Active, image.Deactivated, image.Importing, image.Uploading, image.Killed} {
			m := dbtest.NewQueuedImage()
			m.Status = status
			dbtest.CreateImage(t, r, m)
			_, err := r.BeginUpload(t.Context(), m.ID, "main", "n1")
			checkKind(t, err, image.Conflict)
			checkStatus(t, r, m.ID, status)
		}
		_, err := r.BeginUpload(t.Context(), uuid.New().String(), "main", "n1")
		checkKind(t, err, image.NotFound)
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		deleteImage(t, r, m.ID)
		_, err = r.BeginUpload(t.Context(), m.ID, "main", "n1")
		checkKind(t, err, image.NotFound)
	},
	"a second upload can follow a failed one": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		one := beginUpload(t, r, m.ID)
		testkit.Must(t, r.SaveLocator(t.Context(), one.Token, "file:///one"))
		testkit.Must(t, r.AbortUpload(t.Context(), one.Token, false))
		checkStatus(t, r, m.ID, image.Queued)
		checkToClean(t, r, one.Token, true)
		two := beginUpload(t, r, m.ID)
		if two.First || two.Token == one.Token {
			t.Errorf("got %#v", two)
		}
		// The late upload must neither succeed nor damage the other one.
		_, err := r.CompleteUpload(t.Context(), one.Token, activation("file:///one"))
		checkKind(t, err, image.Gone)
		testkit.Must(t, r.AbortUpload(t.Context(), one.Token, false))
		checkStatus(t, r, m.ID, image.Saving)
		reap(t, r, one.Token, true)
		testkit.Must(t, r.AbortUpload(t.Context(), one.Token, true))
		checkToClean(t, r, one.Token, false)
		_, err = r.CompleteUpload(t.Context(), two.Token, activation("file:///two"))
		testkit.Must(t, err)
	},
	"AbortUpload can be repeated": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		up := beginUpload(t, r, m.ID)
		for _, clean := range []bool{true, true, false} {
			testkit.Must(t, r.AbortUpload(t.Context(), up.Token, clean))
		}
		checkToClean(t, r, up.Token, false)
		reap(t, r, up.Token, false)
	},
	"an image without formats does not become active": func(t *testing.T, r testRegistry) {
		m := dbtest.NewQueuedImage()
		m.DiskFormat = nil
		dbtest.CreateImage(t, r, m)
		up := beginUpload(t, r, m.ID)
		_, err := r.CompleteUpload(t.Context(), up.Token, activation("file:///f"))
		checkKind(t, err, image.Invalid)
		if got := dbtest.GetImage(t, r, m.ID); got.Status != image.Saving || len(got.Locations) != 0 {
			t.Errorf("got %#v", got)
		}
	},
	"an upload ends when its image is deleted": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		up := beginUpload(t, r, m.ID)
		testkit.Must(t, r.SaveLocator(t.Context(), up.Token, "file:///d"))
		deleteImage(t, r, m.ID)
		checkKind(t, r.RenewUpload(t.Context(), up.Token), image.Gone)
		checkKind(t, r.SaveLocator(t.Context(), up.Token, "file:///e"), image.Gone)
		_, err := r.CompleteUpload(t.Context(), up.Token, activation("file:///d"))
		checkKind(t, err, image.Gone)
		testkit.Must(t, r.AbortUpload(t.Context(), up.Token, false))
		reap(t, r, up.Token, true)
	},
	"data of a deleted image is cleaned up": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		up := beginUpload(t, r, m.ID)
		testkit.Must(t, r.SaveLocator(t.Context(), up.Token, "file:///dd"))
		_, err := r.CompleteUpload(t.Context(), up.Token, activation("file:///dd"))
		testkit.Must(t, err)
		checkToClean(t, r, up.Token, false)
		testkit.Must(t, r.AbortUpload(t.Context(), up.Token, true)) // the image exists, so its data is not deleted yet
		reap(t, r, up.Token, false)
		deleteImage(t, r, m.ID)
		checkToClean(t, r, up.Token, true)
		reap(t, r, up.Token, true)
		testkit.Must(t, r.AbortUpload(t.Context(), up.Token, false))
		checkToClean(t, r, up.Token, true)
		testkit.Must(t, r.AbortUpload(t.Context(), up.Token, true))
		checkToClean(t, r, up.Token, false)
	},
	"data of an image in pending_delete is kept": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		up := beginUpload(t, r, m.ID)
		testkit.Must(t, r.SaveLocator(t.Context(), up.Token, "file:///dp"))
		_, err := r.CompleteUpload(t.Context(), up.Token, activation("file:///dp"))
		testkit.Must(t, err)
		updateImage(t, r, m.ID, func(m *image.Image) { m.Status = image.PendingDelete })
		checkToClean(t, r, up.Token, false)
		reap(t, r, up.Token, false)
	},
	"data that another image uses is kept": func(t *testing.T, r testRegistry) {
		other := dbtest.NewQueuedImage()
		other.Status = image.Active
		other.Locations = []image.Location{{URL: "file:///named", Status: "active"}}
		dbtest.CreateImage(t, r, other)
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		up := beginUpload(t, r, m.ID)
		testkit.Must(t, r.SaveLocator(t.Context(), up.Token, "file:///named"))
		testkit.Must(t, r.AbortUpload(t.Context(), up.Token, false))
		reap(t, r, up.Token, false)
		deleteImage(t, r, other.ID)
		reap(t, r, up.Token, true)
	},
	"URLs of other projects' images are found": testNamedByOthers,
	"an upload without data needs no cleanup": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		up := beginUpload(t, r, m.ID)
		testkit.Must(t, r.AbortUpload(t.Context(), up.Token, false))
		reap(t, r, up.Token, false)
		checkToClean(t, r, up.Token, false)
	},
	"an unknown token is rejected": func(t *testing.T, r testRegistry) {
		token := "00000000000000000000000000000000"
		checkKind(t, r.RenewUpload(t.Context(), token), image.Gone)
		checkKind(t, r.SaveLocator(t.Context(), token, "file:///n"), image.Gone)
		_, err := r.CompleteUpload(t.Context(), token, activation("file:///n"))
		checkKind(t, err, image.Gone)
		testkit.Must(t, r.AbortUpload(t.Context(), token, true))
		reap(t, r, token, false)
		if ok, err := r.UploadExists(t.Context(), token); err != nil || ok {
			t.Errorf("UploadExists: %v %v", ok, err)
		}
	},
	"a running upload is not cleaned up": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		up := beginUpload(t, r, m.ID)
		testkit.Must(t, r.SaveLocator(t.Context(), up.Token, "file:///live"))
		reap(t, r, up.Token, false)
		checkToClean(t, r, up.Token, false)
		_, err := r.CompleteUpload(t.Context(), up.Token, activation("file:///live"))
		testkit.Must(t, err)
	},
	"a completed copy adds a location": func(t *testing.T, r testRegistry) {
		_, err := r.BeginCopy(t.Context(), dbtest.CreateImage(t, r, dbtest.NewQueuedImage()).ID, "main", "n1")
		checkKind(t, err, image.Conflict)
		m := activeImage(t, r, "file:///first")
		up, err := r.BeginCopy(t.Context(), m.ID, "other", "n1")
		testkit.Must(t, err)
		if up.ImageID != m.ID || up.Store != "other" || up.State != registry.UploadLive {
			t.Errorf("got %#v", up)
		}
		if got := dbtest.GetImage(t, r, m.ID); got.Status != image.Active || got.Version != m.Version {
			t.Errorf("got %s, version %d", got.Status, got.Version)
		}
		testkit.Must(t, r.SaveLocator(t.Context(), up.Token, "file:///copy"))
		_, err = r.CompleteCopy(t.Context(), up.Token, "", func(*image.Image) error { return image.Errorf(image.Conflict, "no") })
		checkKind(t, err, image.Conflict)
		got, err := r.CompleteCopy(t.Context(), up.Token, "", addLocation("file:///copy"))
		testkit.Must(t, err)
		if len(got.Locations) != 2 || got.Locations[1].URL != "file:///copy" {
			t.Errorf("got %#v", got.Locations)
		}
		_, err = r.CompleteCopy(t.Context(), up.Token, "", addLocation("file:///again"))
		checkKind(t, err, image.Gone)
		testkit.Must(t, r.AbortUpload(t.Context(), up.Token, false)) // it is done
		checkToClean(t, r, up.Token, false)
		deleteImage(t, r, m.ID)
		checkToClean(t, r, up.Token, true)
	},
	"an aborted copy can't be completed": func(t *testing.T, r testRegistry) {
		m := activeImage(t, r, "file:///first")
		up, err := r.BeginCopy(t.Context(), m.ID, "other", "n1")
		testkit.Must(t, err)
		testkit.Must(t, r.SaveLocator(t.Context(), up.Token, "file:///latecopy"))
		testkit.Must(t, r.AbortUpload(t.Context(), up.Token, false))
		reap(t, r, up.Token, true)
		_, err = r.CompleteCopy(t.Context(), up.Token, "", addLocation("file:///latecopy"))
		checkKind(t, err, image.Gone)
		if got := dbtest.GetImage(t, r, m.ID); got.Status != image.Active || len(got.Locations) != 1 {
			t.Errorf("got %#v", got)
		}
	},
	// Only the node with the local folder can delete the data of a deleted image in it.
	"only the node with the folder deletes its data": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		up := beginUpload(t, r, m.ID) // by node n1, to the store main
		testkit.Must(t, r.SaveLocator(t.Context(), up.Token, "file:///doneelsewhere"))
		got, err := r.CompleteUpload(t.Context(), up.Token, activation("file:///doneelsewhere"))
		testkit.Must(t, err)
		if node, err := r.Holder(t.Context(), got.Locations[0].ID); err != nil || node != "n1" {
			t.Errorf("holder: %q %v", node, err)
		}
		deleteImage(t, r, m.ID)
		checkListed(t, r, up.Token, registry.StoreAccess{Node: "n1", LocalStores: []string{"main", "b"}}, true)
		checkListed(t, r, up.Token, registry.StoreAccess{Node: "n2", LocalStores: []string{"b"}}, true)
		checkListed(t, r, up.Token, registry.StoreAccess{Node: "n1", Stores: []string{"b", "main"}}, true)
		checkListed(t, r, up.Token, registry.StoreAccess{Node: "n1", Stores: []string{"b"}}, false)
		checkListed(t, r, up.Token, registry.StoreAccess{Node: "n1", Stores: []string{}}, false)
		checkListed(t, r, up.Token, registry.StoreAccess{Node: "n2", LocalStores: []string{"b", "main"}}, false)
	},
	// MarkForDeletion must find the upload of a copy after its location was removed.
	"the data of a deleted location is cleaned up": func(t *testing.T, r testRegistry) {
		m := activeImage(t, r, "file:///retired1")
		up, err := r.BeginCopy(t.Context(), m.ID, "other", "n1")
		testkit.Must(t, err)
		testkit.Must(t, r.SaveLocator(t.Context(), up.Token, "file:///retired2"))
		got, err := r.CompleteCopy(t.Context(), up.Token, "n1", addLocation("file:///retired2"))
		testkit.Must(t, err)
		for i, want := range []string{"", "n1"} {
			if node, err := r.Holder(t.Context(), got.Locations[i].ID); err != nil || node != want {
				t.Errorf("holder of location %d: %q %v", i, node, err)
			}
		}
		mark := func(id string, at secret.Text, want bool) {
			t.Helper()
			if found, err := r.MarkForDeletion(t.Context(), id, image.Location{URL: at}); err != nil || found != want {
				t.Errorf("MarkForDeletion: %v %v", found, err)
			}
		}
		mark(m.ID, "file:///another", false)
		mark("no-such-image", "file:///retired2", false)
		checkToClean(t, r, up.Token, false)
		_, err = r.Update(t.Context(), m.ID, func(m *image.Image) error { m.Locations = m.Locations[:1]; return nil })
		testkit.Must(t, err)
		checkToClean(t, r, up.Token, true)
		mark(m.ID, "file:///retired2", true)
		reap(t, r, up.Token, true)
		testkit.Must(t, r.AbortUpload(t.Context(), up.Token, true))
		mark(m.ID, "file:///retired2", false)
		checkToClean(t, r, up.Token, false)
	},
	// Objects that stay in a store are listed until they are deleted, also those of images that
	// a Glance has uploaded.
	"data that a store refused to delete is listed": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		const at = "s3://AK:SK@host/bucket/orphan"
		_, err := r.ReleaseObject(t.Context(), m.ID, "main", "n1", at)
		testkit.Must(t, err)
		if ok, err := r.UploadExists(t.Context(), "no such token"); err != nil || ok {
			t.Errorf("UploadExists: %v %v", ok, err)
		}
		all, err := r.UploadsToClean(t.Context(), 1000, registry.StoreAccess{})
		testkit.Must(t, err)
		i := slices.IndexFunc(all, func(up registry.Upload) bool { return up.ImageID == m.ID })
		if i < 0 || all[i].Locator != at || all[i].Store != "main" || all[i].Node != "n1" {
			t.Fatalf("not listed: %+v", all)
		}
		reap(t, r, all[i].Token, true)
		testkit.Must(t, r.AbortUpload(t.Context(), all[i].Token, true))
		checkToClean(t, r, all[i].Token, false)
		// Without a row that says so, an object is not known to be unused.
		testkit.Must(t, r.AddOrphan(t.Context(), m.ID, "main", "n1", at+"2"))
		up, err := r.ReleaseObject(t.Context(), m.ID, "main", "n1", at+"2")
		testkit.Must(t, err)
		reap(t, r, up.Token, false)
	},
	// The data of an image that a Glance has uploaded is listed after the deletion of the image.
	"data of a Glance is listed after the deletion": func(t *testing.T, r testRegistry) {
		const at = "file:///adopted"
		m := activeImage(t, r, at)
		listed := func() (found []registry.Upload) {
			all, err := r.UploadsToClean(t.Context(), 1000, registry.StoreAccess{})
			testkit.Must(t, err)
			return slices.DeleteFunc(all, func(up registry.Upload) bool { return up.ImageID != m.ID || up.Locator != at })
		}
		for range 2 {
			testkit.Must(t, r.AdoptObject(t.Context(), m.ID, "main", "n1", at))
		}
		if all := listed(); len(all) > 0 {
			t.Errorf("listed while the image exists: %+v", all)
		}
		_, err := r.Update(t.Context(), m.ID, func(m *image.Image) error { return m.SetStatus(image.Deleted) })
		testkit.Must(t, err)
		if all := listed(); len(all) != 1 || all[0].Store != "main" || all[0].Node != "n1" {
			t.Errorf("after the deletion: %+v", all)
		}
	},
	"a correct object replaces a damaged one": testReplaceLocation,
	// Nova repeats an interrupted upload with the rest of its file.
	"a repeated request does not continue an upload": func(t *testing.T, r testRegistry) {
		for name, begin := range map[string]func(context.Context, string, string, string) (registry.Upload, error){"upload": r.BeginUpload, "staging": r.BeginStaging} {
			request := func(id string, size int64) registry.UploadRequest { return registry.UploadRequest{ID: id, Size: size} }
			for _, c := range []struct {
				first, second registry.UploadRequest
				refused       bool
			}{
				{request("req-1", -1), request("req-1", -1), true},
				{request("req-1", -1), request("req-1", 5), true},
				{request("req-1", 9), request("req-1", 5), true},
				{request("req-1", 9), request("req-1", 9), false},
				{request("req-1", -1), request("req-2", -1), false},
				{request("", -1), request("", -1), false},
				{request("req-1", -1), request("", -1), false},
			} {
				m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
				up, err := begin(registry.WithUploadRequest(t.Context(), c.first), m.ID, "main", "n1")
				testkit.Must(t, err)
				testkit.Must(t, r.AbortUpload(t.Context(), up.Token, true))
				again, err := begin(registry.WithUploadRequest(t.Context(), c.second), m.ID, "main", "n2")
				if c.refused {
					checkKind(t, err, image.Conflict)
					if got := dbtest.GetImage(t, r, m.ID).Status; got != image.Queued {
						t.Errorf("%s, %+v: the image is %s", name, c, got)
					}
					continue
				}
				if err != nil || len(again.Token) != 32 || again.Token == up.Token {
					t.Errorf("%s, %+v: %q after %q, %v", name, c, again.Token, up.Token, err)
				}
			}
		}
	},
}

func beginUpload(t *testing.T, r registry.Registry, id string) registry.Upload {
	t.Helper()
	up, err := r.BeginUpload(t.Context(), id, "main", "n1")
	testkit.Must(t, err)
	return up
}

func activation(url string) registry.Activation {
	return registry.Activation{
		Size: 5, VirtualSize: new(int64(9)), Checksum: "c", HashAlgo: "sha512", HashValue: "h", URL: secret.Text(url),
		Metadata: map[string]string{"store": "main"}, Validator: "etag", Node: "n1", Key: "c:" + url, Segments: [][]byte{{1, 0}, {255}},
	}
}

// checkBytes checks the hash, manifest and pin that CompleteUpload has stored.
func checkBytes(t *testing.T, r registry.Registry, location int64) {
	t.Helper()
	c, ok, err := r.VerifiedContent(t.Context(), location)
	if want := (registry.VerifiedContent{LocationID: location, Algo: "sha512", Hash: "h", Size: 5, Key: "c:file:///x"}); err != nil || !ok || c != want {
		t.Errorf("content %v %v %v", c, ok, err)
	}
	p, ok, err := r.LoadPin(t.Context(), location)
	if want := (registry.Pin{LocationID: location, Size: 5, Validator: "etag"}); err != nil || !ok || p != want {
		t.Errorf("pin %v %v %v", p, ok, err)
	}
	for i, want := range [][]byte{{1, 0}, {255}} {
		b, ok, err := r.ManifestSegment(t.Context(), "c:file:///x", i)
		if err != nil || !ok || !bytes.Equal(b, want) {
			t.Errorf("segment %d: %v %v %v", i, b, ok, err)
		}
	}
}

// reap ends an upload, and checks whether its data may be deleted.
func reap(t *testing.T, r registry.Registry, token string, want bool) {
	t.Helper()
	may, err := r.ReapUpload(t.Context(), token)
	if testkit.Must(t, err); (may != registry.KeepObject) != want {
		t.Errorf("the data may be deleted: %v, want %v", !want, want)
	}
}

// addLocation adds a location to an image, as a copy does.
func addLocation(url string) func(*image.Image) error {
	return func(m *image.Image) error {
		m.Locations = append(m.Locations, image.Location{URL: secret.Text(url), Status: string(image.Active)})
		return nil
	}
}

func activeImage(t *testing.T, r registry.Registry, url string) image.Image {
	t.Helper()
	m := dbtest.NewQueuedImage()
	m.Status = image.Active
	m.Locations = []image.Location{{URL: secret.Text(url), Status: string(image.Active)}}
	return dbtest.CreateImage(t, r, m)
}

func isToClean(t *testing.T, r registry.Registry, token string) bool {
	t.Helper()
	all, err := r.UploadsToClean(t.Context(), 1000, registry.StoreAccess{})
	testkit.Must(t, err)
	return slices.ContainsFunc(all, func(up registry.Upload) bool { return up.Token == token })
}

func checkToClean(t *testing.T, r registry.Registry, token string, want bool) {
	t.Helper()
	if isToClean(t, r, token) != want {
		t.Errorf("listed for cleanup: %v, want %v", !want, want)
	}
}
