//go:build servers

package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// firstRelease has no backups, and no disks on hypervisors.
const firstRelease = "0.1.0"

// recentReleases is the number of releases whose data each run upgrades. The long tests upgrade the others.
const recentReleases = 3

func TestDataOfRecentReleasesIsUpgraded(t *testing.T) {
	t.Parallel()
	checkUpgrades(t, testenv.Releases()[:recentReleases])
}

func checkUpgrades(t *testing.T, versions []string) {
	for _, version := range versions {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			checkUpgrade(t, version)
		})
	}
}

// checkReadingCommands runs this version beside a node of a release. The schema stays that of the release.
func checkReadingCommands(t *testing.T, n *testenv.Node, id string) {
	t.Helper()
	current := testenv.Binary(t)
	before := nodetest.RunOn(t, n, current, "db version")
	for command, want := range map[string]string{
		"store list": "5.0 MiB", "store check": "written, read, deleted", "store verify main": "1 images read, 0 damaged",
		"db check": "1 locations checked, 0 problems", "cache list": "", "serve --check --connect": "valid",
		"policy check --as admin get_image " + id: "", "db backup " + filepath.Join(t.TempDir(), "backup"): "wrote",
	} {
		if out := nodetest.RunOn(t, n, current, command); !strings.Contains(out, want) {
			t.Errorf("%s prints %s", command, out)
		}
	}
	if after := nodetest.RunOn(t, n, current, "db version"); after != before {
		t.Errorf("commands that read have changed %s to %s", before, after)
	}
}

// changelogStep matches a command or a setting in CHANGELOG.md.
var changelogStep = regexp.MustCompile("`(?:glimpse ([^`]+)|([\\w.]+): ([^`]+))`")

// checkChangelog tries the commands and settings that the changelog names for the versions after a release.
func checkChangelog(t *testing.T, n *testenv.Node, version string) {
	t.Helper()
	text, err := os.ReadFile("../../../../CHANGELOG.md")
	testkit.Must(t, err)
	later, _, _ := strings.Cut(string(text), "\n## "+version)
	fill := strings.NewReplacer("STORE", "main", "FILE", filepath.Join(t.TempDir(), "file"))
	for _, m := range changelogStep.FindAllStringSubmatch(later, -1) {
		if m[1] != "" {
			nodetest.RunOn(t, n, n.Binary(), fill.Replace(m[1]))
			continue
		}
		args := []string{"--set", m[2] + "=" + m[3]}
		if key, ok := strings.CutPrefix(m[2], "stores.ID."); ok {
			args = nil
			for _, set := range []string{"type=swift", "auth_url=http://127.0.0.1:1/v3", "user=p:u", "key=k", key + "=" + m[3]} {
				args = append(args, "--set", "stores.new."+set)
			}
		}
		nodetest.RunOn(t, n, n.Binary(), "serve --check", args...)
	}
}

// restartRelease empties the memory of a released version. In some releases, an upload can leave unusable chunks on
// disk. The next download then replaces them.
func restartRelease(t *testing.T, n *testenv.Node) {
	t.Helper()
	if n.Binary() != testenv.Binary(t) {
		n.Stop()
		n.Start()
	}
}

// formerKey matches a line in the example configurations of the first releases. The changelog says to remove it.
var formerKey = regexp.MustCompile(`(?m)^ +enabled_import_methods: \[\].*\n`)

// checkUpgrade starts a node with the configuration of a release, and upgrades it. The node then returns to the last
// release, or only restarts if it comes from an older one. Each version uses the images and the cache of the version
// before it, and also the backups and the data on a hypervisor.
func checkUpgrade(t *testing.T, version string) {
	t.Helper()
	release, current := testenv.BuildRelease(t, testenv.ReleaseCommit(t, version)), testenv.Binary(t)
	programs, hasHosts := []string{release.Binary, current, current}, version != firstRelease
	canGoBack := release.Commit == testenv.LastRelease(t)
	if canGoBack {
		programs = []string{release.Binary, current, release.Binary, current}
	}
	config, err := os.ReadFile(release.Config)
	testkit.Must(t, err)
	release.Config = filepath.Join(t.TempDir(), "glimpse.yaml")
	testkit.Must(t, os.WriteFile(release.Config, formerKey.ReplaceAll(config, nil), 0o600))
	n := testenv.ReleasedGlimpse(t, release, "stores.main.cache=on")
	a, images, backup := nodetest.On(t, n.API), map[string]string{}, filepath.Join(t.TempDir(), "backup")
	for i, program := range programs {
		n.SetBinary(program)
		n.Start()
		for id, file := range images {
			a.CheckDownload(id, file)
		}
		if read := nodetest.ReadMetric(t, n, `glimpse_origin_read_bytes_total{for="fill",store="main"}`); read > 0 {
			t.Errorf("start %d: the node has read %.0f bytes from the store, although another version had cached them", i, read)
		}
		file := filepath.Join(t.TempDir(), "image")
		nodetest.WriteRandom(t, file, 5<<20)
		id := a.Create("image", "raw")
		a.Upload(id, file)
		restartRelease(t, n)
		a.CheckDownload(id, file)
		images[id] = file
		if i == 0 {
			checkReadingCommands(t, n, id)
		}
		if hasHosts && program != current {
			nodetest.RunOn(t, n, program, "db backup", fmt.Sprint(backup, i))
		}
		if i == len(programs)-1 {
			checkChangelog(t, n, version)
		}
		folder := t.TempDir()
		if hasHosts {
			checkAttached(t, program, n, folder, id, file)
		}
		n.Stop()
		if hasHosts && i == 0 || canGoBack && i == 1 { // the other version needs no node
			checkAttached(t, []string{current, release.Binary}[i], n, folder, id, file)
		}
	}
	if !hasHosts {
		return
	}
	for i, program := range programs {
		if program == current { // has written no backup
			continue
		}
		if i == 0 {
			program = current
		}
		moved := "registry.url=" + testenv.MariaDB(t)
		nodetest.RunOn(t, n, current, "db restore", "--set", moved, fmt.Sprint(backup, i))
		n.SetBinary(program)
		n.Start(moved)
		if _, text := a.Text("GET", "/v2/images", ""); strings.Count(text, `"active"`) != i+1 {
			t.Errorf("the restored images of start %d are %s", i, text)
		}
		n.Stop()
	}
}

// checkAttached compares the disk of an image, as a version of glimpse attach offers it, with a file.
func checkAttached(t *testing.T, program string, n *testenv.Node, folder, id, file string) {
	t.Helper()
	a := &nodetest.Attached{T: t, Runner: nodetest.CommandRunner{T: t, Endpoint: n.URL(""), Program: program}, Args: []string{"attach", "--folder", folder, id}}
	a.Start()
	defer a.Stop()
	testenv.Run(t, nil, "sh", "-ec", "cd "+t.TempDir()+"\n"+a.Command+"qemu-img compare -f raw -F qcow2 "+file+" guest.qcow2")
}
