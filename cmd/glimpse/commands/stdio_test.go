package commands

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"glimpse/bench/testkit"

	"github.com/alecthomas/kong"
)

// runWithInput executes a command line whose standard input is a pipe with this text.
func runWithInput(t *testing.T, input, line string) (code int, out, errs string) {
	t.Helper()
	r, w, err := os.Pipe()
	testkit.Must(t, err)
	written := make(chan struct{})
	go func() {
		defer close(written)
		_, _ = w.WriteString(input) // a refused command reads nothing
		w.Close()
	}()
	var o, e strings.Builder
	code = run(strings.Fields(line), r, &o, &e, func(int) { t.Fatalf("%s: %s", line, &e) })
	r.Close()
	<-written
	return code, o.String(), e.String()
}

func TestDashIsStandardInputOrOutput(t *testing.T) {
	t.Chdir(t.TempDir())
	succeed := func(input, line, want string) string {
		t.Helper()
		code, out, errs := runWithInput(t, input, line)
		if code != 0 || !strings.Contains(out, want) {
			t.Fatalf("%s: exit code %d, %.200q, %s", line, code, out, errs)
		}
		return out
	}
	succeed("data_dir: one", "db sync --config -", "")
	succeed(`{"namespace": "piped"}`, "db metadefs load - --set data_dir=one", "created piped")
	backup := succeed("data_dir: one", "db backup - --config -", "")
	if code, _, _ := runWithInput(t, backup[:len(backup)/2], "db restore - --set data_dir=two"); code == 0 {
		t.Error("half of a backup was restored")
	}
	succeed(backup, "db restore - --set data_dir=two", "restored")
	succeed("", "db metadefs export exported --set data_dir=two", "piped.json")

	testkit.Must(t, os.WriteFile("rules.yaml", []byte("get_image: role:from-current-folder"), 0o600))
	succeed("auth: {policy_file: rules.yaml}", "policy list --config -", "from-current-folder")

	const glance = "[database]\nconnection = sqlite:////piped.db\n"
	if _, out, errs := runWithInput(t, glance, "adopt - -o - --no-connect"); !strings.Contains(out, "piped.db") {
		t.Errorf("adopt: %q, %s", out, errs)
	}
	if _, err := os.Lstat("-"); err == nil {
		t.Error("a command has created a file with the name -")
	}
}

func TestDashIsRefusedWhereItHasNoClearMeaning(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, c := range []struct{ input, line, want string }{
		{"", "db sync --config -", "standard input is empty"},
		{"x", "db restore - --config -", "only one value"},
		{"x", "cluster key add - --config -", "only one value"},
		{"x", "cluster cert --ca - --ca-key -", "only one value"},
		{"x", "cluster init --label a --dir -", "write ./-"},
		{"x", "db metadefs export -", "write ./-"},
	} {
		if code, out, errs := runWithInput(t, c.input, c.line); code != 2 || out != "" || !strings.Contains(errs, c.want) {
			t.Errorf("%s: exit code %d, %q, %q", c.line, code, out, errs)
		}
	}
	if files, err := os.ReadDir("."); err != nil || len(files) > 0 {
		t.Error(files, err)
	}
}

func TestDashHasMeaningForEachPath(t *testing.T) {
	describesPath := regexp.MustCompile(`^(File|Folder|FILE|DIR)\b`)
	testkit.Must(t, kong.Visit(kong.Must(&cli{}).Model, func(n kong.Visitable, next kong.Next) error {
		if v, ok := n.(*kong.Value); ok && meaningOfDash(v) == dashIsText {
			if describesPath.MatchString(v.Help) || describesPath.MatchString(v.Tag.PlaceHolder) || v.Tag.Type == "path" {
				t.Errorf("add %s to dashMeanings", v.Name)
			}
		}
		return next(nil)
	}))
}
