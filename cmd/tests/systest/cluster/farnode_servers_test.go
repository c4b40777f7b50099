//go:build servers

package cluster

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
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

func TestFarNodeLocksImagesOnlyWithoutANearNode(t *testing.T) {
	t.Parallel()
	dsn, folder := testenv.MariaDB(t), t.TempDir()
	wan, farDSN := faulttest.ProxyURL(t, dsn)
	centre := nodetest.StartAtSite(t, "n1", dsn, "centre", nodetest.ZonedFolder("centre", t.TempDir(), ""),
		"cluster.profile=wan")
	site := nodetest.StartAtSite(t, "n2", farDSN, "east", nodetest.ZonedFolder("east", folder, ""),
		"cluster.profile=wan")
	nodetest.WaitForSites(t, centre, site)
	var locks atomic.Int64
	wan.OnRequest(func(statement []byte) {
		time.Sleep(20 * time.Millisecond)
		locks.Add(int64(bytes.Count(statement, []byte("LEFT JOIN glimpse_image_version"))))
	})
	a := nodetest.On(t, site.API)
	changeAndDelete := func(id, file string) {
		a.CheckDownload(id, file)
		a.Expect(204, "PUT", "/v2/images/"+id+"/tags/far", "")
		a.Expect(200, "POST", "/v2/images/"+id+"/members", `{"member": "other"}`)
		a.Expect(204, "DELETE", "/v2/images/"+id, "")
		testkit.WaitUntil(t, "the file is gone", func() bool { _, err := os.Stat(filepath.Join(folder, id)); return os.IsNotExist(err) })
	}
	testkit.WaitForLines(t, site.Log, "a node near the database runs the transactions")
	// On a busy machine, the centre can look far for a moment.
	testkit.WaitUntil(t, "the site works without a lock", func() bool {
		locks.Store(0)
		changeAndDelete(nodetest.UploadBytes(t, a, "own", testkit.DataBytes(t, 1000)))
		id, file := nodetest.UploadBytes(t, nodetest.On(t, centre.API), "central", testkit.DataBytes(t, 1000))
		a.Expect(202, "POST", "/v2/images/"+id+"/import", `{"method": {"name": "copy-image"}, "stores": ["east"]}`)
		a.CheckImport(id)
		changeAndDelete(id, file)
		return locks.Load() == 0
	})

	centre.Kill()
	a.Expect(204, "DELETE", "/v2/images/"+a.Create("alone", "raw"), "")
	if locks.Load() == 0 {
		t.Error("the test does not see the locks")
	}
	testkit.WaitUntil(t, "the status says why", func() bool {
		_, page := nodetest.On(t, site.Ops).Text("GET", "/status.json", "")
		return strings.Contains(page, "no node of the same version runs near the database")
	})
}
