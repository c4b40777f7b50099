package commands

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

// restoredCloud has the records from before a move from the store a to the store b. No node runs.
type restoredCloud struct {
	testService
	a, b        string   // folders
	right, lost string   // images
	withoutA    []string // settings
	withA       []string
}

func restoreAfterMove(t *testing.T) restoredCloud {
	c := restoredCloud{a: filepath.Join(t.TempDir(), "a"), b: t.TempDir()}
	backup := filepath.Join(t.TempDir(), "backup")
	c.withoutA = []string{
		"data_dir=" + t.TempDir(), "registry.max_staleness=0s", "default_store=b",
		"stores.b.type=file", "stores.b.path=" + c.b,
	}
	c.withA = append(slices.Clone(c.withoutA), "stores.a.type=file", "stores.a.path="+c.a)
	t.Run("before the loss", func(t *testing.T) {
		s := startTestNode(t, c.withA...)
		c.right, c.lost = s.push("--name right --store a", 3000), s.push("--name lost --store a", 3001)
		s.operator("db reattach", 0, "0 attached, 0 failed")
		s.operator("db backup "+backup, 0)
		s.operator("store copy --all --from a --to b --move", 0, "2 moved")
	})
	c.testService = testService{t: t}.with(c.withA...)
	c.operator("db restore --replace "+backup, 0, "glimpse db reattach")
	return c
}

func TestRestoredImagesGetTheirObjectsBack(t *testing.T) {
	c := restoreAfterMove(t)
	c.operator("db check", 1, "glimpse db reattach")
	testkit.Must(t, os.WriteFile(filepath.Join(c.b, c.lost), []byte(strings.Repeat("y", 3001)), 0o600))
	c.operator("db reattach --dry-run", 1, "1 to attach, 1 failed")
	c.operator("db reattach", 1, "1 attached, 1 failed", c.lost+" in the store b: it has another hash")
	c.operator("db reattach", 1, "0 attached, 1 failed")
	expectFiles(t, c.b, c.lost, 1)

	s := startTestNode(t, c.withA...)
	s.user("pull right "+filepath.Join(t.TempDir(), "file"), 0)
	if right, lost := s.record(c.right)["stores"], s.record(c.lost)["stores"]; right != "b" || lost != "a" {
		t.Errorf("the images are in the stores %v and %v", right, lost)
	}
	if out := s.operator("db check", 1); strings.Contains(out, c.right) {
		t.Errorf("the image still has a problem: %s", out)
	}
	s.operator("db claim", 0)
	s.user("image delete right", 0)
	testkit.WaitUntil(t, "the data goes with its image", func() bool {
		_, err := os.Stat(filepath.Join(c.b, c.right))
		return err != nil
	})
}

func TestImageInSilentStoreGetsNoOtherObject(t *testing.T) {
	c := restoreAfterMove(t)
	testkit.Must(t, os.RemoveAll(c.a))
	random := filepath.Join(c.b, c.lost+"-"+strings.Repeat("0", 32))
	testkit.Must(t, os.Rename(filepath.Join(c.b, c.lost), random))
	c.operator("db reattach", 1, "0 attached", "the store a may still have the data")

	retired := testService{t: t}.with(c.withoutA...)
	retired.operator("db check", 1, "glimpse db reattach")
	retired.operator("db reattach", 0, "2 attached, 0 failed")
	s := startTestNode(t, c.withoutA...)
	s.user("pull right "+filepath.Join(t.TempDir(), "file"), 0)
	s.operator("store abandon a", 0)
	s.operator("db check", 0)
}

func TestRestoredImageGetsItsRenamedObject(t *testing.T) {
	a := t.TempDir()
	s := startWithTwoFolders(t, a, t.TempDir())
	id := s.push("--name one", 3000)
	repaired := filepath.Join(a, id+"-"+strings.Repeat("0", 32))
	testkit.Must(t, os.Link(filepath.Join(a, id), repaired))
	s.operator("db reattach", 0, "0 attached") // the image has its data
	testkit.Must(t, os.Remove(filepath.Join(a, id)))
	s.operator("db reattach", 0, "1 attached")
	s.operator("store verify a one", 0, "1 images read, 0 damaged")
}
