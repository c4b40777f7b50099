package commands

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

// Each step loads a file into the same database and exports the result.
func TestLoadingChangesExistingNamespacesOnRequest(t *testing.T) {
	dir := t.TempDir()
	manage := func(args ...string) (int, string, string) {
		return runCommand(append(append([]string{"db"}, args...), "--set", "data_dir="+dir)...)
	}
	write := func(name, text string) string {
		file := filepath.Join(dir, name)
		testkit.Must(t, os.WriteFile(file, []byte(text), 0o600))
		return file
	}
	if code, _, errs := manage("sync"); code != 0 {
		t.Fatal(errs)
	}
	first := write("first.json", `{"namespace": "OS::A", "display_name": "old", "objects": [{"name": "a", "description": "old"}, {"name": "b"}]}`)
	second := write("second.json", `{"namespace": "OS::A", "display_name": "new", "objects": [{"name": "a", "description": "new"}, {"name": "c"}]}`)
	for _, step := range []struct{ file, existing, says, display, a, objects string }{
		{first, "skip", "created", "old", "old", "a b"},
		{second, "skip", "skipped", "old", "old", "a b"},
		{second, "merge", "merged", "old", "old", "a b c"},
		{second, "update", "updated", "new", "new", "a b c"},
		{first, "replace", "replaced", "old", "old", "a b"},
	} {
		if code, out, errs := manage("metadefs", "load", step.file, "--existing", step.existing); code != 0 || out != step.says+" OS::A\n" {
			t.Errorf("%v: %d %s %s", step, code, out, errs)
		}
		folder := filepath.Join(dir, "exported")
		if code, _, errs := manage("metadefs", "export", folder); code != 0 {
			t.Fatal(errs)
		}
		text, err := os.ReadFile(filepath.Join(folder, "OS-A.json"))
		testkit.Must(t, err)
		var names []string
		for _, name := range []string{"a", "b", "c"} {
			if strings.Contains(string(text), `"name": "`+name+`"`) {
				names = append(names, name)
			}
		}
		if strings.Join(names, " ") != step.objects || !strings.Contains(string(text), `"display_name": "`+step.display) || !strings.Contains(string(text), `"description": "`+step.a) {
			t.Errorf("%v: %s", step, text)
		}
	}
}

func TestInvalidFilesDoNotStopLoading(t *testing.T) {
	dir, files := t.TempDir(), t.TempDir()
	for name, text := range map[string]string{"a.json": `{`, "b.json": `{"namespace": "B"}`, "c.json": "{\"namespace\": \"C\",\n\n\"color\": \"red\"}", "d.txt": `{"namespace": "D"}`} {
		testkit.Must(t, os.WriteFile(filepath.Join(files, name), []byte(text), 0o600))
	}
	if code, _, errs := runCommand("db", "sync", "--set", "data_dir="+dir); code != 0 {
		t.Fatal(errs)
	}
	code, out, errs := runCommand("db", "metadefs", "load", files, "--set", "data_dir="+dir)
	if code == 0 || out != "created B\n" || !strings.Contains(errs, "a.json") || !strings.Contains(errs, "line 3: ") || !strings.Contains(errs, "/color") || strings.Contains(errs, "b.json") {
		t.Errorf("%d %q %q", code, out, errs)
	}
	if code, _, errs := runCommand("db", "metadefs", "unload", "--set", "data_dir="+dir); code == 0 || !strings.Contains(errs, "--yes") {
		t.Errorf("unload without --yes: %d %s", code, errs)
	}
}
