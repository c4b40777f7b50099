//go:build servers

package packages

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
)

// releasesWithConffile are the released packages in which dpkg manages the configuration. 0.1.0 had no package.
var releasesWithConffile = map[string]string{"0+988.g6a90564a": "6a90564", "0.3.0": "5a96a975"}

// buildReleased writes /packages/VERSION.deb with the configuration file and the scripts of a released commit. Without a
// running systemd, the scripts use no other file of the package.
func (m *machine) buildReleased(t *testing.T, version, commit string) {
	t.Helper()
	if _, err := testenv.TryRun(t, nil, "git", "cat-file", "-e", commit+"^{commit}"); err != nil {
		t.Skipf("the history lacks the release %s: %v", commit, err)
	}
	testenv.Run(t, nil, "bash", "-ec", `
		from() { git show "$2:cmd/packages/$3" >"$1/$4"; }
		mkdir -p "$1"/{DEBIAN,etc/glimpse,var/lib/glimpse,usr/lib/systemd/system}
		for script in preinst postinst prerm postrm; do from "$1" "$2" deb/$script DEBIAN/$script; done
		from "$1" "$2" glimpse.yaml etc/glimpse/glimpse.yaml
		from "$1" "$2" glimpse.service usr/lib/systemd/system/glimpse.service
		cd "$1"
		chmod 755 DEBIAN DEBIAN/*
		chmod 640 etc/glimpse/glimpse.yaml
		echo /etc/glimpse/glimpse.yaml >DEBIAN/conffiles
		printf 'Package: glimpse\nVersion: %s\nArchitecture: %s\nMaintainer: a <a@localhost>\nDescription: release\n' \
			"$3-1" "$(dpkg --print-architecture)" >DEBIAN/control
		dpkg-deb --build -Znone . "$4"`,
		"bash", t.TempDir(), commit, version, filepath.Join(m.root, "packages", version+".deb"))
}

// dpkg runs with its default options and without a terminal, so a question makes it fail.
func TestNoUpgradeAsksAboutTheConfiguration(t *testing.T) {
	const (
		config = "/etc/glimpse/glimpse.yaml"
		edit   = "echo '# changed' >>" + config
		state  = "ls -A /etc/glimpse | grep -v dpkg-; stat -c '%a %U:%G %F' " + config + " 2>&1; cat " + config + " 2>&1 || true"
	)
	m := newMachine(t, "adduser")
	m.buildUpgrade(t)
	for version, commit := range releasesWithConffile {
		m.buildReleased(t, version, commit)
	}
	keeps := func(commands ...string) {
		t.Helper()
		before := m.run(t, state)
		for _, command := range commands {
			m.run(t, command)
			m.check(t, state, before)
		}
	}
	purge := func() {
		t.Helper()
		m.run(t, "dpkg -P glimpse")
		if left, err := os.ReadDir(filepath.Join(m.root, "etc/glimpse")); !os.IsNotExist(err) {
			t.Fatalf("after the purge: %v, %v", left, err)
		}
	}
	for version := range releasesWithConffile {
		released := "dpkg -i /packages/" + version + ".deb"
		m.run(t, released+" && "+edit)
		keeps(upgrade)
		purge()
	}
	m.run(t, "dpkg -i /packages/0.3.0.deb && rm "+config)
	keeps(upgrade)
	purge()

	// The upgrade from 0.2.0 to 0.3.0 has stopped at the question.
	m.run(t, "dpkg -i /packages/0+988.g6a90564a.deb && "+edit)
	if out, err := m.try(t.Context(), "dpkg -i /packages/0.3.0.deb"); err == nil || !strings.Contains(out, "conffile prompt") {
		t.Errorf("the released packages don't ask: %v, %s", err, out)
	}
	keeps(install, upgrade)
	purge()

	// A deployment tool has written the file before the installation.
	m.run(t, "mkdir /etc/glimpse; install -m 640 -g glimpse /dev/null "+config+"; "+edit)
	keeps(install)
	purge()
}
