//go:build servers

package packages

import (
	"io"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

const (
	api    = "http://127.0.0.1:9292/v2/images"
	create = `curl -sS --fail -H 'Content-Type: application/json' -d '{"name": "first", "disk_format": "raw", "container_format": "bare"}' ` + api + ` | sed 's/.*"id": *"\([^"]*\)".*/\1/'`
	upload = "curl -sS --fail -T - -H 'Content-Type: application/octet-stream' " + api + "/"
)

// TestService runs the service of the packages under systemd. All parts use the same machine.
func TestService(t *testing.T) {
	m := newMachine(t, "adduser", "curl", "rpm", "systemd")
	m.boot(t)
	m.buildUpgrade(t)
	for _, part := range []struct {
		name string
		test func(*testing.T, *machine)
	}{
		{"ServesAndReloads", testServesAndReloads},
		{"UpgradeWaitsForRunningTransfers", testUpgradeWaitsForRunningTransfers},
		{"UpgradeKeepsStateOfService", testUpgradeKeepsStateOfService},
		{"InstallationLeavesUsedPortAlone", testInstallationLeavesUsedPortAlone},
		{"CanUseFolderOfGlance", testCanUseFolderOfGlance},
		{"RPMInstallsAndUpgrades", testRPMInstallsAndUpgrades},
		{"MountKeepsGuestsRunning", testMountKeepsGuestsRunning},
	} {
		t.Run(part.name, func(t *testing.T) {
			m.run(t, "dpkg -P glimpse; rm -rf /var/lib/glimpse /etc/glimpse /etc/systemd/system/glimpse.service.d")
			part.test(t, m)
		})
	}
}

func testServesAndReloads(t *testing.T, m *machine) {
	m.run(t, install)
	m.check(t, "systemd-analyze verify --man=no glimpse.service 2>&1 | grep glimpse || true", "")
	m.run(t, "systemd-analyze security --offline=true --threshold=20 /usr/lib/systemd/system/glimpse.service")
	m.check(t, "id=$("+create+"); echo data | "+upload+"$id/file; curl -sS --fail "+api+"/$id/file; ls /var/lib/glimpse/images | grep -c $id", "data\n1")
	m.check(t, "stat -c %U /proc/$(systemctl show -P MainPID glimpse)", "glimpse")
	m.run(t, "runuser -u glimpse -- glimpse service list")

	pid := m.run(t, "systemctl show -P MainPID glimpse")
	m.run(t, "echo 'log: {level: debug}' >> /etc/glimpse/glimpse.yaml; systemctl reload glimpse")
	m.wait(t, "journalctl -u glimpse | grep 'configuration was reloaded'")
	m.run(t, "! journalctl -u glimpse | grep 'sent SIGHUP'")
	m.run(t, "echo 'no_such_key: 1' >> /etc/glimpse/glimpse.yaml; ! systemctl reload glimpse")
	m.check(t, "systemctl is-active glimpse; systemctl show -P MainPID glimpse", "active\n"+pid)

	// After a crash, the node starts again. SIGQUIT ends a Go program with the same exit code.
	m.run(t, "sed -i '$d' /etc/glimpse/glimpse.yaml; systemctl kill --kill-who=main --signal=QUIT glimpse")
	m.wait(t, "test $(systemctl show -P NRestarts glimpse) = 1 && curl -sS --fail "+api)
	m.run(t, "echo 'no_such_key: 1' >> /etc/glimpse/glimpse.yaml")

	// The node must not start again and again.
	m.run(t, "! systemctl restart glimpse")
	m.check(t, "systemctl show -P ActiveState -P ExecMainStatus -P NRestarts glimpse", "0\n78\nfailed")
}

func testUpgradeWaitsForRunningTransfers(t *testing.T, m *machine) {
	m.run(t, install)
	// The node must extend this time.
	m.run(t, "mkdir /etc/systemd/system/glimpse.service.d; printf '[Service]\nTimeoutStopSec=1s\n' > /etc/systemd/system/glimpse.service.d/x.conf; systemctl daemon-reload")
	before := m.run(t, "systemctl show -P MainPID glimpse")
	id := m.run(t, create)

	body, data := io.Pipe()
	defer data.Close() // ends the transfer if the test fails
	sender := m.command(t.Context(), upload+id+"/file")
	sender.Stdin = body
	testkit.Must(t, sender.Start())
	if _, err := io.WriteString(data, "first half, "); err != nil {
		t.Fatal(err)
	}
	m.wait(t, "curl -sS "+api+"/"+id+" | grep saving")

	upgraded := make(chan string, 1)
	go func() {
		out, err := m.try(t.Context(), upgrade)
		if err != nil {
			out += err.Error()
		}
		upgraded <- out
	}()
	m.wait(t, "systemctl is-active glimpse | grep deactivating")
	time.Sleep(2 * time.Second) // without the extension, systemd ends the node now
	if _, err := io.WriteString(data, "second half"); err != nil {
		t.Fatal(err)
	}
	data.Close()
	if err := sender.Wait(); err != nil {
		t.Errorf("upload: %v", err)
	}
	if out := <-upgraded; !strings.Contains(out, "running transfers") {
		t.Error(out)
	}
	m.check(t, "systemctl is-active glimpse; curl -sS --fail "+api+"/"+id+"/file", "active\nfirst half, second half")
	if after := m.run(t, "systemctl show -P MainPID glimpse"); after == before {
		t.Error("the previous version still runs")
	}
}

func testUpgradeKeepsStateOfService(t *testing.T, m *machine) {
	m.run(t, install)
	before := m.run(t, "systemctl show -P MainPID glimpse; echo 'no_such_key: 1' >> /etc/glimpse/glimpse.yaml")
	if out := m.run(t, upgrade); !strings.Contains(out, "does not accept the configuration") {
		t.Error(out)
	}
	m.check(t, "systemctl show -P MainPID glimpse; curl -sS --fail -o /dev/null "+api, before)
	m.check(t, "tail -1 /etc/glimpse/glimpse.yaml; dpkg-query -W -f '${Status} ${Version}' glimpse", "no_such_key: 1\ninstall ok installed 99.0")

	m.run(t, "sed -i '$d' /etc/glimpse/glimpse.yaml; systemctl stop glimpse; "+upgrade)
	m.check(t, "systemctl is-active glimpse || true", "inactive")
}

func testInstallationLeavesUsedPortAlone(t *testing.T, m *machine) {
	m.run(t, "systemd-run --unit=glance --socket-property=ListenStream=127.0.0.1:9292 sleep infinity")
	if out := m.run(t, install); !strings.Contains(out, "was not started") || !strings.Contains(out, "listen.api") {
		t.Error(out)
	}
	m.check(t, "systemctl is-active glimpse; systemctl is-enabled glimpse || true", "inactive\ndisabled")

	// After the operator has changed the configuration, updates keep the service enabled.
	m.run(t, "sed -i 's/:9292/:9392/' /etc/glimpse/glimpse.yaml; systemctl enable --now glimpse")
	m.run(t, upgrade)
	m.check(t, "systemctl is-active glimpse; systemctl is-enabled glimpse; systemctl stop glance.socket", "active\nenabled")
}

// The documentation gives the node access to the folder of a Glance.
func testCanUseFolderOfGlance(t *testing.T, m *machine) {
	m.run(t, install)
	m.run(t, "id glance 2>/dev/null || adduser --quiet --system --group --no-create-home glance; mkdir -p /var/lib/glance/images; chown -R glance:glance /var/lib/glance; chmod 750 /var/lib/glance")
	m.run(t, "sed -i 's|path: images|path: /var/lib/glance/images|' /etc/glimpse/glimpse.yaml; "+testenv.DocBlocks(t, "console")["glancefolder"])
	m.run(t, "mkdir /etc/systemd/system/glimpse.service.d; cat > /etc/systemd/system/glimpse.service.d/override.conf <<'X'\n"+testenv.DocBlocks(t, "ini")["glancefolder"]+"X\nsystemctl daemon-reload; systemctl restart glimpse")
	m.check(t, "id=$("+create+"); echo data | "+upload+"$id/file; runuser -u glance -- cat /var/lib/glance/images/$id*", "data")
}

func testRPMInstallsAndUpgrades(t *testing.T, m *machine) {
	const rpm = "rpm --force-debian --nodeps "
	m.run(t, rpm+"-i /packages/*.rpm && systemctl enable --now glimpse")
	m.check(t, "stat -c '%a %U:%G' /etc/glimpse/glimpse.yaml /var/lib/glimpse", "640 root:glimpse\n750 glimpse:glimpse")
	id := m.run(t, create)
	before := m.run(t, "systemctl show -P MainPID glimpse; echo '# changed' >> /etc/glimpse/glimpse.yaml")
	m.run(t, rpm+"-U --force /packages/*.rpm; curl -sS --fail "+api+"/"+id)
	if after := m.run(t, "systemctl show -P MainPID glimpse"); after == before {
		t.Error("the node was not restarted")
	}
	m.run(t, rpm+"-e glimpse")
	m.check(t, "systemctl is-active glimpse; tail -1 /etc/glimpse/glimpse.yaml*; ls /var/lib/glimpse/registry.db", "inactive\n# changed\n/var/lib/glimpse/registry.db")
}
