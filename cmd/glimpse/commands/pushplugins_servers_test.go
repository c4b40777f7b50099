//go:build servers

package commands

import (
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// checkConversion needs a service that converts imports to raw disks.
func checkConversion(s testService) {
	t, disk := s.t, plainDisk+strings.Repeat("\x00", 1<<20-len(plainDisk))
	for _, format := range []string{"qcow2", "vmdk"} {
		offerFiles(t, map[string]string{"disk": disk})
		testkit.Must(t, exec.Command("qemu-img", "convert", "-f", "raw", "-O", format, "disk", "a.img").Run())
		file, err := os.ReadFile("a.img")
		testkit.Must(t, err)
		mirror := offerFiles(t, map[string]string{"a.img": string(file)})
		from := "--from " + mirror
		for _, flags := range []string{from + "a.img", from + "a.img.gz", "a.img --to main"} {
			id, said := s.pushAndListen(flags)
			if m := s.record(id); m["disk_format"] != "raw" || said != "" || s.user("pull -q "+id+" -", 0) != disk {
				t.Errorf("%s, %s: the command says %q, and the image is %v", format, flags, said, m)
			}
		}
	}
}

func TestDownloadedDiskIsConverted(t *testing.T) {
	testenv.Need(t, "qemu-img")
	checkConversion(startTestNode(t, "import.plugins=[image_conversion]"))
}

func TestPushFromMirrorToConvertingGlance(t *testing.T) {
	testenv.Need(t, "glance-api", "mariadbd", "qemu-img")
	dsn := testenv.MariaDB(t)
	testenv.GlanceDB(t, dsn)
	// A task needs a project. This pipeline takes the project from headers, which spares a Keystone.
	usual, err := os.ReadFile("/etc/glance/glance-api-paste.ini")
	testkit.Must(t, err)
	pipeline := filepath.Join(t.TempDir(), "paste.ini")
	testkit.Must(t, os.WriteFile(pipeline, []byte(strings.ReplaceAll(string(usual), " authtoken ", " ")), 0o600))
	glance := testenv.Glance(t, dsn, t.TempDir(), "[image_import_opts]", "image_import_plugins = [image_conversion]",
		"[import_filtering_opts]", "allowed_hosts = [127.0.0.1]", "allowed_ports = []",
		"[paste_deploy]", "flavor = keystone", "config_file = "+pipeline)
	s := testService{t: t, url: glance.URL("")}.behind(func(_ http.ResponseWriter, r *http.Request) bool {
		maps.Copy(r.Header, http.Header{
			"X-Identity-Status": {"Confirmed"}, "X-User-Id": {"u"}, "X-Project-Id": {"p"},
			"X-Roles": {"admin,member,reader"},
		})
		return false
	})
	checkBusyMirror(s, map[int]int{503: 6, 404: 1})
	checkConversion(s)
}
