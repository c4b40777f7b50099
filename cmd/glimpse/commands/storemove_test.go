package commands

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry/sqlstore"
)

func startWithTwoFolders(t *testing.T, a, b string) testService {
	return startTestNode(t, "default_store=a", "registry.max_staleness=0s",
		"stores.a.type=file", "stores.a.path="+a, "stores.b.type=file", "stores.b.path="+b)
}

func expectFiles(t *testing.T, folder, id string, want int) {
	t.Helper()
	if files, err := filepath.Glob(filepath.Join(folder, id+"*")); len(files) != want || err != nil {
		t.Errorf("want %d files: %q, %v", want, files, err)
	}
}

func TestMoveKeepsOldCopyUnlessNewOneIsCorrect(t *testing.T) {
	a, b := t.TempDir(), t.TempDir()
	s := startWithTwoFolders(t, a, b)
	fresh, copied := s.push("--name fresh", 3000), s.push("--name copied", 3001)
	damaged, deactivated := s.push("--name damaged", 3002), s.push("--name deactivated", 3003)
	s.post("/v2/images/"+deactivated+"/actions/deactivate", "", 204)
	s.operator("store copy --all --to b --move", 1, "--move needs --from")
	s.operator("store copy --all --from a --to a --move", 1, "--move needs --from")
	s.operator("store copy --to b copied damaged", 0) // as after a stop between the two steps
	file := filepath.Join(b, damaged)
	info, err := os.Stat(file)
	testkit.Must(t, err)
	wrong := []byte(strings.Repeat("y", 3002))
	testkit.Must(t, errors.Join(os.WriteFile(file, wrong, 0o600), os.Chtimes(file, info.ModTime(), info.ModTime())))

	const move = "store copy --all --from a --to b --move"
	s.operator(move, 1, "[4/4] ", "2 moved", "2 failed", damaged+": stays in a: the new copy is", "reactivate")
	for id, old := range map[string]int{fresh: 0, copied: 0, damaged: 1, deactivated: 1} {
		expectFiles(t, a, id, old)
		expectFiles(t, b, id, 1)
	}
	s.post("/v2/images/"+deactivated+"/actions/reactivate", "", 204)
	s.operator("store copy --from a --to b --move fresh deactivated", 0, "1 moved, 1 moved before")
	s.operator("store verify b fresh copied deactivated", 0, "3 images read, 0 damaged")
}

func TestMoveWithoutNodeKeepsOldCopy(t *testing.T) {
	a, b, data := t.TempDir(), t.TempDir(), "data_dir="+t.TempDir()
	sets := []string{
		"default_store=a", "registry.max_staleness=0s", "stores.a.type=file", "stores.a.path=" + a,
		"stores.b.type=file", "stores.b.path=" + b, data,
	}
	const move = "store copy --all --from a --to b --move"
	var id string
	t.Run("a node that stops", func(t *testing.T) { id = startTestNode(t, sets...).push("--name one", 3000) })
	testService{t: t}.with(sets...).operator(move, 1, "0 moved", "no node runs", "repeat the command")
	expectFiles(t, a, id, 1)
	expectFiles(t, b, id, 1)
	startTestNode(t, sets...).operator(move, 0, "1 moved")
	expectFiles(t, a, id, 0)
}

func TestMoveToSameFolderLosesNoData(t *testing.T) {
	a, link := t.TempDir(), filepath.Join(t.TempDir(), "link")
	testkit.Must(t, os.Symlink(a, link))
	s := startWithTwoFolders(t, a, link)
	id := s.push("--name one", 3000)
	s.operator("store copy --all --from a --to b --move", 0, "1 moved")
	s.operator("store verify b one", 0, "1 images read, 0 damaged")
	expectFiles(t, a, id, 1)
}

// with returns the service for commands with other settings than its node.
func (s testService) with(sets ...string) testService {
	s.sets = slices.Clone(s.sets)
	for _, set := range sets {
		s.sets = append(s.sets, "--set", set)
	}
	return s
}

func TestMoveDeletesNothingThatNodesCannotRead(t *testing.T) {
	a, elsewhere := t.TempDir(), t.TempDir()
	s := startWithTwoFolders(t, a, t.TempDir())
	id := s.push("--name one", 3000)
	lacking := s.with("stores.c.type=file", "stores.c.path="+elsewhere)
	lacking.operator("store copy --all --from a --to c --move", 1, "running nodes lack the store c", "restart them")
	container := s.with("stores.b.path="+elsewhere, "data_dir="+t.TempDir(), "registry.url="+s.databaseURL())
	container.operator("store copy --all --from a --to b --move", 1, "don't see what this command writes")
	container.operator("store copy --all --to b", 1, "don't see what this command writes")
	expectFiles(t, a, id, 1)
	expectFiles(t, elsewhere, "", 1) // the marker
	lacking.operator("store copy --all --to c", 0, "warning: running nodes lack the store c", "1 copied")

	qcow2 := s.pushQcow2("--name two")
	moved := s.with("stores.a.path="+t.TempDir(), "stores.a.former_paths=["+a+"]")
	moved.operator("store convert a two", 1, "no image was changed")
	if m := s.record(qcow2); m["disk_format"] != "qcow2" {
		t.Errorf("the image was converted: %v", m)
	}
}

func (s testService) databaseURL() string {
	i := slices.IndexFunc(s.sets, func(set string) bool { return strings.HasPrefix(set, "data_dir=") })
	return "sqlite:" + filepath.Join(strings.TrimPrefix(s.sets[i], "data_dir="), "registry.db")
}

func TestStoreOfSingleNodeIsNotAbandoned(t *testing.T) {
	s := startWithTwoFolders(t, t.TempDir(), t.TempDir())
	command := testService{t: t}.with("data_dir="+t.TempDir(), "registry.url="+s.databaseURL())
	command.operator("store abandon b", 1, "runs with the store b")
}

func TestCopyWarnsBeforeItConverts(t *testing.T) {
	s := startTestNode(t, "default_store=a", "registry.max_staleness=0s", "stores.a.type=file",
		"stores.a.path="+t.TempDir(), "stores.b.type=file", "stores.b.path="+t.TempDir(), "stores.b.store_as=raw")
	raw, qcow2 := s.push("--name raw", 3000), s.pushQcow2("--name qcow2")
	const move, warning = "store copy --from a --to b --move ", "converts 1 image from qcow2 to raw"
	if out := s.operator(move+"--dry-run raw", 0, raw+"\n", "1 image to move"); strings.Contains(out, "convert") {
		t.Errorf("a warning without a conversion: %s", out)
	}
	s.operator(move+"--all --dry-run", 0, warning, "Terraform", qcow2+" (converted to raw)", "2 images to move")
	if out := s.operator("store list --images b", 0); out != "" {
		t.Errorf("the dry run has copied %s", out)
	}
	if out := s.operator(move+"--all", 0, "2 moved"); !strings.Contains(strings.Split(out, "[1/2]")[0], warning) {
		t.Errorf("no warning comes first: %s", out)
	}
}

func (s testService) pushQcow2(flags string) string {
	return s.pushText("--disk-format qcow2 "+flags, string(origintest.MakeQcow2([]byte(strings.Repeat("disk", 256)))))
}

func TestDeletedImagesWithDataMoveToo(t *testing.T) {
	a, b := t.TempDir(), t.TempDir()
	s := startTestNode(t, "default_store=a", "registry.max_staleness=0s", "api.delayed_delete=true",
		"api.scrub_time=1h", "stores.a.type=file", "stores.a.path="+a,
		"stores.b.type=file", "stores.b.path="+b, "stores.b.store_as=raw")
	db, err := sqlstore.Open(t.Context(), sqlstore.Config{URL: s.databaseURL()})
	testkit.Must(t, err)
	defer db.Close()
	held, restorable := s.push("--name held", 3000), s.pushQcow2("--name restorable")
	testkit.Must(t, db.Disks.HoldImage(t.Context(), held, "host", false))
	s.user("image delete "+held+" "+restorable, 0)
	_, err = db.Deletions.FinishDelete(t.Context(), held, -time.Hour)
	testkit.Must(t, err)

	s.operator("store list --images a", 0, held+"\n", restorable+"\n", held+" is deleted")
	if _, out, _ := runCommand(append([]string{"doctor"}, s.sets...)...); !strings.Contains(out, held) {
		t.Errorf("the doctor does not name the image of a guest: %s", out)
	}
	s.operator("store copy --all --to b", 0, "0 copied")
	s.operator("store copy --all --from a --to b --move", 0, "2 moved")
	s.operator("store clean", 0)
	for _, id := range []string{held, restorable} {
		expectFiles(t, a, id, 0)
		expectFiles(t, b, id, 1)
	}
	m, err := db.Disks.HeldImage(t.Context(), held)
	if err != nil || len(m.Locations) != 1 || m.Locations[0].Metadata["store"] != "b" {
		t.Errorf("%+v, %v", m, err)
	}
	s.operator("image restore "+restorable, 0)
	s.operator("store verify b restorable", 0, "1 images read, 0 damaged")
	if m := s.record(restorable); m["disk_format"] != "qcow2" {
		t.Errorf("the deleted image was converted: %v", m)
	}
	testkit.Must(t, db.Disks.EndHold(t.Context(), held, "host"))
	s.operator("service run scrubber", 0)
	expectFiles(t, b, held, 0)
}

func TestCopiesKeepHoles(t *testing.T) {
	const size = 16 << 20
	b := t.TempDir()
	s := startTestNode(t, "default_store=a", "stores.a.type=file", "stores.a.path="+t.TempDir(),
		"stores.a.thin_provisioning=true", "stores.b.type=file", "stores.b.path="+b)
	id := s.pushText("--name one", "first"+strings.Repeat("\x00", size)+"last")
	s.operator("store copy --to b one", 0, "1 copied")
	s.operator("store verify b one", 0, "1 images read, 0 damaged")
	var file syscall.Stat_t
	testkit.Must(t, syscall.Stat(filepath.Join(b, id), &file))
	if file.Blocks*512 > size/2 {
		t.Errorf("the copy takes %d bytes", file.Blocks*512)
	}
}

// The first command ran in a container without the volume of the new store.
func TestRepeatedMoveReplacesLostCopy(t *testing.T) {
	a, b := t.TempDir(), t.TempDir()
	s := startWithTwoFolders(t, a, b)
	id := s.push("--name one", 3000)
	s.operator("store copy --to b one", 0)
	testkit.Must(t, os.Remove(filepath.Join(b, id)))
	s.operator("store copy --all --from a --to b --move", 0, "1 moved")
	expectFiles(t, a, id, 0)
	s.operator("store verify b one", 0, "1 images read, 0 damaged")
}
