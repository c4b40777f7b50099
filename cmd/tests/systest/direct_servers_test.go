//go:build servers

package systest

import (
	"path/filepath"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// stockDownloads downloads an image as Nova does, and with openstacksdk. Both clients check its hash.
const stockDownloads = `
import os, sys, glanceclient, openstack
endpoint, image, folder = sys.argv[1:]
cloud = openstack.connect(image_endpoint_override=endpoint)
with open(os.path.join(folder, "glanceclient"), "wb") as f:
    for piece in glanceclient.Client("2", session=cloud.session, endpoint_override=endpoint).images.data(image):
        f.write(piece)
cloud.image.download_image(image, output=os.path.join(folder, "openstacksdk"))
`

func TestStockClientsDownloadPastHAProxy(t *testing.T) {
	t.Parallel()
	const size = 3 << 20
	k, dir := testenv.Keystone(t), t.TempDir()
	nodes := testenv.Cluster(t, 2, append([]string{
		"auth.mode=keystone", "auth.keystone.auth_url=" + k.URL, "auth.keystone.username=glance", "auth.keystone.password=glancepw",
	}, directSettings...)...)
	balancer, file := testenv.HAProxy(t, nodes...), filepath.Join(dir, "image")
	owner := on(t, balancer).withToken(k.Token(t, "demo", "demopw", "demo"))
	random(t, file, size)
	id := owner.create("direct", "raw")
	owner.upload(id, file)

	testenv.Run(t, k.Env("demo", "demopw", "demo"), "/usr/bin/python3", "-c", stockDownloads, "http://"+balancer, id, dir)
	checkEqualFiles(t, file, filepath.Join(dir, "glanceclient"))
	checkEqualFiles(t, file, filepath.Join(dir, "openstacksdk"))
	testkit.WaitUntil(t, "both downloads are counted as direct", func() bool {
		return readMetric(t, nodes[0], "glimpse_direct_bytes_total")+readMetric(t, nodes[1], "glimpse_direct_bytes_total") == 2*size
	})

	// The address in a redirect is no permission.
	code, location := askThroughProxy(t, "GET", nodes[0].URL("/v2/images/"+id+"/file"), "X-Auth-Token", owner.token)
	if code != 307 {
		t.Fatalf("the owner gets %d", code)
	}
	if code, _ := askThroughProxy(t, "GET", location); code != 401 {
		t.Errorf("the target answers %d without a token", code)
	}
}
