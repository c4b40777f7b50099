//go:build long

package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
)

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == inside { // started by launch
		main()
		return
	}
	testenv.Main(m)
}

const (
	// stepLimit ends a step that would wait for ever.
	stepLimit = 5 * time.Minute
	// Each step may exceed its measured requests and bytes by these amounts, because Nova and the mount also work in
	// the background. Nova also downloads an image again if it has removed the image as unused, after a minute.
	moreRequests  = 15
	moreMebibytes = 13
	// pollInterval is the pause of "openstack --wait" between two requests. A slow step needs more such requests.
	pollInterval = 5 * time.Second
	// Health checks follow the clock: the node checks the catalog's endpoints all the time, and each mount measures
	// the nodes in bursts. So a step counts them apart. It may have one for each request and each second, and a burst.
	burstOfHealthChecks = 60
)

// Users and operators work with servers, images and volumes as usual, with and without "glimpse mount". The log of
// Glimpse has no errors, and Nova and Cinder need no more requests and transfers than expected.
//
// The test uses the cloud of "make cloud" if it runs, and starts its own one otherwise.
func TestCloud(t *testing.T) {
	running, err := filepath.Abs(filepath.Join("../../..", folder))
	if err != nil {
		t.Fatal(err)
	}
	c := &cloud{dir: running}
	if _, err := os.Stat(running); err != nil {
		packages, err := filepath.Glob("../../../bin/packages/*.deb")
		if err != nil || len(packages) != 1 {
			t.Skip("make test-cloud builds the package and the cloud")
		}
		testenv.CachedFile(t, "openstack/usr/bin/nova-compute")
		if c, err = start(t.Context(), filepath.Join(t.TempDir(), folder), packages[0], os.Stdout); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.stop)
	}
	client, err := testenv.StartPythonClient(c.dir, "openstack", filepath.Join(c.dir, "run"))
	if err != nil {
		t.Fatal(err)
	}
	u := &user{t: t, c: c, client: client, name: "admin"}
	u.step("list the images", 1000, 10000, func() { u.openstack("image list") }) // and all requests before
	t.Run("past the load balancer", func(t *testing.T) { u.t = t; u.useRawDisk() })
	t.Run("without mount", func(t *testing.T) { u.t = t; u.use() })
	t.Run("with mount", func(t *testing.T) { u.t = t; u.mount(); u.use() })
	t.Run("before the data arrives", func(t *testing.T) { u.t = t; u.mount("--max-rate=256KiB"); u.useEarly() })
	// These parts come last, because the nodes log warnings.
	t.Run("with bad nodes", func(t *testing.T) { u.t = t; u.useBadNodes() })
	t.Run("with images of a Glance", func(t *testing.T) { u.t = t; u.mount(); u.useAdoptedImages() })
	t.Run("while the cloud changes", func(t *testing.T) {
		u.t = t
		u.mount("--max-rate=64KiB")
		u.useWhileCloudChanges()
	})
}

type user struct {
	t      *testing.T
	ctx    context.Context // of the step
	c      *cloud
	client *testenv.PythonClient
	name   string // of the user in Keystone
	seen   int64  // size of the part of Glimpse's log that has been checked

	redirects int // in this part of the log
}

// step runs fn. Without background work, it needs at most this number of requests to Glimpse and this transfer in MiB.
func (u *user) step(name string, requests int, mebibytes float64, fn func()) {
	u.t.Helper()
	begun := time.Now()
	ctx, cancel := context.WithTimeout(u.t.Context(), stepLimit)
	defer cancel()
	u.ctx = ctx
	fn()
	log, err := os.Open(filepath.Join(u.c.dir, "log", "machine1-glimpse.log"))
	if err != nil {
		u.t.Fatal(err)
	}
	defer log.Close()
	if _, err := log.Seek(u.seen, 0); err != nil {
		u.t.Fatal(err)
	}
	var list []string
	var bytes int64
	var healthChecks int
	for lines := bufio.NewScanner(log); lines.Scan(); {
		u.seen += int64(len(lines.Bytes())) + 1
		var e struct {
			Level, Msg, Method, Path string
			Status                   int
			Received, Sent           int64
		}
		if strings.Contains(lines.Text(), context.DeadlineExceeded.Error()) {
			continue // Keystone was too slow, and the client has repeated the request
		}
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil || e.Level != "INFO" {
			u.t.Errorf("%s: Glimpse's log: %s", name, lines.Text())
		}
		switch {
		case e.Status == http.StatusTemporaryRedirect:
			u.redirects++
		case e.Path == "/healthcheck":
			healthChecks++
		case e.Msg == "request" && e.Path != "/": // every command of a client reads the versions
			list = append(list, fmt.Sprintf("%s %s %d, %d bytes", e.Method, e.Path, e.Status, e.Received+e.Sent))
			bytes += e.Received + e.Sent
		}
	}
	sent, took := float64(bytes)/(1<<20), time.Since(begun)
	u.t.Logf("%-40s %4.0f s, %3d requests, %6.1f MiB, %2d health checks",
		name, took.Seconds(), len(list), sent, healthChecks)
	if len(list) > requests+moreRequests+int(took/pollInterval) || sent > mebibytes+moreMebibytes {
		u.t.Errorf("%s: too many requests or bytes:\n%s", name, strings.Join(list, "\n"))
	}
	if healthChecks > requests+burstOfHealthChecks+int(took/time.Second) {
		u.t.Errorf("%s: %d health checks in %s are too many", name, healthChecks, took)
	}
}

// openstack runs a command of the openstack client, and returns its output.
func (u *user) openstack(format string, args ...any) string {
	u.t.Helper()
	out, err := u.try(format, args...)
	if err != nil {
		u.t.Fatal(err)
	}
	return out
}

func (u *user) try(format string, args ...any) (string, error) {
	command := fmt.Sprintf(format, args...)
	out, text, err := u.client.Run(u.ctx, []string{"OS_CLOUD=" + u.name}, strings.Fields(command)...)
	if err != nil {
		err = fmt.Errorf("openstack %s: %w: %s%s", command, err, out, text)
	}
	return strings.TrimSpace(out), err
}

// refused runs a command that must fail with a text.
func (u *user) refused(text, format string, args ...any) {
	u.t.Helper()
	if out, err := u.try(format, args...); err == nil || !regexp.MustCompile("(?i)"+text).MatchString(err.Error()) {
		u.t.Errorf("expected %q: %v %s", text, err, out)
	}
}

// as returns another user.
func (u *user) as(name string) *user { other := *u; other.name = name; return &other }

// server returns an attribute of a server. "server show" would ask for its image too.
func (u *user) server(name, attribute string) string {
	u.t.Helper()
	return u.openstack("server list --long --no-name-lookup --name ^%s$ -f value -c %s", name, attribute)
}

// wait waits until a server or a volume has a status.
func (u *user) wait(name, status string, get func() string) {
	u.t.Helper()
	for end := time.Now().Add(testenv.Limit); time.Now().Before(end); time.Sleep(time.Second) {
		switch now := get(); {
		case strings.EqualFold(now, status):
			return
		case strings.EqualFold(now, "error"):
			u.t.Fatalf("%s has an error; see the logs of the cloud", name)
		}
	}
	u.t.Fatalf("%s is not %s within %s", name, status, testenv.Limit)
}

func (u *user) waitServer(name, status string) {
	u.t.Helper()
	u.wait(name, status, func() string { return u.server(name, "Status") })
}

func (u *user) waitVolume(name string) {
	u.t.Helper()
	u.wait(name, "available", func() string { return u.openstack("volume show -f value -c status %s", name) })
}

// boot creates a server and waits for the text that it prints.
func (u *user) boot(name, text, source string) {
	u.t.Helper()
	u.openstack("server create --flavor small --nic none --wait %s %s", source, name)
	u.console(name, text)
}

// console waits until the server has printed a text.
func (u *user) console(name, text string) {
	u.t.Helper()
	id := u.server(name, "ID")
	var log []byte
	for ; u.ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
		log = nil
		files, _ := filepath.Glob(filepath.Join(u.c.dir, "*/changes/var/lib/nova/instances", id, "console.log"))
		for _, f := range files {
			more, err := os.ReadFile(f)
			if err != nil && !errors.Is(err, os.ErrNotExist) {
				u.t.Fatal(err)
			}
			log = append(log, more...)
		}
		if strings.Contains(string(log), "read error") {
			break
		}
		if strings.Contains(string(log), text) {
			return
		}
	}
	u.t.Fatalf("%s does not print %q: %s", name, text, log)
}

// run runs a shell script on a machine.
func (u *user) run(machine int, script string) {
	u.t.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(u.t.Context()), stepLimit)
	defer cancel()
	if out, err := u.c.command(ctx, []string{fmt.Sprint("MACHINE=", machine)}, "sh", "-ec", script).CombinedOutput(); err != nil {
		u.t.Errorf("%s: %v: %s", script, err, out)
	}
}

const imageCache = "/var/lib/nova/instances/_base"

// mount covers Nova's image cache on both machines until the end of the test. By then, nobody may use it.
func (u *user) mount(flags ...string) {
	for machine := 1; machine <= 2; machine++ {
		// It uses Nova's login.
		cmd := u.c.command(context.WithoutCancel(u.t.Context()), []string{fmt.Sprint("MACHINE=", machine)}, "sh", "-ec",
			`install -d -o nova -g nova $0; echo $$ >/run/mount.pid; exec env -i PATH=$PATH glimpse mount $0 "$@"`, imageCache)
		cmd.Args = append(cmd.Args, flags...)
		cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
		if err := cmd.Start(); err != nil {
			u.t.Fatal(err)
		}
		u.t.Cleanup(func() {
			if u.t.Failed() {
				return // its servers may still run
			}
			u.run(machine, "until umount "+imageCache+"; do sleep 1; done")
			if err := cmd.Wait(); err != nil {
				u.t.Errorf("glimpse mount: %v", err)
			}
		})
		u.run(machine, "until mountpoint -q "+imageCache+"; do sleep 0.1; done")
	}
}

// names returns a function that makes names unique for this run.
func names() func(string) string {
	prefix := time.Now().Format("150405-")
	return func(name string) string { return prefix + name }
}

func (u *user) upload(name, file, more string) {
	u.t.Helper()
	u.openstack("image create --container-format bare --file %s %s %s", filepath.Join(u.c.dir, file), more, name)
}

// use runs the usual commands of users and operators against the cloud.
func (u *user) use() {
	n := names()
	u.step("upload an image", 3, 10, func() { u.upload(n("guest"), guestFile, "--disk-format qcow2 --public") })
	u.step("boot a server", 18, 12, func() {
		u.boot(n("one"), "boot 1 of", "--image "+n("guest"))
		if log := u.openstack("console log show %s", n("one")); !strings.Contains(log, "boot 1 of") {
			u.t.Errorf("the API shows another console: %s", log)
		}
	})
	u.step("boot a second server", 14, 12, func() { u.boot(n("two"), "boot 1 of", "--image "+n("guest")) })

	u.step("snapshot of a running server", 16, 13, func() { u.openstack("server image create --wait --name %s %s", n("live"), n("one")) })
	u.step("boot from the snapshot", 14, 13, func() { u.boot(n("three"), "boot 2 of", "--image "+n("live")) })
	u.step("snapshot of a stopped server", 16, 13, func() {
		u.openstack("server stop %s", n("three"))
		u.waitServer(n("three"), "SHUTOFF")
		u.openstack("server image create --wait --name %s %s", n("stopped"), n("three"))
		u.openstack("server start %s", n("three"))
		u.console(n("three"), "boot 3 of")
	})
	u.step("delete this server", 3, 0, func() {
		u.openstack("server delete --wait %s", n("three"))
		u.openstack("image delete %s", n("stopped"))
	})
	u.step("backups with rotation", 66, 38, func() {
		for i := range 3 {
			u.openstack("server backup create --rotate 2 --type daily --name %s --wait %s", n(fmt.Sprint("backup", i)), n("two"))
		}
		if got := u.openstack("image list --property backup_type=daily --sort name:asc -f value -c Name"); got != n("backup1")+"\n"+n("backup2") {
			u.t.Errorf("backups: %s", got)
		}
		u.openstack("image delete %s %s", n("backup1"), n("backup2"))
	})

	u.step("shelve", 13, 13, func() {
		u.openstack("server shelve --wait %s", n("two")) // with --offload, the client would race with the offload of Nova
		u.waitServer(n("two"), "SHELVED_OFFLOADED")
	})
	u.step("unshelve", 13, 13, func() {
		u.openstack("server unshelve --wait %s", n("two"))
		u.waitServer(n("two"), "ACTIVE")
	})
	u.step("rescue", 13, 13, func() {
		u.openstack("server rescue --image %s %s", n("live"), n("two"))
		u.waitServer(n("two"), "RESCUE")
	})
	u.step("unrescue", 1, 0, func() {
		u.openstack("server unrescue %s", n("two"))
		u.waitServer(n("two"), "ACTIVE")
	})
	u.step("rebuild", 10, 0, func() {
		u.openstack("server rebuild --image %s --wait %s", n("live"), n("two"))
		u.console(n("two"), "boot 2 of")
	})

	u.step("resize", 3, 0, func() {
		u.openstack("flavor create --ram 160 --disk 20 %s", n("large"))
		u.openstack("server resize --flavor %s --wait %s", n("large"), n("one"))
		u.openstack("server resize confirm %s", n("one"))
		u.waitServer(n("one"), "ACTIVE")
	})
	move := func(name, command string) {
		before := u.server(name, "Host")
		u.openstack("server migrate %s --wait %s", command, name)
		if command == "" {
			u.openstack("server migrate confirm %s", name)
			u.waitServer(name, "ACTIVE")
		}
		if after := u.server(name, "Host"); after == before {
			u.t.Errorf("the server is still on %s", after)
		}
	}
	u.step("migrate", 10, 10, func() { move(n("one"), "") })
	u.step("live migration", 15, 13, func() { move(n("two"), "--live-migration --block-migration") })

	u.step("a private image of another project", 10, 10, func() {
		alt := u.as("alt")
		alt.upload(n("secret"), guestFile, "--disk-format qcow2 --private")
		secret := alt.openstack("image show -f value -c id %s", n("secret"))
		u.as("demo").refused("no image found|not found", "server create --flavor small --nic none --image %s no", secret)
		alt.openstack("image delete %s", secret)
	})
	u.step("an image for SCSI disks", 19, 22, func() {
		u.upload(n("scsi"), guestFile, "--disk-format qcow2 --property hw_disk_bus=scsi --property hw_scsi_model=virtio-scsi --property hw_machine_type=q35")
		u.boot(n("three"), "boot 1 of", "--image "+n("scsi"))
		if disk := u.openstack("server show -f value -c OS-EXT-SRV-ATTR:root_device_name %s", n("three")); disk != "/dev/sda" {
			u.t.Errorf("the server has the disk %s", disk)
		}
		u.openstack("server delete --wait %s", n("three"))
		u.openstack("image delete %s", n("scsi"))
	})
	u.step("a thin disk of 20 GiB and its snapshot", 45, 35, func() {
		u.run(1, fmt.Sprintf("cd %s; cp %s thin.qcow2; qemu-img resize -q thin.qcow2 20G", u.c.dir, guestFile))
		u.upload(n("thin"), "thin.qcow2", "--disk-format qcow2 --min-disk 20")
		u.refused("disk is smaller|too small|minimum", "server create --flavor small --nic none --image %s no", n("thin"))
		u.openstack("server create --flavor %s --nic none --wait --image %s %s", n("large"), n("thin"), n("three"))
		u.console(n("three"), "boot 1 of")
		u.openstack("server image create --wait --name %s %s", n("thinner"), n("three"))
		u.openstack("server delete --wait %s", n("three"))
		u.openstack("image delete %s %s", n("thin"), n("thinner"))
	})

	u.step("volume from an image", 24, 13, func() {
		u.openstack("volume create --size 1 --image %s %s", n("live"), n("volume"))
		u.waitVolume(n("volume"))
	})
	u.step("image from a volume", 9, 13, func() {
		u.openstack("image create --volume %s --disk-format qcow2 --container-format bare %s", n("volume"), n("fromvolume"))
		u.waitVolume(n("volume"))
	})
	u.step("boot from a volume", 0, 0, func() { u.boot(n("four"), "boot 2 of", "--volume "+n("volume")) })
	u.step("boot from an image with a new volume", 29, 13, func() { u.boot(n("five"), "boot 2 of", "--boot-from-volume 1 --image "+n("live")) })
	u.step("snapshot of a server with a volume", 8, 0, func() {
		u.openstack("server image create --wait --name %s %s", n("withvolume"), n("four"))
		u.wait("the snapshot of the volume", "available", func() string { return u.openstack("volume snapshot list --volume %s -f value -c Status", n("volume")) })
	})
	u.step("boot from it", 6, 0, func() { u.boot(n("six"), "boot 3 of", "--image "+n("withvolume")) })

	u.step("delete an image in use", 6, 0, func() {
		u.openstack("image delete %s %s", n("guest"), n("live"))
		u.openstack("server reboot --hard --wait %s", n("one"))
		u.console(n("one"), "boot ")
	})
	u.step("delete everything", 0, 0, func() {
		u.openstack("server delete --wait %s", strings.Join([]string{n("one"), n("two"), n("four"), n("five"), n("six")}, " "))
	})
}

// useRawDisk lets Nova and Cinder download a raw disk of 256 MiB. Both follow the redirect, and get only its 12 MiB of data.
func (u *user) useRawDisk() {
	n := names()
	u.run(1, fmt.Sprintf("cd %s; qemu-img convert -O raw %s sparse.raw; truncate -s 256M sparse.raw", u.c.dir, guestFile))
	u.step("upload a raw disk", 3, 257, func() { u.upload(n("raw"), "sparse.raw", "--disk-format raw") })
	download := func(name string, fn func()) {
		before := u.redirects
		if u.step(name, 24, 12, fn); u.redirects == before {
			u.t.Errorf("%s: the data has passed the load balancer", name)
		}
	}
	download("boot from a raw disk", func() { u.boot(n("raw"), "boot 1 of", "--image "+n("raw")) })
	download("volume from a raw disk", func() {
		u.openstack("volume create --size 1 --image %s %s", n("raw"), n("raw"))
		u.waitVolume(n("raw"))
	})
	u.step("delete them", 6, 0, func() {
		u.openstack("server delete --wait %s", n("raw"))
		u.openstack("volume delete %s", n("raw"))
		u.openstack("image delete %s", n("raw"))
	})
}

// useEarly starts a server with an image of 264 MiB that is deleted before its data has arrived. At the limit for the
// background, the data needs 17 minutes.
func (u *user) useEarly() {
	n := names()
	u.run(1, fmt.Sprintf("cd %s; qemu-img convert -O raw %s large.raw; head -c 200M /dev/urandom >>large.raw", u.c.dir, guestFile))
	u.step("upload a large image", 3, 265, func() { u.upload(n("early"), "large.raw", "--disk-format raw") })
	u.step("boot at once", 20, 100, func() { u.boot(n("early"), "boot 1 of", "--image "+n("early")) })
	u.step("delete the image, and restart", 12, 100, func() {
		u.openstack("image delete %s", n("early"))
		for machine := 1; machine <= 2; machine++ {
			u.run(machine, "keeper=$(cat /run/mount.pid); kill -9 $(cat /proc/$keeper/task/*/children)")
		}
		u.openstack("server reboot --hard --wait %s", n("early"))
		u.console(n("early"), "boot 2 of")
	})
	u.step("delete the server", 0, 100, func() { u.openstack("server delete --wait %s", n("early")) })
}
