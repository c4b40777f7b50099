//go:build servers

package openstack

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// glanceForImports makes a Glance use a Keystone, download from a web server of the test, and
// tell other nodes its address.
const glanceForImports = `[DEFAULT]
enabled_import_methods = [glance-direct,web-download]
worker_self_reference_url = http://127.0.0.1:$bind_port
[import_filtering_opts]
allowed_hosts = [127.0.0.1]
allowed_ports = [%[2]s]
` + testenv.GlanceChecksTokens

// A Glance and a Glimpse use the same database.
func TestImportsBesideGlance(t *testing.T) {
	testenv.Need(t, "glance-api", "mariadbd")
	dsn, folder, k, web := testenv.MariaDB(t), t.TempDir(), testenv.Keystone(t), testenv.Nginx(t, "")
	testenv.GlanceDB(t, dsn)
	g := testenv.Glance(t, dsn, folder, fmt.Sprintf(glanceForImports, k.URL, web.URL[strings.LastIndex(web.URL, ":")+1:]))
	n := testenv.Glimpse(t, "registry.url="+dsn, "stores.main.path="+folder, "stores.spare.type=file", "stores.spare.path="+g.Spare,
		"import.glance_urls=["+g.URL("")+"]", "import.allowed_hosts=[127.0.0.1]", "import.allowed_ports=[]",
		"auth.mode=keystone", "auth.keystone.auth_url="+k.URL, "auth.keystone.username=glance", "auth.keystone.password=glancepw")
	token := k.Token(t, "demo", "demopw", "demo")
	theirs, ours := nodetest.On(t, g.Addr).WithToken(token), nodetest.On(t, n.API).WithToken(token)

	// The import and the deletion through Glimpse reach the Glance that has staged the image.
	id, other := theirs.Create("imported", "raw"), theirs.Create("deleted", "raw")
	ours.Show(id) // the node now has a record from the time before the staging
	theirs.Stage(id, "0123456789")
	theirs.Stage(other, "0123456789")
	ours.ImportImage(id, `{"method": {"name": "glance-direct"}}`)
	testkit.WaitUntil(t, "the image is active", func() bool { return ours.Show(id)["status"] == "active" })
	if _, text := ours.Text("GET", "/v2/images/"+id+"/file", ""); text != "0123456789" {
		t.Errorf("the data is %q", text)
	}
	if code, text := ours.Text("DELETE", "/v2/images/"+other, ""); code != 204 {
		t.Errorf("delete: %d %s", code, text)
	}
	if _, err := os.Stat(filepath.Join(filepath.Dir(g.Spare), "staging", other)); !os.IsNotExist(err) {
		t.Errorf("the staged data is left: %v", err)
	}

	// The import and the deletion through Glance reach the Glimpse that has staged the image.
	before := nodetest.CountFiles(t, folder)
	id, other = ours.Create("imported", "raw"), ours.Create("deleted", "raw")
	ours.Stage(id, "0123456789")
	ours.Stage(other, "0123456789")
	theirs.ImportImage(id, `{"method": {"name": "glance-direct"}}`)
	if m := theirs.Show(id); m["status"] != "active" {
		t.Errorf("after the import of data that Glimpse has staged: %v", m)
	}
	if _, text := theirs.Text("GET", "/v2/images/"+id+"/file", ""); text != "0123456789" {
		t.Errorf("the data is %q", text)
	}
	if code, text := theirs.Text("DELETE", "/v2/images/"+other, ""); code != 204 {
		t.Errorf("delete: %d %s", code, text)
	}
	if got := nodetest.CountFiles(t, folder); got != before+1 {
		t.Errorf("%d more files instead of one", got-before)
	}

	// "glimpse push" imports images with both services.
	file := filepath.Join(web.Root, "image.raw")
	nodetest.WriteRandom(t, file, 5<<20+7)
	testkit.Must(t, os.Chmod(file, 0o644))
	testenv.Run(t, nil, "sh", "-c", `cd "$0" && umask 022 && gzip -1 <image.raw >packed.raw && echo '<html>' >page.raw`, web.Root)
	for name, a := range map[string]nodetest.API{"Glance": theirs, "Glimpse": ours} {
		p := nodetest.CommandRunner{T: t, Endpoint: a.Base, Env: []string{"OS_TOKEN=" + token}}
		made, said := p.MustRun("push", "--from", web.URL+"/image.raw", "-p", "color=red")
		t.Log(name, said)
		if m := ours.Show(strings.TrimSpace(made)); m["name"] != "image.raw" || m["disk_format"] != "raw" || m["color"] != "red" {
			t.Errorf("%s: %v", name, m)
		}
		ours.CheckDownload(strings.TrimSpace(made), file)
		made, said = p.MustRun("push", file, "--to", "main,spare")
		t.Log(name, said)
		if m := ours.Show(strings.TrimSpace(made)); m["stores"] != "main,spare" {
			t.Errorf("%s: %v", name, m)
		}
		// Glance ignores the expected hash, so push compares the file by itself.
		verified := []string{"push", "--from", web.URL + "/image.raw", "--name", name, "--if-changed", "--checksum"}
		if code, _, said := p.Run(append(verified, strings.Repeat("a", 64))...); code != 5 {
			t.Errorf("%s: another hash: %d %s", name, code, said)
		}
		made, _ = p.MustRun(append(verified, nodetest.SHA512(t, file))...)
		again, _ := p.MustRun(append(verified, nodetest.SHA512(t, file))...)
		if m := theirs.Show(strings.TrimSpace(made)); again != made || m["glimpse_expected_hash"] != nil {
			t.Errorf("%s: the second run gave %s: %v", name, again, m)
		}
		if code, _, said := p.Run("push", "--from", web.URL+"/page.raw", "--name", "missing"); code != 5 {
			t.Errorf("%s: a web page: %d %s", name, code, said)
		}
		made, _ = p.MustRun("push", "--from", web.URL+"/packed.raw")
		ours.CheckDownload(strings.TrimSpace(made), file)
		if code, _, said := p.Run("push", "-q", "--from", web.URL+"/missing.raw", "--name", "missing"); code != 1 {
			t.Errorf("%s: a missing file: %d %s", name, code, said)
		}
	}
	if _, list := ours.Text("GET", "/v2/images?name=missing", ""); strings.Contains(list, "missing.raw") || strings.Contains(list, `"status"`) {
		t.Errorf("an image is left: %s", list)
	}
}
