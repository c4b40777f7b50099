//go:build long

package main

import (
	"context"
	"crypto/sha1"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry/base/pause"
)

const configFile = "/etc/glimpse/glimpse.yaml"

// guest is a running server whose image has not arrived on its hypervisor.
type guest struct {
	name, id string
	image    string // id
	machine  int
}

// useWhileCloudChanges gives the cloud a new CA, and then retires the store of a deleted image. A guest of this image
// runs all the time, and nobody restarts the mount.
func (u *user) useWhileCloudChanges() {
	n := names()
	u.run(1, fmt.Sprintf("cd %s; qemu-img convert -O raw %s full.raw; "+
		"dd if=/dev/urandom of=full.raw bs=1M seek=1 count=63 conv=notrunc status=none", u.c.dir, guestFile))
	config := u.output("cat " + configFile)
	old := "old" + time.Now().Format("150405") // a node refuses to create the folder of an earlier run again
	oldFolder := "/var/lib/glimpse/" + old
	withOldStore := strings.Replace(config, "stores: {",
		fmt.Sprintf("stores: {%s: {type: file, path: %s, shared: true}, ", old, oldFolder), 1)
	u.t.Cleanup(func() { u.configureNode(config) })
	u.configureNode(withOldStore + "default_store: " + old + "\n")
	var g guest
	u.within(func() {
		u.upload(n("changes"), "full.raw", "--disk-format raw")
		g = u.bootGuest(n("changes"))
	})
	u.t.Logf("Nova's head start: the guest has begun to read %.1f s after the transfer", u.headStart(g).Seconds())

	u.within(func() {
		// The hosts keep the old CA too. Without it, a login could turn to the endpoint without TLS meanwhile.
		u.run(1, fmt.Sprintf(`old=$(cat %[1]s); sh -e /usr/lib/cloud/certificates.sh 2>/dev/null
			echo "$old" >>%[1]s; cp %[1]s %[2]s`, caFile, u.c.dir))
		u.run(2, "cp "+filepath.Join(u.c.dir, filepath.Base(caFile))+" "+caFile)
		u.restartNode()
		u.restart("haproxy", "true", "haproxy -db -f /etc/haproxy/haproxy.cfg")
		u.awaitReads(g, "with a new CA")
	})

	// The steps of docs/moving-data.md.
	u.within(func() {
		u.openstack("image delete %s", g.image)
		u.configureNode(withOldStore + "default_store: main\n")
		const store = "setpriv --reuid=glimpse --regid=glimpse --init-groups glimpse store "
		if list := u.output(store + "list --images " + old); !strings.Contains(list, g.image) {
			u.t.Errorf("the deleted image is not among those of its store: %s", list)
		}
		u.run(1, store+"copy --all --from "+old+" --to main --move; rm -r "+oldFolder)
		u.configureNode(config)
		u.awaitReads(g, "after the move of its deleted image")
	})
	u.within(func() { u.openstack("server delete --wait %s", g.name) })
}

// within is step for work during which the node logs warnings.
func (u *user) within(fn func()) {
	ctx, cancel := context.WithTimeout(u.t.Context(), stepLimit)
	defer cancel()
	u.ctx = ctx
	fn()
}

// bootGuest starts a server from the image with the same name.
func (u *user) bootGuest(name string) guest {
	u.boot(name, "boot 1 of", "--image "+name)
	machine, err := strconv.Atoi(strings.TrimPrefix(u.server(name, "Host"), "machine"))
	testkit.Must(u.t, err)
	return guest{name, u.server(name, "ID"), u.openstack("image show -f value -c id %s", name), machine}
}

// diskFolder returns the folder in which the mount keeps the image.
func (g guest) diskFolder() string {
	return fmt.Sprintf("/var/lib/glimpse/disks/%x", sha1.Sum([]byte(g.image)))
}

// headStart returns the time between Nova's touch of the image and the first read of the guest. The mount writes its
// file at the touch, and the guest prints its only line directly after its first reads.
func (u *user) headStart(g guest) time.Duration {
	changed := func(path string) time.Time {
		info, err := os.Stat(filepath.Join(u.c.dir, fmt.Sprint(g.machine), "changes", path))
		testkit.Must(u.t, err)
		return info.ModTime()
	}
	return changed("/var/lib/nova/instances/" + g.id + "/console.log").Sub(changed(g.diskFolder() + "/completion"))
}

// awaitReads waits until the guest has read five more parts of its disk from the nodes.
func (u *user) awaitReads(g guest, when string) {
	u.t.Helper()
	const part = 32 << 10 // see .ci/guest.s
	// The guest reads only 32 MiB, and the host may have all of them by now. The mount fetches lost data again.
	u.run(g.machine, "fallocate --punch-hole --length 64MiB "+g.diskFolder()+"/data")
	begun, before := time.Now(), u.bytesRead(g)
	for u.bytesRead(g) < before+5*part {
		if pause.For(u.ctx, time.Second) != nil {
			u.t.Fatalf("%s, the guest waits for its disk", when)
		}
	}
	u.console(g.name, "boot 1 of") // fails after a read error
	u.t.Logf("%s, the guest has read five parts in %.0f s", when, time.Since(begun).Seconds())
}

// bytesRead returns the size of all finished reads of a guest.
func (u *user) bytesRead(g guest) (n int) {
	u.t.Helper()
	cmd := u.c.command(context.WithoutCancel(u.ctx), []string{fmt.Sprint("MACHINE=", g.machine)},
		"timeout", "120", "virsh", "domblkstat", g.id, "vda")
	out, err := cmd.CombinedOutput()
	_, after, _ := strings.Cut(string(out), "rd_bytes")
	if _, scanErr := fmt.Sscan(after, &n); err != nil || scanErr != nil {
		u.t.Fatalf("virsh: %v: %s", err, out)
	}
	return n
}

func (u *user) configureNode(config string) {
	u.t.Helper()
	testkit.Must(u.t, os.WriteFile(filepath.Join(u.c.dir, "new.yaml"), []byte(config), 0o644))
	u.run(1, "cat "+filepath.Join(u.c.dir, "new.yaml")+" >"+configFile)
	u.restartNode()
}

// restartNode also empties the cache, so that only a store has the images.
func (u *user) restartNode() {
	u.t.Helper()
	u.restart("glimpse", "rm -r /var/lib/glimpse/cache", "glimpse serve")
	u.run(1, "until glimpse cluster status 2>&1 | grep -q ' ready'; do sleep 1; done")
}

// restart stops a service of the first machine, runs a script, and starts the service as the user with the same name.
func (u *user) restart(name, between, command string) {
	u.t.Helper()
	u.run(1, fmt.Sprintf(`pid=$(cat %[1]s); rm %[1]s; kill $pid
		while [ -e /proc/$pid/exe ]; do sleep 0.1; done
		%[2]s
		cd /
		setsid unshare --uts sh -ec 'hostname machine1; echo $$ >%[1]s
			exec setpriv --reuid=%[3]s --regid=%[3]s --init-groups --reset-env env PATH=$PATH %[4]s
		' </dev/null >>%[5]s 2>&1 &`,
		pidFile(name), between, name, command, filepath.Join(u.c.dir, "log", "machine1-"+name+".log")))
}
