//go:build long

package openstack

import (
	"crypto/sha1"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"syscall"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// novaHosts are two hypervisors that move guests to each other.
type novaHosts struct {
	t       *testing.T
	k       *testenv.KeystoneServer
	node    *testenv.Node
	api     nodetest.API
	a, b    *testenv.ComputeHost
	results []string // observations that must be the same with and without the mount
}

func (n *novaHosts) call(h *testenv.ComputeHost, function string, args ...any) (result any) {
	n.t.Helper()
	if err := h.Call(&result, function, args...); err != nil {
		n.t.Fatal(err)
	}
	return result
}

func (n *novaHosts) record(format string, args ...any) {
	n.results = append(n.results, fmt.Sprintf(format, args...))
}

// hash returns the hash of the content of a guest's disk.
func (n *novaHosts) hash(h *testenv.ComputeHost, guest any) any {
	n.t.Helper()
	return n.call(h, "hash_disk", guest, 80)
}

// mount covers the image cache of a host with glimpse mount.
func (n *novaHosts) mount(h *testenv.ComputeHost) {
	n.t.Helper()
	log, err := os.Create(filepath.Join(h.Folder, "mount.log"))
	testkit.Must(n.t, err)
	defer log.Close()
	cmd := exec.Command(testenv.Binary(n.t), "mount", h.Base(), "--data", filepath.Join(h.Folder, "disks"), "--user", fmt.Sprint(testenv.QemuUser), "--endpoint", n.node.URL(""))
	cmd.Env = append(testenv.Environ(), n.k.Env("admin", "secret", "admin")...)
	cmd.Stdout, cmd.Stderr = log, log
	testkit.Must(n.t, cmd.Start())
	n.t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		_ = cmd.Wait()
		if n.t.Failed() {
			text, _ := os.ReadFile(log.Name())
			n.t.Logf("%s: %s", h.IP, text)
		}
	})
	testkit.WaitUntil(n.t, "the mount", func() bool {
		mounts, err := os.ReadFile("/proc/self/mounts")
		testkit.Must(n.t, err)
		return strings.Contains(string(mounts), h.Base()+" ")
	})
}

// run starts guests from images, and then resizes, moves and deletes them as users and operators do.
func (n *novaHosts) run(raw, qcow2 string) {
	a, b := n.a, n.b
	guests := []any{n.call(a, "spawn", raw, 1), n.call(a, "spawn", qcow2, 1)}
	for i, image := range []string{raw, qcow2} {
		name := sha1.Sum([]byte(image))
		if got, want := n.call(a, "backing_file", guests[i]), "/var/lib/nova/instances/_base/"+hex.EncodeToString(name[:]); got != want {
			n.t.Errorf("the disk has the backing file %v, not %s", got, want)
		}
		n.record("new guest: %v", n.hash(a, guests[i]))
	}
	n.record("space for a raw disk: %v MiB", n.call(a, "create_raw_disk", guests[0], qcow2))
	n.record("write: %v", n.call(a, "write_disk", guests[0], 1<<20, 1<<20, 7))
	n.record("changed guest: %v", n.hash(a, guests[0]))

	if got := n.call(b, "cache_images", raw).(map[string]any)[raw]; got != "cached" && got != "existing" {
		n.t.Errorf("Nova can't cache an image before its first guest: %v", got)
	}
	n.record("images that were cached before their first guest: %d", len(n.call(b, "list_base").([]any)))

	n.call(a, "clean_cache")
	n.record("images after a pass of the cache manager: %d", len(n.call(a, "list_base").([]any)))

	n.moveCold(guests[0], a, a)
	n.record("resized guest: %v", n.hash(a, guests[0]))
	n.moveCold(guests[0], a, b)
	n.record("guest on another host: %v", n.hash(b, guests[0]))

	data := n.call(b, "prepare_live_migration", guests[1])
	checked := n.call(a, "check_live_migration", guests[1], data).([]any)
	data = n.call(b, "accept_live_migration", guests[1], checked[0], checked[1])
	n.call(a, "live_migrate", guests[1], b.IP, data)
	n.record("guest after its live migration: %v", n.hash(b, guests[1]))

	n.record("images on the old host: %d", n.removeUnusedImages(a))
	n.record("images on the new host: %d", n.removeUnusedImages(b))

	for _, image := range []string{raw, qcow2} {
		n.api.Expect(204, "DELETE", "/v2/images/"+image, "")
	}
	for _, g := range guests {
		n.record("guest without its image: %v", n.hash(b, g))
	}
	n.moveCold(guests[0], b, a)
	n.record("guest without its image on another host: %v", n.hash(a, guests[0]))
	n.moveCold(guests[0], a, b)

	for _, g := range guests {
		n.call(b, "destroy", g)
	}
	n.record("images without guests: %d", n.removeUnusedImages(b))
}

// removeUnusedImages runs the image cache manager a day later. It returns the number of images that are left.
func (n *novaHosts) removeUnusedImages(h *testenv.ComputeHost) int {
	n.t.Helper()
	yesterday := time.Now().Add(-25 * time.Hour)
	for _, name := range n.call(h, "list_base").([]any) {
		testkit.Must(n.t, os.Chtimes(filepath.Join(h.Base(), name.(string)), yesterday, yesterday))
	}
	n.call(h, "clean_cache")
	return len(n.call(h, "list_base").([]any))
}

// moveCold moves a stopped guest, or resizes it on the same host.
func (n *novaHosts) moveCold(guest any, from, to *testenv.ComputeHost) {
	n.t.Helper()
	disks := n.call(from, "cold_migrate", guest, to.IP, 2)
	n.call(to, "finish_migration", guest, from.IP, disks)
	n.call(from, "confirm_migration", guest)
}

// Nova itself creates, resizes and moves guests in the same way with and without glimpse mount. With it,
// Nova downloads nothing.
func TestNovaUsesMountedImagesLikeItsOwn(t *testing.T) {
	k := testenv.Keystone(t)
	node := testenv.Glimpse(t, "auth.mode=keystone", "auth.keystone.auth_url="+k.URL, "auth.keystone.username=glance", "auth.keystone.password=glancepw")
	demo := newDemoAPI(t, node, k)
	rawFile, qcow2File := filepath.Join(t.TempDir(), "raw"), filepath.Join(t.TempDir(), "qcow2")
	nodetest.WriteRandom(t, rawFile, 8<<20)
	testkit.Must(t, os.Truncate(rawFile, 64<<20))
	testenv.Run(t, nil, "qemu-img", "convert", "-c", "-O", "qcow2", rawFile, qcow2File)

	results := map[bool][]string{}
	for _, mounted := range []bool{false, true} {
		t.Run(fmt.Sprintf("mounted=%v", mounted), func(t *testing.T) {
			raw, qcow2 := demo.Create("raw", "raw"), demo.Create("qcow2", "qcow2")
			demo.Upload(raw, rawFile)
			demo.Upload(qcow2, qcow2File)
			cloud := testenv.NovaCloud{Folder: t.TempDir(), API: node.URL(""), Token: demo.Token}
			n := &novaHosts{t: t, k: k, node: node, api: demo, a: cloud.NewComputeHost(t, 1), b: cloud.NewComputeHost(t, 2)}
			if mounted {
				n.mount(n.a)
				n.mount(n.b)
			}
			n.a.Start()
			n.b.Start()
			before := countDownloads(t, node)
			n.run(raw, qcow2)
			if downloads := countDownloads(t, node) - before; mounted != (downloads == 0) {
				t.Errorf("Nova downloaded %v images", downloads)
			}
			results[mounted] = n.results
		})
	}
	if !reflect.DeepEqual(results[false], results[true]) {
		plain, _ := json.MarshalIndent(results[false], "", "\t")
		mounted, _ := json.MarshalIndent(results[true], "", "\t")
		t.Errorf("without a mount: %s\nwith a mount: %s", plain, mounted)
	}
}
