package commands

import (
	"strings"
	"testing"
)

// An operator who closes a store needs all of its images, also those that the usual lists omit.
func TestCopyOfAllImagesIncludesDeactivatedOnes(t *testing.T) {
	s := startTestNode(t, "default_store=a",
		"stores.a.type=file", "stores.a.path="+t.TempDir(), "stores.b.type=file", "stores.b.path="+t.TempDir())
	active, deactivated := s.push("--name one", 3000), s.push("--name two", 3000)
	s.post("/v2/images/"+deactivated+"/actions/deactivate", "", 204)
	if out := s.operator("store list --images b", 0); strings.TrimSpace(out) != "" {
		t.Errorf("the empty store has the images %s", out)
	}
	s.operator("store copy --all --from a --to b", 0, "2 copied")
	s.operator("store list --images b", 0, active+"\n", deactivated+"\n")
	s.operator("store list --images b --json", 0, `"`+deactivated+`"`)
	s.operator("store list --images c", 1, `"c"`)
}

func TestImageThatIsNamedTwiceIsCopiedOnce(t *testing.T) {
	b := t.TempDir()
	s := startWithTwoFolders(t, t.TempDir(), b)
	id := s.push("--name one", 3000)
	s.operator("store copy --to b one one one", 0, "1 copied, 2 already in the store")
	expectFiles(t, b, id, 1)
}
