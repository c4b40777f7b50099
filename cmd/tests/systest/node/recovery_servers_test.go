//go:build servers

package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// A node loses all its files except the configuration and the image store. The commands in
// docs/backup.md bring the images back.
func TestDocumentedRecoveryWorks(t *testing.T) {
	t.Parallel()
	etc, backups, dir, images := t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir()
	var addresses []string
	for range 2 {
		addresses = append(addresses, testenv.FreeAddress(t))
	}
	config := filepath.Join(etc, "glimpse.yaml")
	testkit.Must(t, os.WriteFile(config, fmt.Appendf(nil, "data_dir: %s\nlisten: {api: %q, ops: %q}\nstores: {main: {type: file, path: %s}}\napi: {metadata_encryption_key: 0123456789abcdef}\n",
		dir, addresses[0], addresses[1], images), 0o600))
	project, blocks := testenv.NewProjectFolder(t), testenv.DocBlocks(t, "console")
	run := func(block string) string {
		t.Helper()
		commands := strings.NewReplacer("/etc/glimpse", etc, "/var/backups", backups).Replace(blocks[block])
		if commands == "" {
			t.Fatalf("docs/backup.md has no commands for %s", block)
		}
		return testenv.RunShell(t, project, "PATH=$PWD/bin:$PATH\n"+commands)
	}

	n := testenv.NewGlimpseFromFile(t, config, dir, addresses[0], addresses[1])
	n.Start()
	a, file := nodetest.On(t, n.API), filepath.Join(t.TempDir(), "image")
	nodetest.WriteRandom(t, file, 5<<20)
	id := a.Create("kept", "raw")
	a.Upload(id, file)
	run("backup")
	late := a.Create("late", "raw")
	n.Stop()
	testkit.Must(t, os.RemoveAll(dir))
	testkit.Must(t, os.Mkdir(dir, 0o700))

	run("restore")
	n.Start()
	a.CheckDownload(id, file)
	if code, _ := a.Text("GET", "/v2/images/"+late, ""); code != 404 {
		t.Errorf("an image that is newer than the backup: %d", code)
	}
	if out := run("verify"); !strings.Contains(out, "1 images read, 0 damaged") {
		t.Error(out)
	}
}
