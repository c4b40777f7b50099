package sqlstore

import (
	"slices"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
)

var lapseTests = testGroup{
	"the upload of a failed node can be cleaned up": func(t *testing.T, r testRegistry) {
		up := beginExpiredUpload(t, r, "file:///dead")
		reap(t, r, up.Token, true)
		checkStatus(t, r, up.ImageID, image.Queued)
		checkKind(t, r.RenewUpload(t.Context(), up.Token), image.Gone)
		checkKind(t, r.SaveLocator(t.Context(), up.Token, "file:///late"), image.Gone)
		checkToClean(t, r, up.Token, true) // failed, but the store may still contain data
		testkit.Must(t, r.AbortUpload(t.Context(), up.Token, true))
		checkToClean(t, r, up.Token, false)
	},
	"an expired upload can't be completed": func(t *testing.T, r testRegistry) {
		up := beginExpiredUpload(t, r, "file:///toolate")
		_, err := r.CompleteUpload(t.Context(), up.Token, activation("file:///toolate"))
		checkKind(t, err, image.Gone)
		if got := dbtest.GetImage(t, r, up.ImageID); got.Status != image.Saving || len(got.Locations) != 0 {
			t.Errorf("got %#v", got)
		}
	},
	"an expired copy can't be completed": func(t *testing.T, r testRegistry) {
		m := activeImage(t, r, "file:///first")
		up, err := r.BeginCopy(t.Context(), m.ID, "other", "n1")
		testkit.Must(t, err)
		testkit.Must(t, r.SaveLocator(t.Context(), up.Token, "file:///lapsedcopy"))
		waitForExpiry(t, r, up.Token)
		_, err = r.CompleteCopy(t.Context(), up.Token, "", addLocation("file:///lapsedcopy"))
		checkKind(t, err, image.Gone)
		if got := dbtest.GetImage(t, r, m.ID); len(got.Locations) != 1 {
			t.Errorf("got %#v", got)
		}
	},
	"an expired lease can be renewed before the cleanup": func(t *testing.T, r testRegistry) {
		up := beginExpiredUpload(t, r, "file:///renewed")
		testkit.Must(t, r.RenewUpload(t.Context(), up.Token))
		waitForExpiry(t, r, up.Token)
	},
	"an expired upload does not affect a newer one": func(t *testing.T, r testRegistry) {
		one := beginExpiredUpload(t, r, "file:///o1")
		_, err := r.ReapUpload(t.Context(), one.Token)
		testkit.Must(t, err)
		two := beginUpload(t, r, one.ImageID)
		if two.First {
			t.Error("the second attempt has First set")
		}
		_, err = r.CompleteUpload(t.Context(), one.Token, activation("file:///o1"))
		checkKind(t, err, image.Gone)
		testkit.Must(t, r.AbortUpload(t.Context(), one.Token, true))
		checkStatus(t, r, one.ImageID, image.Saving)
		testkit.Must(t, r.AbortUpload(t.Context(), two.Token, true))
	},
	"expired uploads are listed in order, up to the limit": func(t *testing.T, r testRegistry) {
		for {
			all, err := r.UploadsToClean(t.Context(), 1000, registry.StoreAccess{})
			testkit.Must(t, err)
			if len(all) == 0 {
				break
			}
			for _, up := range all {
				_, err := r.ReapUpload(t.Context(), up.Token)
				testkit.Must(t, err)
				testkit.Must(t, r.AbortUpload(t.Context(), up.Token, true))
			}
		}
		one, two := beginExpiredUpload(t, r, "file:///1"), beginExpiredUpload(t, r, "file:///2")
		all, err := r.UploadsToClean(t.Context(), 1, registry.StoreAccess{})
		testkit.Must(t, err)
		if len(all) != 1 || all[0].Token != one.Token || all[0].Locator != "file:///1" || all[0].ImageID != one.ImageID {
			t.Errorf("got %#v", all)
		}
		all, err = r.UploadsToClean(t.Context(), 9, registry.StoreAccess{})
		testkit.Must(t, err)
		if len(all) != 2 || all[1].Token != two.Token {
			t.Errorf("got %#v", all)
		}
		if all, err := r.UploadsToClean(t.Context(), 0, registry.StoreAccess{}); err != nil || len(all) != 0 {
			t.Error(all, err)
		}
	},
	// Any node can end an upload to the local folder of another node. Only that node can delete
	// its data.
	"only the node with the folder cleans up expired uploads": func(t *testing.T, r testRegistry) {
		up := beginExpiredUpload(t, r, "file:///elsewhere") // by node n1, to the store main
		n2 := registry.StoreAccess{Node: "n2", LocalStores: []string{"b", "main"}}
		checkListed(t, r, up.Token, n2, true)
		reap(t, r, up.Token, true)
		checkListed(t, r, up.Token, n2, false)
		checkListed(t, r, up.Token, registry.StoreAccess{Node: up.Node, LocalStores: []string{"main"}}, true)
	},
}

// beginExpiredUpload begins an upload and waits until its lease has expired.
func beginExpiredUpload(t *testing.T, r registry.Registry, locator secret.Text) registry.Upload {
	t.Helper()
	m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
	up := beginUpload(t, r, m.ID)
	if locator != "" {
		testkit.Must(t, r.SaveLocator(t.Context(), up.Token, locator))
	}
	waitForExpiry(t, r, up.Token)
	return up
}

func waitForExpiry(t *testing.T, r registry.Registry, token string) {
	t.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for !isToClean(t, r, token) {
		select {
		case <-tick.C:
		case <-t.Context().Done():
			t.Fatal("the lease does not expire")
		}
	}
}

func checkListed(t *testing.T, r registry.Registry, token string, within registry.StoreAccess, want bool) {
	t.Helper()
	all, err := r.UploadsToClean(t.Context(), 1000, within)
	testkit.Must(t, err)
	if slices.ContainsFunc(all, func(u registry.Upload) bool { return u.Token == token }) != want {
		t.Errorf("with the access %+v, the upload is listed: %v", within, !want)
	}
}
