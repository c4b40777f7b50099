//go:build servers

package packages

import (
	"testing"

	"glimpse/bench/testenv"
)

// A guest that reads a file in Nova's image cache must not notice upgrades, crashes and commands of the
// operator.
func testMountKeepsGuestsRunning(t *testing.T, m *machine) {
	const folder = "/var/lib/nova/instances/_base"
	// As on a real machine, other services see that the folder is unmounted.
	m.run(t, "mount --make-rshared /")
	m.run(t, install)
	m.run(t, "mkdir -p "+folder+"; echo text > "+folder+"/file; echo OS_IMAGE_ENDPOINT=http://127.0.0.1:9292 > /etc/default/glimpse-mount")
	m.check(t, "systemd-analyze verify --man=no glimpse-mount.service 2>&1 | grep glimpse || true", "")
	m.run(t, "systemctl start glimpse-mount")
	m.check(t, "stat -f -c %T "+folder, "fuseblk")
	m.run(t, "systemd-run --unit=guest sh -ec 'exec 3<"+folder+"/file; while cat /dev/fd/3 | grep -q text; do sleep 0.02; done'")

	pid := m.run(t, "systemctl show -P MainPID glimpse-mount")
	m.run(t, upgrade)
	m.run(t, "test $(systemctl show -P MainPID glimpse-mount) != "+pid)
	m.run(t, "systemctl kill --signal=KILL glimpse-mount")
	m.wait(t, "test $(systemctl show -P NRestarts glimpse-mount) = 1 && systemctl is-active glimpse-mount")
	m.run(t, "! dpkg -r glimpse")
	m.run(t, "systemctl stop --no-block glimpse-mount")
	m.wait(t, "journalctl -u glimpse-mount | grep 'in use' || ! journalctl --no-pager -u glimpse-mount -u guest")
	m.run(t, "systemctl start glimpse-mount")
	m.check(t, "systemctl is-active glimpse-mount guest; cat "+folder+"/file", "active\nactive\ntext")

	uploadImage := func() string {
		return m.run(t, "id=$("+create+"); echo data | "+upload+"$id/file; printf $id | sha1sum | cut -d' ' -f1")
	}
	name := uploadImage()
	m.check(t, "cat "+folder+"/"+name, "data")
	blocks := testenv.DocBlocks(t, "console")
	const awaitStop = "until test $(journalctl -u glimpse-mount | grep -c 'in use') -ge 2; do sleep 0.1; done"
	m.run(t, blocks["stopoffers"]+"\n"+awaitStop+"\n"+blocks["normalcopies"])
	m.run(t, "! test -e "+folder+"/"+uploadImage())
	m.run(t, "systemctl stop guest; timeout 30 systemctl stop glimpse-mount")
	m.check(t, "stat -f -c %T "+folder+" | grep fuse; cat "+folder+"/file "+folder+"/"+name, "text\ndata")
}
