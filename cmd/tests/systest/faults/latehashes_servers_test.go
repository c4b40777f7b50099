//go:build servers

package faults

import (
	"path/filepath"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

// A node hashes an image of a Glance while the database does not answer, and is killed. After its next
// start, it stores the hash without reading the image again.
func TestHashIsStoredAfterOutageAndCrash(t *testing.T) {
	t.Parallel()
	direct := testenv.MariaDB(t)
	w, url := faulttest.ProxyURL(t, direct)
	n := testenv.Glimpse(t, "registry.url="+url, "stores.main.cache=on", "cache.read_ahead=0")
	a, db := nodetest.On(t, n.API), nodetest.OpenDatabase(t, direct)
	id := a.Create("of a Glance", "raw")
	file := filepath.Join(n.Dir, "images", id)
	nodetest.WriteRandom(t, file, 20<<20)
	nodetest.ActivateIn(t, db, id, "main", "file://"+file, 20<<20)
	if code, _ := a.Text("GET", "/v2/images/"+id+"/file", "", "Range", nodetest.RangeHeader(0, 100)); code != 206 {
		t.Fatalf("the first request: %d", code)
	}

	w.SetCut(true)
	a.CheckDownload(id, file)
	testkit.WaitUntil(t, "the hash waits for the database", func() bool { return nodetest.ReadMetric(t, n, "glimpse_unsaved_hashes") == 1 })
	a.CheckDownload(id, file)
	if w.TakeFaultCount() == 0 {
		t.Error("nothing was cut")
	}
	n.Kill()

	w.SetCut(false)
	n.Start()
	testkit.WaitUntil(t, "the hash is stored", func() bool {
		return nodetest.ReadMetric(t, n, "glimpse_unsaved_hashes") == 0
	})
	var hashes int
	testkit.Must(t, db.QueryRow("SELECT COUNT(*) FROM glimpse_content c JOIN glimpse_manifest m ON m.content_key = c.content_key JOIN image_locations l ON l.id = c.location_id WHERE l.image_id = ?", id).Scan(&hashes))
	if reads := nodetest.ReadMetric(t, n, `glimpse_origin_read_bytes_total{for="fill",store="main"}`); hashes != 1 || reads != 0 {
		t.Errorf("%d hashes in the database after %v bytes were read", hashes, reads)
	}
}
