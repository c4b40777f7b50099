//go:build servers

package systest

import (
	"path/filepath"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// A node hashes an image of a Glance while the database does not answer, and is killed. After its next
// start, it stores the hash without reading the image again.
func TestHashIsStoredAfterOutageAndCrash(t *testing.T) {
	t.Parallel()
	direct := testenv.MariaDB(t)
	w, url := proxyURL(t, direct)
	n := testenv.Glimpse(t, "registry.url="+url, "stores.main.cache=on", "cache.read_ahead=0")
	a, db := on(t, n.API), database(t, direct)
	id := a.create("of a Glance", "raw")
	file := filepath.Join(n.Dir, "images", id)
	random(t, file, 20<<20)
	activateIn(t, db, id, "main", "file://"+file, 20<<20)
	if code, _ := a.text("GET", "/v2/images/"+id+"/file", "", "Range", rangeHeader(0, 100)); code != 206 {
		t.Fatalf("the first request: %d", code)
	}

	w.setCut(true)
	a.checkDownload(id, file)
	testkit.WaitUntil(t, "the hash waits for the database", func() bool { return readMetric(t, n, "glimpse_unsaved_hashes") == 1 })
	a.checkDownload(id, file)
	if w.takeFaultCount() == 0 {
		t.Error("nothing was cut")
	}
	n.Kill()

	w.setCut(false)
	n.Start()
	testkit.WaitUntil(t, "the hash is stored", func() bool { return readMetric(t, n, "glimpse_unsaved_hashes") == 0 })
	var hashes int
	testkit.Must(t, db.QueryRow("SELECT COUNT(*) FROM glimpse_content c JOIN glimpse_manifest m ON m.content_key = c.content_key JOIN image_locations l ON l.id = c.location_id WHERE l.image_id = ?", id).Scan(&hashes))
	if reads := readMetric(t, n, `glimpse_origin_read_bytes_total{for="fill",store="main"}`); hashes != 1 || reads != 0 {
		t.Errorf("%d hashes in the database after %v bytes were read", hashes, reads)
	}
}
