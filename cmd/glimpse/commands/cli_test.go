package commands

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"glimpse/bench/testkit"
)

// runCommand executes a command line.
func runCommand(args ...string) (code int, out, errs string) {
	type ended int
	var o, e bytes.Buffer
	defer func() {
		switch c := recover().(type) {
		case nil:
		case ended:
			code, out, errs = int(c), o.String(), e.String()
		default:
			panic(c)
		}
	}()
	code = run(args, os.Stdin, &o, &e, func(c int) { panic(ended(c)) })
	return code, o.String(), e.String()
}

// After a usage error, standard output is empty, so that a script never takes the help text
// for an image id.
func TestUsageErrorsLeaveStdoutEmpty(t *testing.T) {
	for _, line := range []string{"", "push", "push --no-such-flag x", "pull x", "nonsense", "push x -p nothing", "pull x y --stall soon", "serve --config /none"} {
		code, out, errs := runCommand(strings.Fields(line)...)
		if code != 2 || out != "" || !strings.Contains(errs, "Usage: glimpse") || !strings.Contains(errs, "error: ") {
			t.Errorf("%q: exit code %d, output %q, errors %q", line, code, out, errs)
		}
	}
	for _, line := range []string{"--help", "push --help", "pull x --help"} {
		code, out, errs := runCommand(strings.Fields(line)...)
		if code != 0 || errs != "" || !strings.Contains(out, "Usage: glimpse") {
			t.Errorf("%q: exit code %d, output %q, errors %q", line, code, out, errs)
		}
	}
	for _, line := range []string{"version", "--version"} {
		if code, out, errs := runCommand(line); code != 0 || out != "glimpse "+version+"\n" || errs != "" {
			t.Errorf("%s: exit code %d, output %q, errors %q", line, code, out, errs)
		}
	}
	if code, out, errs := runCommand("pull", "x", "y", "--streams", "0"); code != 2 || out != "" || errs == "" {
		t.Errorf("exit code %d, output %q, errors %q", code, out, errs)
	}
}

func TestErrorsOfFlagsNameValidValues(t *testing.T) {
	for line, want := range map[string]string{
		"service limit auditor --bytes -1":          `--bytes: "-1" is not a size such as 512MiB`,
		"service limit auditor --bytes":             "--bytes: a value is missing",
		"service limit auditor --requests -1":       "0 for no limit",
		"pull x y --streams --quiet":                `--streams: a value is missing before "--quiet"`,
		"cache queue x --zones":                     "--zones: a value is missing",
		"db purge --age -1h":                        "--age must not be negative",
		"replicate copy --from a --to b --stall -1": `--stall: expected duration but got "-1"`,
	} {
		if code, _, errs := runCommand(strings.Fields(line)...); code == 0 || !strings.Contains(errs, want) {
			t.Errorf("%s: exit code %d, %s", line, code, errs)
		}
	}
}

// Separators in properties and tags do not split them.
func TestPropertiesAndTagsAreNotSplit(t *testing.T) {
	var c cli
	k, err := kong.New(&c)
	testkit.Must(t, err)
	if _, err := k.Parse([]string{"push", "x", "-p", "a=b;c=d,e=f", "--property", "g=", "--tag", "h,i", "--tag", "j;k"}); err != nil {
		t.Fatal(err)
	}
	a := c.Push.attributes()
	tags, _ := a["tags"].([]string)
	if a["a"] != "b;c=d,e=f" || a["g"] != "" || strings.Join(tags, " ") != "h,i j;k" {
		t.Errorf("%q", a)
	}
}
