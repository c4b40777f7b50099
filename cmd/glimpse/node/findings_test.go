package node

import (
	"crypto/tls"
	"database/sql"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config/datadir"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/cmd/glimpse/ops/doctor"
)

// TestClonedMachineIsNamedAndCanJoin follows the remedy.
func TestStatusOfEachNodeNamesClone(t *testing.T) {
	t.Parallel()
	c := newClinic(t)
	other, original := c.start("a", inCluster), c.start("b", inCluster)
	c.write("clone/data/node-id", original.id)
	c.write("clone/data/node-epoch", fmt.Sprint(original.cluster.members.Self().Epoch))
	c.nodes = c.nodes[:1] // the clone takes the place of the original
	clone := c.start("clone", inCluster)
	for _, n := range []*testNode{other, original, clone} {
		n.waitFor("ops/metrics", 200, `glimpse_problems{kind="same_id"} 1`)
		n.waitFor("ops/status.json", 200, clone.cluster.members.Address()+" has displaced "+original.cluster.members.Address())
	}
}

func TestDoctorNamesMissingMountUntilItIsBack(t *testing.T) {
	t.Parallel()
	c := newClinic(t)
	a, folder := c.start("a", commonFolder), c.dir+"/images"
	id := a.upload("data")
	testkit.Must(t, os.Rename(folder, c.dir+"/share"))
	testkit.Must(t, os.Mkdir(folder, 0o555))
	a.waitFor("ops/status.json", 200, "not mounted")
	r := a.examine()
	expectFinding(t, r, diagnosis.StoreUnavailable, ": mount the file system of stores.main.path")
	if strings.Contains(fmt.Sprint(r.Findings), "permissions") {
		t.Errorf("%+v", r.Findings)
	}
	testkit.Must(t, os.Remove(folder))
	testkit.Must(t, os.Rename(c.dir+"/share", folder))
	testkit.WaitUntil(t, "the doctor finds nothing", func() bool { return len(a.examine().Findings) == 0 })
	a.waitFor("/v2/images/"+id+"/file", 200, "data")
}

func TestStatusNamesCrashesUntilRegularRestart(t *testing.T) {
	t.Parallel()
	c := newClinic(t)
	dir := c.dir + "/a/data"
	testkit.Must(t, os.MkdirAll(dir, 0o750))
	for range 3 {
		datadir.RecordStart(dir)
	}
	a := c.start("a")
	a.waitFor("ops/status.json", 200, "crashed or was killed at least 3 times")
	expectFinding(t, a.examine(), diagnosis.NodeCrashes, "journalctl")
	a.drain()
	<-a.stopped
	if found := c.start("a").examine().Findings; len(found) > 0 {
		t.Errorf("after a regular restart: %+v", found)
	}
}

func TestDoctorNamesChosenAddressThatIsGone(t *testing.T) {
	t.Parallel()
	d := newClinic(t).start("a", inCluster).forDoctor(nil)
	d.Config.Listen.Gossip = "0.0.0.0:7946" // such a node never chooses the loopback address that this one announces
	expectFinding(t, d.Examine(t.Context()).Report, doctor.FloatingAddress, "announces 127.0.0.1, which its machine no longer has")
	d.Config.Cluster.Advertise.Gossip = d.Network.Address
	if found := d.Examine(t.Context()).Findings; strings.Contains(fmt.Sprint(found), "announces") {
		t.Errorf("with a configured address: %+v", found)
	}
}

func TestDoctorNamesImageThatIsSavingForDays(t *testing.T) {
	t.Parallel()
	c := newClinic(t)
	a := c.start("a")
	db, err := sql.Open("sqlite", filepath.Join(c.dir, "registry.db")+"?_pragma=busy_timeout(60000)")
	testkit.Must(t, err)
	defer db.Close()
	exec := func(query string, args ...any) {
		_, err := db.ExecContext(t.Context(), query, args...)
		testkit.Must(t, err)
	}
	saving := func(age time.Duration) string {
		id := a.upload("data")
		exec("UPDATE images SET status = 'saving', updated_at = ? WHERE id = ?", time.Now().Add(-age).UTC().Format(time.DateTime), id)
		return id
	}
	saving(time.Hour)
	slow, left := saving(72*time.Hour), saving(72*time.Hour)
	exec("UPDATE glimpse_uploads SET state = 'live', lease_until = 1 << 62 WHERE image_id = ?", slow)
	exec("DELETE FROM glimpse_uploads WHERE image_id = ?", left) // as in an upload of a Glance
	if ids, err := a.db.Inventory.StuckImages(t.Context(), 10); err != nil || !slices.Equal(ids, []string{left}) {
		t.Errorf("got %v, %v, want %s", ids, err, left)
	}
	testkit.WaitUntil(t, "the doctor names the image", func() bool { return strings.Contains(fmt.Sprint(a.examine().Findings), left) })
	a.request("DELETE", "/v2/images/"+left, "", "", 204)
	if found := a.examine().Findings; len(found) > 0 {
		t.Errorf("after the deletion: %+v", found)
	}
}

func TestDoctorOnHypervisorNamesExpiringCertificateOfBalancer(t *testing.T) {
	t.Parallel()
	c := newClinic(t)
	examine := func(until time.Duration) doctor.Report {
		file := writeServerCertificate(t, "127.0.0.1", -time.Hour, until)
		pair, err := tls.LoadX509KeyPair(file, file)
		testkit.Must(t, err)
		s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") }))
		s.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
		s.StartTLS()
		defer s.Close()
		return c.asNova(s.URL, "cafile = "+file)
	}
	expectFinding(t, examine(72*time.Hour), diagnosis.CertificateExpires, "renew the certificate on the load balancer")
	if found := examine(year).Findings; len(found) > 0 {
		t.Errorf("after the renewal: %+v", found)
	}
}
