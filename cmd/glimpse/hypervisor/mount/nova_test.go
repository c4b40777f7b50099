package mount

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"glimpse/bench/testkit"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// countingDisks counts the searches, which all fail.
type countingDisks struct {
	noDisks
	searches int
}

func (d *countingDisks) Find(context.Context, string) (Disk, error) {
	d.searches++
	return nil, d.err
}

// hypervisor has Nova's files in etc, and its image cache in instances/_base.
type hypervisor struct {
	t     *testing.T
	dir   string
	disks *countingDisks
	files *fileSystem
	log   testkit.Log
}

func newHypervisor(t *testing.T) *hypervisor {
	h := &hypervisor{t: t, dir: t.TempDir(), disks: &countingDisks{noDisks: noDisks{os.ErrDeadlineExceeded}}}
	h.write("instances/_base/other", "")
	root, err := unix.Open(filepath.Join(h.dir, "instances/_base"), unix.O_DIRECTORY, 0)
	testkit.Must(t, err)
	t.Cleanup(func() { unix.Close(root) })
	log := slog.New(slog.NewTextHandler(&h.log, nil))
	h.files, err = newFileSystem(root, h.disks, nil, log)
	testkit.Must(t, err)
	h.files.nova = &novaHost{config: filepath.Join(h.dir, "etc/nova.conf"), root: root, log: log}
	return h
}

func (h *hypervisor) write(name, text string) {
	name = filepath.Join(h.dir, name)
	testkit.Must(h.t, os.MkdirAll(filepath.Dir(name), 0o755))
	testkit.Must(h.t, os.WriteFile(name, []byte(text), 0o644))
}

// searches reports whether Nova's lookup of an image leads to a search for its disk.
func (h *hypervisor) searches(image string) bool {
	before := h.disks.searches
	_ = h.files.lookupDisk(nil, new(fuse.InHeader), diskName(image), new(fuse.EntryOut))
	return h.disks.searches > before
}

const cephSetting = "[libvirt]\nimages_type = rbd\n"

func TestNewDisksAreOfferedOnlyWhereTheyHelp(t *testing.T) {
	const conf, users = "etc/nova.conf", "instances/compute_nodes"
	const reserves = "[workarounds]\nreserve_disk_resource_for_image_cache = true\n"
	hosts := func(age time.Duration) string {
		return fmt.Sprintf(`{"a": %d.5, "b": %d.5}`, time.Now().Unix(), time.Now().Add(-age).Unix())
	}
	for _, c := range []struct {
		files   []string
		offered bool
		logged  string
	}{
		{nil, true, ""},
		{[]string{conf, "[libvirt]\n#images_type = rbd\nimages_rbd_pool = vms\n[other]\nimages_type = rbd"}, true, ""},
		{[]string{conf, "[libvirt]\nimages_type = raw"}, true, ""},
		{[]string{conf, "[libvirt]\nimages_type = lvm"}, true, ""},
		{[]string{conf, cephSetting}, false, "images_type"},
		{[]string{conf, "", "etc/nova-compute.conf", cephSetting}, false, "images_type"},
		{[]string{"etc/nova.conf.d/ceph.conf", cephSetting}, false, "images_type"},
		{[]string{conf, "", "etc/nova-compute.conf.d/ceph.conf", cephSetting}, false, "images_type"},
		{[]string{conf, cephSetting, "etc/nova.conf.d/local.conf", "[libvirt]\nimages_type = qcow2"}, true, ""},
		{[]string{conf, "[glance]\nverify_glance_signatures = True"}, false, "verify_glance_signatures"},
		{[]string{conf, "[glance]\nverify_glance_signatures = off\n[DEFAULT]\nforce_raw_images = yes"}, true, ""},
		{[]string{conf, "[DEFAULT]\nforce_raw_images = False"}, false, "force_raw_images"},
		{[]string{conf, reserves}, true, "reserved_host_disk_mb"},
		{[]string{conf, reserves + "[DEFAULT]\nreserved_host_disk_mb = 9000"}, true, ""},
		{[]string{conf, "no section"}, true, "can't be read"},
		{[]string{users, hosts(time.Hour)}, false, "several hosts"},
		{[]string{users, hosts(25 * time.Hour)}, true, ""},
		{[]string{users, `{"a": 1`}, true, ""},
	} {
		h := newHypervisor(t)
		for i := 0; i < len(c.files); i += 2 {
			h.write(c.files[i], c.files[i+1])
		}
		if h.files.nova.check(); c.logged == "" && h.log.String() != "" {
			t.Errorf("%q: a false alarm: %s", c.files, &h.log)
		}
		if h.searches("new") != c.offered || c.logged != "" && h.log.Count(c.logged) != 1 {
			t.Errorf("%q: want offered = %v, and %q once in the log: %s", c.files, c.offered, c.logged, &h.log)
		}
	}
}

func TestMountFollowsChangesOfNovaAndKeepsOfferedDisks(t *testing.T) {
	h := newHypervisor(t)
	h.write("instances/_base/"+diskPrefix+diskName("used"), "")
	for _, step := range []struct {
		config  string
		offered bool
	}{{"", true}, {cephSetting, false}, {"[half", false}, {"", true}} {
		h.write("etc/nova.conf", step.config)
		if h.searches("new") != step.offered {
			t.Errorf("%q: want offered = %v", step.config, step.offered)
		}
		if err := h.files.lookupDisk(nil, new(fuse.InHeader), diskName("used"), new(fuse.EntryOut)); err != nil {
			t.Errorf("%q: the disk of a guest: %v", step.config, err)
		}
	}
}

// After a cold migration, the guest's own file names the format that its image had on the other host.
func TestGuestThatArrivesGetsItsRawDisk(t *testing.T) {
	for format, want := range map[string]bool{"raw": true, "qcow2": false} {
		h := newHypervisor(t)
		h.write("etc/nova.conf", "[DEFAULT]\nforce_raw_images = false")
		backing, header := "/var/lib/nova/instances/_base/"+diskName("moved"), make([]byte, 512)
		copy(header, "QFI\xfb\x00\x00\x00\x03")
		binary.BigEndian.PutUint64(header[8:], uint64(len(header)))
		binary.BigEndian.PutUint32(header[16:], uint32(len(backing)))
		copy(header[112:], fmt.Sprintf("\xe2\x79\x2a\xca\x00\x00\x00%c%s", len(format), format))
		h.write("instances/11111111-2222-3333-4444-555555555555/disk", string(header)+backing)
		if h.searches("moved") != want || h.searches("new") {
			t.Errorf("with a %s backing file, want offered = %v, and no other disk", format, want)
		}
	}
}
