//go:build servers

package stores

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// twoSites is a centre with the store "main", and the site east with the store "tested". Each node has only its own store in
// its configuration. All commands and requests go to the centre.
type twoSites struct {
	storeOperator
	east *testenv.Node
}

// startTwoSites takes the keys of both stores as YAML.
func startTwoSites(t *testing.T, binary, main, tested string, tools storeTools, more ...string) twoSites {
	dsn := testenv.MariaDB(t)
	start := func(zone, join, store, keys string) *testenv.Node {
		config := filepath.Join(t.TempDir(), "glimpse.yaml")
		testkit.Must(t, os.WriteFile(config, fmt.Appendf(nil,
			"{node: {zone: %s}, cache: {memory: {size: 256MiB}}, default_store: %s, stores: {%[2]s: {zone: %[1]s, %[3]s}}}", zone, store, keys), 0o600))
		sets := slices.DeleteFunc(testenv.MemberSettings(t, zone, dsn, join, ""), func(set string) bool { return strings.HasPrefix(set, "stores.") })
		n := testenv.NewGlimpse(t, slices.Concat(sets, more, []string{"audit.store_rate=0"})...)
		n.SetBinary(binary)
		n.SetFile(config)
		n.Start()
		return n
	}
	centre := start("centre", "", "main", main)
	s := twoSites{newStoreOperator(t, centre, tools), start("east", nodetest.SettingOf(centre, "listen.gossip"), "tested", tested)}
	nodetest.WaitForCluster(t, centre, s.east)
	s.atEast().run("db claim", true) // the node need not wait for a heartbeat of the centre
	return s
}

// atEast returns the operator of the site's node, whose services work on the store.
func (s twoSites) atEast() storeOperator {
	o := s.storeOperator
	o.n, o.API = s.east, nodetest.On(s.T, s.east.API)
	return o
}

// checkRefusal looks for a reason in the error of a command.
func (s twoSites) checkRefusal(line, reason string) {
	s.T.Helper()
	_, err := testenv.TryRun(s.T, nil, s.n.Binary(), append(strings.Fields(line), s.n.Args()...)...)
	if err == nil || !strings.Contains(err.Error(), reason) {
		s.T.Errorf("%s: want %q, got %v", line, reason, err)
	}
}

// checkRenameFromTheCentre renames two images. An unknown object had the name of the first one. The second one was repaired
// after a replacement of its object.
func (s twoSites) checkRenameFromTheCentre() {
	east, other := s.atEast(), s.newFile()
	files := map[string]string{}
	add := func(before func(id string)) string {
		id := s.Create("x", "raw")
		before(id)
		files[id] = s.newFile()
		east.Upload(id, files[id])
		return id
	}
	blocked, replaced := add(func(id string) { s.put(id, other) }), add(func(string) {})
	s.run("store copy --to main "+replaced, true)
	s.setAside(replaced, ".lost")
	s.put(replaced, other)
	s.run("store verify tested "+replaced, false, "1 damaged")
	finishService(s.T, s.east, "store-auditor")
	east.run("doctor", false, "do the actions that glimpse db check prints")

	advice := s.run("db check", false, "then run glimpse store rename tested "+blocked, "then run glimpse store rename tested "+replaced)
	if strings.Contains(advice, "backup") {
		s.T.Errorf("the images have correct data: %s", advice)
	}
	s.run("store rename tested", false, "is in use", "0 renamed, 2 failed")
	former := map[string]string{}
	for id := range files {
		s.checkObject(id, contentOf(s.T, other))
		s.setAside(id, ".aside")
		var url string
		testkit.Must(s.T, s.db.QueryRowContext(s.T.Context(),
			"SELECT value FROM image_locations WHERE deleted = 0 AND value LIKE ?", "%/"+id+"-%").Scan(&url))
		former[id] = path.Base(strings.TrimSuffix(url, "/snap"))
	}
	s.run("store rename tested --dry-run", true, blocked+"\n", replaced+"\n")
	s.checkObject(blocked, "")
	s.run("store rename tested", true, "2 renamed, 0 failed")
	finishService(s.T, s.east, "reaper")
	for id, file := range files {
		s.checkObject(former[id], contentOf(s.T, file))
	}
	east.passWeeks()
	for id, file := range files {
		s.checkObject(former[id], "")
		s.checkObject(id, contentOf(s.T, file))
		s.CheckDownload(id, file)
	}
	s.checkFindings("", nil, nil)
}

func folderKeys(dir string, shared bool) string {
	return fmt.Sprintf("type: file, path: %q, shared: %t", dir, shared)
}

func TestDataInAFolderOfAnotherZoneGetsItsName(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	startTwoSites(t, testenv.Binary(t), folderKeys(t.TempDir(), true), folderKeys(dir, true), folderTools(t, dir)).checkRenameFromTheCentre()
}

func TestMoveToAnotherZoneIncludesDeletedImages(t *testing.T) {
	t.Parallel()
	main := t.TempDir()
	s := startTwoSites(t, testenv.Binary(t), folderKeys(main, true), folderKeys(t.TempDir(), true), storeTools{},
		"api.delayed_delete=true", "api.scrub_time=1h")
	active, deleted, file := s.Create("active", "raw"), s.Create("deleted", "raw"), s.newFile()
	s.Upload(active, file)
	s.Upload(deleted, file)
	s.Expect(204, "DELETE", "/v2/images/"+deleted, "")
	s.run("store copy --all --from main --to tested --move", true, "2 moved")
	if left, _ := filepath.Glob(main + "/[0-9a-f]*"); len(left) > 0 {
		t.Errorf("the old store has %q", left)
	}
	s.run("image restore "+deleted, true)
	s.run("store verify tested", true, "2 images read, 0 damaged")
	s.run("store copy --all --from tested --to main --move", true, "2 moved")
	s.CheckDownload(deleted, file)
}

func TestRenameSaysWhereFoldersOfAnotherZoneAre(t *testing.T) {
	t.Parallel()
	s := startTwoSites(t, testenv.Binary(t), folderKeys(t.TempDir(), true), folderKeys(t.TempDir(), false), storeTools{})
	s.checkRefusal("store rename tested", "run this command on each node of the zone east")
}
