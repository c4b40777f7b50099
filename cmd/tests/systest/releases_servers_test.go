//go:build servers

package systest

import (
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
)

// latestRelease is the commit of the release 0.2.0. docs/upgrading.md names the releases of these tests.
const latestRelease = "6a90564"

func TestDataOfLatestReleaseIsUpgraded(t *testing.T) {
	t.Parallel()
	checkUpgrade(t, latestRelease, true)
}

// checkUpgrade starts a node with the configuration of a release, upgrades it, returns it to the release, and upgrades
// it again. Each version uses the images and the cache of the other one. With hasHosts, also the backup of the
// release and the data on a hypervisor.
func checkUpgrade(t *testing.T, commit string, hasHosts bool) {
	t.Helper()
	release, current := testenv.BuildRelease(t, commit), testenv.Binary(t)
	n := testenv.ReleasedGlimpse(t, release, "stores.main.cache=on")
	a, images, backup := on(t, n.API), map[string]string{}, filepath.Join(t.TempDir(), "backup")
	for i, program := range []string{release.Binary, current, release.Binary, current} {
		n.SetBinary(program)
		n.Start()
		for id, file := range images {
			a.checkDownload(id, file)
		}
		if read := readMetric(t, n, `glimpse_origin_read_bytes_total{for="fill",store="main"}`); read > 0 {
			t.Errorf("start %d: the node has read %.0f bytes from the store, although another version had cached them", i, read)
		}
		file := filepath.Join(t.TempDir(), "image")
		random(t, file, 5<<20)
		id := a.create("image", "raw")
		a.upload(id, file)
		a.checkDownload(id, file)
		images[id] = file
		if hasHosts && i == 0 {
			testenv.Run(t, nil, program, append(append([]string{"db", "backup"}, n.Args()...), backup)...)
		}
		folder := t.TempDir()
		if hasHosts {
			checkAttached(t, program, n, folder, id, file)
		}
		n.Stop()
		if hasHosts && i < 2 { // the other version needs no node
			checkAttached(t, []string{current, release.Binary}[i], n, folder, id, file)
		}
	}
	if hasHosts {
		moved := "registry.url=" + testenv.MariaDB(t)
		testenv.Run(t, nil, current, append(append([]string{"db", "restore"}, n.Args()...), "--set", moved, backup)...)
		n.Start(moved)
		if _, text := a.text("GET", "/v2/images", ""); strings.Count(text, `"active"`) != 1 {
			t.Errorf("the restored images are %s", text)
		}
	}
}

// checkAttached compares the disk of an image, as a version of glimpse attach offers it, with a file.
func checkAttached(t *testing.T, program string, n *testenv.Node, folder, id, file string) {
	t.Helper()
	a := &attached{t: t, p: commandRunner{t: t, endpoint: n.URL(""), program: program}, args: []string{"attach", "--folder", folder, id}}
	a.start()
	defer a.stop()
	testenv.Run(t, nil, "sh", "-ec", "cd "+t.TempDir()+"\n"+a.command+"qemu-img compare -f raw -F qcow2 "+file+" guest.qcow2")
}
