//go:build servers

package openstack

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// withImport starts a node and a real Keystone. The node has two stores and may download from
// the returned web server, which has the file image.raw.
func withImport(t *testing.T) (n *testenv.Node, k *testenv.KeystoneServer, web *testenv.Web) {
	t.Helper()
	web, k = testenv.Nginx(t, ""), testenv.Keystone(t)
	nodetest.WriteRandom(t, filepath.Join(web.Root, "image.raw"), 5<<20+123)
	testkit.Must(t, os.Chmod(filepath.Join(web.Root, "image.raw"), 0o644))
	n = testenv.Glimpse(t, "import.allowed_hosts=[127.0.0.1]", "import.allowed_ports=[]", "auth.mode=keystone", "auth.keystone.auth_url="+k.URL, "auth.keystone.username=glance", "auth.keystone.password=glancepw",
		"stores.spare.type=file", "stores.spare.path=spare")
	k.SetImageEndpoint(t, n.URL(""))
	return n, k, web
}

// waitForActive waits until an image with this name is active, and returns its id.
func waitForActive(a nodetest.API, name string) (id string) {
	a.T.Helper()
	testkit.WaitUntil(a.T, name+" is active", func() bool {
		_, text := a.Text("GET", "/v2/images?name="+name, "")
		var v struct{ Images []struct{ ID, Status string } }
		testkit.Must(a.T, json.Unmarshal([]byte(text), &v))
		if len(v.Images) != 1 {
			a.T.Fatal(text)
		}
		id = v.Images[0].ID
		return v.Images[0].Status == "active"
	})
	return id
}

// sdkImport imports with openstacksdk, and then copies the image to another store with the
// requests of Nova.
const sdkImport = `
import sys, time, openstack
from glanceclient import client, exc
conn = openstack.connect()
made = conn.image.create_image(name='sdk', filename=sys.argv[1], disk_format='raw', container_format='bare', use_import=True)
while conn.image.get_image(made.id).status != 'active':
    time.sleep(0.05)

nova = client.Client('2', session=conn.session, region_name='RegionOne')
nova.images.image_import(made.id, method='copy-image', stores=['spare'])
while True:
    m = nova.images.get(made.id)
    assert 'spare' not in m.get('os_glance_failed_import', '').split(','), m
    if 'spare' in m['stores'].split(',') and 'os_glance_import_task' not in m:
        break
    time.sleep(0.05)
try:
    nova.images.image_import(made.id, method='copy-image', stores=['spare'])
    sys.exit('copied twice')
except exc.HTTPBadRequest as e:
    assert 'spare' in str(e), e
`

func TestOpenStackClientsImportImages(t *testing.T) {
	testenv.Need(t, "openstack", "glance")
	n, k, web := withImport(t)
	a := nodetest.On(t, n.API).WithToken(k.Token(t, "admin", "secret", "admin"))
	env := k.Env("admin", "secret", "admin")
	file := filepath.Join(web.Root, "image.raw")
	formats := "--disk-format raw --container-format bare "
	for name, command := range map[string]string{
		"direct":   "glance image-create-via-import --import-method glance-direct --file " + file + " " + formats,
		"download": "glance image-create-via-import --import-method web-download --uri " + web.URL + "/image.raw " + formats,
		"both":     "glance image-create-via-import --import-method web-download --uri " + web.URL + "/image.raw --stores main,spare " + formats,
		"osc":      "openstack image create --import --file " + file + " " + formats,
	} {
		if strings.HasPrefix(command, "glance") {
			command += "--name "
		}
		testenv.Run(t, env, "bash", "-c", "/usr/bin/"+command+name+" <&-") // glance takes an open standard input for the image
		id := waitForActive(a, name)
		a.CheckDownload(id, file)
		// glance allows failures by default, so the first store makes the image active.
		testkit.WaitUntil(t, "the import has ended", func() bool { return a.Show(id)["os_glance_import_task"] == nil })
		if m := a.Show(id); name == "both" && m["stores"] != "main,spare" {
			t.Errorf("%s is in the stores %v", name, m["stores"])
		}
	}
	testenv.Run(t, env, "/usr/bin/python3", "-c", sdkImport, file)
	a.CheckDownload(waitForActive(a, "sdk"), file)
}
