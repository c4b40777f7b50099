package commands

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestTemporaryFolderTakesNoUploads(t *testing.T) {
	volume := filepath.Join(t.TempDir(), "volume")
	for _, defaultStore := range []string{"lost", "kept"} {
		s := startTestNode(t, "temporary_folders=["+volume+"]", "default_store="+defaultStore,
			"stores.lost.type=file", "stores.lost.path="+volume+"/images",
			"stores.kept.type=file", "stores.kept.path="+volume+"-"+defaultStore)
		id := s.push("--name one --store kept", 3000)
		file := filepath.Join(volume+"-"+defaultStore, id)
		s.user("push "+file+" --name two --store lost", 3, "takes no uploads")
		s.operator("store copy --to lost one", 1)
		expectFiles(t, volume+"/images", "[0-9a-f]", 0)
		code, out, errs := runCommand(append([]string{"doctor"}, s.sets...)...)
		warns := strings.Contains(out, "lost at the next restart")
		if warns != (defaultStore == "lost") || !warns && code != 0 {
			t.Errorf("the default store is %s: exit code %d\n%s%s", defaultStore, code, out, errs)
		}
	}
}
