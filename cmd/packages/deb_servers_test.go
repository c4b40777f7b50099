//go:build servers

package packages

import (
	"runtime"
	"strings"
	"testing"
)

// install installs the .deb; upgrade installs a higher version with another default configuration.
const (
	install = "dpkg -i /packages/glimpse_" + version + "-1_" + runtime.GOARCH + ".deb"
	upgrade = "dpkg -i /packages/newer.deb"
)

// buildUpgrade writes the package for upgrade.
func (m *machine) buildUpgrade(t *testing.T) {
	t.Helper()
	m.run(t, "cd /packages; dpkg-deb -R glimpse_*.deb newer && sed -i 's/^Version: .*/Version: 99.0/' newer/DEBIAN/control && "+
		"echo '# newer' >>$(find newer -name glimpse.yaml) && dpkg-deb -b -Znone newer newer.deb")
}

// This test needs neither namespaces nor systemd. TestService adds the cases with a running systemd.
func TestPackageInstallsUpgradesAndRemoves(t *testing.T) {
	m := newMachine(t, "adduser", "groff-base")
	m.run(t, install)
	m.check(t, "stat -c '%a %U:%G' /etc/glimpse/glimpse.yaml /var/lib/glimpse /usr/bin/glimpse", "640 root:glimpse\n750 glimpse:glimpse\n755 root:root")
	m.check(t, "dpkg-query -W -f '${Conffiles}' glimpse", "") // dpkg would ask about them
	m.run(t, "cmp /usr/share/glimpse/glimpse.yaml /etc/glimpse/glimpse.yaml")
	m.check(t, "dpkg --verify glimpse", "")
	m.check(t, "ls /etc/systemd/system/multi-user.target.wants", "glimpse.service")
	m.check(t, "glimpse version", "glimpse "+version)
	m.run(t, "cd / && GLIMPSE_LISTEN_API=127.0.0.1:0 GLIMPSE_LISTEN_OPS=127.0.0.1:0 runuser -u glimpse -- glimpse serve --check | grep /etc/glimpse/glimpse.yaml")
	m.run(t, "bash -n /usr/share/bash-completion/completions/glimpse")
	m.check(t, "zcat /usr/share/man/man1/glimpse*.gz | groff -man -Tascii -ww -z 2>&1; zgrep -c config=FILE /usr/share/man/man1/glimpse-serve.1.gz", "1")

	keeps := func() {
		t.Helper()
		m.check(t, "tail -1 /etc/glimpse/glimpse.yaml; ls /var/lib/glimpse", "# changed\nexample")
	}
	m.run(t, "echo '# changed' >> /etc/glimpse/glimpse.yaml; touch /var/lib/glimpse/example")
	m.buildUpgrade(t)
	m.run(t, upgrade)
	m.check(t, "dpkg-query -W -f '${Status} ${Version}' glimpse", "install ok installed 99.0")
	keeps()
	m.run(t, "dpkg -r glimpse; ! test -e /usr/bin/glimpse")
	keeps()
	m.run(t, install)
	keeps()
	if out := m.run(t, "dpkg -P glimpse"); !strings.Contains(out, "/var/lib/glimpse were not deleted") {
		t.Error(out)
	}
	m.check(t, "ls -d /etc/glimpse /etc/systemd/system/multi-user.target.wants/* /var/lib/glimpse/* 2>/dev/null || true", "/var/lib/glimpse/example")
}
