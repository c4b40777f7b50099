//go:build servers

package openstack

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

func TestCompressedImageIsImportedAsRaw(t *testing.T) {
	t.Parallel()
	testenv.Need(t, "qemu-img", "prlimit")
	dir := t.TempDir()
	raw, qcow2 := filepath.Join(dir, "raw"), filepath.Join(dir, "qcow2")
	nodetest.WriteRandom(t, raw, 20<<20)
	testenv.Run(t, nil, "qemu-img", "convert", "-f", "raw", "-O", "qcow2", raw, qcow2)
	data, err := os.ReadFile(qcow2)
	testkit.Must(t, err)
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, err = w.Write(data)
	testkit.Must(t, err)
	testkit.Must(t, w.Close())
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.ServeContent(w, r, "", time.Unix(1e9, 0), bytes.NewReader(packed.Bytes()))
	}))
	defer web.Close()

	n := testenv.Glimpse(t, append(nodetest.ImportSettings, "import.plugins=[image_decompression, image_conversion, inject_image_metadata]",
		"import.convert_to=raw", "import.inject={hw_disk_bus: scsi}", "import.inject_ignore_roles=[]")...)
	a := nodetest.On(t, n.API)
	id := a.Create("compressed", "qcow2")
	a.ImportImage(id, nodetest.WebDownload(web.URL+"/disk.qcow2.gz?signature=hush"))
	a.CheckImport(id)
	if m := a.Show(id); m["disk_format"] != "raw" || m["size"] != float64(20<<20) || m["hw_disk_bus"] != "scsi" {
		t.Errorf("%v", m)
	}
	a.CheckDownload(id, raw)
	if strings.Contains(n.Log(), "hush") {
		t.Errorf("the URL is in the log: %s", n.Log())
	}
}

func TestImageIsImportedFromGlanceOfOtherRegion(t *testing.T) {
	k := testenv.Keystone(t)
	dsn := testenv.MariaDB(t)
	testenv.GlanceDB(t, dsn)
	glance := testenv.Glance(t, dsn, t.TempDir())
	endpoint, ca := testenv.RenegotiatingApache(t, glance.URL(""))
	k.SetImageEndpointIn(t, "RegionTwo", endpoint)
	file := filepath.Join(t.TempDir(), "image")
	nodetest.WriteRandom(t, file, 10<<20)
	there := nodetest.On(t, glance.Addr)
	source := there.Create("remote", "raw")
	there.Upload(source, file)
	if code, body := there.Text("PATCH", "/v2/images/"+source, `[{"op": "add", "path": "/os_distro", "value": "debian"}, {"op": "add", "path": "/other", "value": "x"}]`,
		"Content-Type", "application/openstack-images-v2.1-json-patch"); code != http.StatusOK {
		t.Fatal(code, body)
	}

	n := testenv.Glimpse(t, "auth.mode=keystone", "auth.keystone.auth_url="+k.URL, "auth.keystone.username=glance",
		"auth.keystone.password=glancepw", "auth.keystone.cafile="+ca, "import.methods=[glance-download]")
	a := nodetest.On(t, n.API).WithToken(k.Token(t, "demo", "demopw", "demo"))
	id := a.Create("copy", "qcow2")
	a.ImportImage(id, fmt.Sprintf(`{"method": {"name": "glance-download", "glance_region": "RegionTwo", "glance_image_id": %q}}`, source))
	a.CheckImport(id)
	if m := a.Show(id); m["disk_format"] != "raw" || m["os_distro"] != "debian" || m["other"] != nil || m["os_hash_value"] != there.Show(source)["os_hash_value"] {
		t.Errorf("%v", m)
	}
	a.CheckDownload(id, file)
}

// The commands in docs/import.md work. The test replaces the servers only.
func TestDocumentedImportWorks(t *testing.T) {
	t.Parallel()
	testenv.Need(t, "curl", "qemu-img", "prlimit")
	disk := filepath.Join(t.TempDir(), "disk.qcow2")
	testenv.Run(t, nil, "qemu-img", "create", "-f", "qcow2", disk, "1M")
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { http.ServeFile(w, r, disk) }))
	defer web.Close()
	file := filepath.Join(t.TempDir(), "glimpse.yaml")
	testkit.Must(t, os.WriteFile(file, []byte(testenv.DocBlocks(t, "yaml")["import"]), 0o600))
	n := testenv.GlimpseFromFile(t, file, nodetest.ImportSettings...)
	commands := strings.NewReplacer("127.0.0.1:9292", n.API, "https://cloud.example.org", web.URL).Replace(testenv.DocBlocks(t, "console")["import"])
	if out := testenv.RunShell(t, testenv.NewProjectFolder(t), commands); !strings.Contains(out, `"disk_format":"raw"`) {
		t.Errorf("the image is not converted: %s", out)
	}
}
