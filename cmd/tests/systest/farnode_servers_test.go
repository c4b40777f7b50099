//go:build servers

package systest

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

func TestFarNodeLocksImagesOnlyWithoutANearNode(t *testing.T) {
	t.Parallel()
	dsn, folder := testenv.MariaDB(t), t.TempDir()
	wan, farDSN := proxyURL(t, dsn)
	centre := startAtSite(t, "n1", dsn, "centre", zonedFolder("centre", t.TempDir(), ""), "cluster.profile=wan")
	site := startAtSite(t, "n2", farDSN, "east", zonedFolder("east", folder, ""), "cluster.profile=wan")
	waitForSites(t, centre, site)
	var locks atomic.Int64
	wan.onRequest(func(statement []byte) {
		time.Sleep(20 * time.Millisecond)
		locks.Add(int64(bytes.Count(statement, []byte("LEFT JOIN glimpse_image_version"))))
	})
	a := on(t, site.API)
	changeAndDelete := func(id, file string) {
		a.checkDownload(id, file)
		a.expect(204, "PUT", "/v2/images/"+id+"/tags/far", "")
		a.expect(200, "POST", "/v2/images/"+id+"/members", `{"member": "other"}`)
		a.expect(204, "DELETE", "/v2/images/"+id, "")
		testkit.WaitUntil(t, "the file is gone", func() bool { _, err := os.Stat(filepath.Join(folder, id)); return os.IsNotExist(err) })
	}
	testkit.WaitForLines(t, site.Log, "a node near the database runs the transactions")
	// On a busy machine, the centre can look far for a moment.
	testkit.WaitUntil(t, "the site works without a lock", func() bool {
		locks.Store(0)
		changeAndDelete(uploadBytes(t, a, "own", testkit.DataBytes(t, 1000)))
		id, file := uploadBytes(t, on(t, centre.API), "central", testkit.DataBytes(t, 1000))
		a.expect(202, "POST", "/v2/images/"+id+"/import", `{"method": {"name": "copy-image"}, "stores": ["east"]}`)
		a.checkImport(id)
		changeAndDelete(id, file)
		return locks.Load() == 0
	})

	centre.Kill()
	a.expect(204, "DELETE", "/v2/images/"+a.create("alone", "raw"), "")
	if locks.Load() == 0 {
		t.Error("the test does not see the locks")
	}
	testkit.WaitUntil(t, "the status says why", func() bool {
		_, page := on(t, site.Ops).text("GET", "/status.json", "")
		return strings.Contains(page, "no node of the same version runs near the database")
	})
}
