package commands

import (
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"

	"github.com/alecthomas/kong"
)

func testParser() *kong.Kong {
	return newParser(&cli{}, os.Stdin, io.Discard, io.Discard, func(int) {})
}

func TestOverviewFitsOnScreenAndHasAllCommands(t *testing.T) {
	_, out, _ := runCommand("--help")
	lines := strings.Split(strings.TrimSuffix(out, "\n"), "\n")
	if len(lines) > 24 || slices.ContainsFunc(lines, func(line string) bool { return len(line) > 80 }) {
		t.Errorf("the overview is larger than 24 lines of 80 columns:\n%s", out)
	}
	for _, c := range testParser().Model.Children {
		if !c.Hidden && !strings.Contains(out, "\n  "+c.Name+" ") && !strings.Contains(overviewFooter, c.Name) {
			t.Errorf("commandGroups lacks %s", c.Name)
		}
	}
}

func TestHelpCommandEqualsHelpFlag(t *testing.T) {
	for line, want := range map[string]string{
		"": "Use images:", "db": "db metadefs load", "image list": "Examples:\n  glimpse image list",
		"serve": "--version", // the flag uses nodeCLI
	} {
		_, flag, _ := runCommand(strings.Fields(line + " --help")...)
		code, out, errs := runCommand(strings.Fields("help " + line)...)
		if code != 0 || errs != "" || out != flag || !strings.Contains(out, want) {
			t.Errorf("help %s: exit code %d\n%s%s", line, code, out, errs)
		}
	}
	if _, out, _ := runCommand("help", "--all"); !strings.Contains(out, "\n  store verify <store>") {
		t.Error(out)
	}
}

// commandInExample matches the arguments of each call in a line for a shell.
var commandInExample = regexp.MustCompile(`glimpse ([^|>#)]*)`)

func TestEachCommandHasValidExamples(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, file := range []string{"glimpse.yaml", "glance-api.conf", "records.backup", "ca.pem", "ca-key.pem"} {
		testkit.Must(t, os.WriteFile(file, nil, 0o600))
	}
	k := testParser()
	var commands []string
	for _, c := range k.Model.Leaves(true) {
		if commands = append(commands, c.Path()); len(examples[c.Path()]) == 0 {
			t.Errorf("examples.go lacks %s", c.Path())
		}
	}
	for command, lines := range examples {
		for _, line := range lines {
			if !slices.Contains(commands, command) || !strings.Contains(line, "glimpse "+command) {
				t.Errorf("%q is no example of a command %s", line, command)
			}
			for _, m := range commandInExample.FindAllStringSubmatch(line, -1) {
				args := strings.Fields(m[1])
				if strings.Contains(line, "xargs -r "+m[0]) {
					args = append(args, "argument")
				}
				if _, err := k.Parse(args); err != nil {
					t.Errorf("%s: %v", line, err)
				}
			}
		}
	}
}

// The help shows --flag=value for a default, and --flag=VALUE for a placeholder.
func TestNoPlaceholderLooksLikeADefault(t *testing.T) {
	upper := regexp.MustCompile(`^([A-Z]+[:=-]?)*$`)
	for _, c := range testParser().Model.Leaves(true) {
		for _, f := range c.Flags {
			if !upper.MatchString(f.PlaceHolder) {
				t.Errorf("%s: --%s=%s", c.Path(), f.Name, f.PlaceHolder)
			}
		}
	}
}

func TestMistakesGetThreeLines(t *testing.T) {
	for line, want := range map[string]string{
		"stauts":               `unknown command "stauts"; did you mean "glimpse cluster status"?`,
		"psuh file":            `mean "glimpse push"?`,
		"PULL a b":             `mean "glimpse pull"?`,
		"repl":                 `mean "glimpse replicate"?`,
		"images":               `mean "glimpse image list"?`,
		"ls":                   `mean "glimpse image list" or "glimpse store list"`,
		"image rm x":           `mean "glimpse image delete"?`,
		"image create":         `mean "glimpse push"?`,
		"cache lsit":           `mean "glimpse cache list"?`,
		"db help":              `mean "glimpse help"?`,
		"help cahce":           `mean "glimpse cache"?`,
		"xyzzy":                "unknown command \"xyzzy\"\n",
		"__complet":            "unknown command \"__complet\"\n",
		"db a=secret":          `"a=***"`,
		"serve a=secret":       "a=***",
		"push x --visibilty=a": `did you mean "--visibility"?`,
		"pull x":               `Run "glimpse pull --help"`,
		"pull x y z\x1b[31m":   "unexpected argument z",
	} {
		code, out, errs := runCommand(strings.Fields(line)...)
		isPlain := !strings.Contains(errs, "secret") && !strings.Contains(errs, "\x1b")
		if code != 2 || out != "" || strings.Count(errs, "\n") != 3 || !strings.Contains(errs, want) || !isPlain {
			t.Errorf("%s: exit code %d\n%s%s", line, code, out, errs)
		}
	}
	if code, _, errs := runCommand("cache"); code != 2 || !strings.Contains(errs, "cache unpin") {
		t.Errorf("exit code %d\n%s", code, errs)
	}
}

// complete returns the suggestions for a line whose words are separated by single spaces.
func complete(t *testing.T, line string) string {
	var words []string
	for _, s := range suggest(t.Context(), testParser().Model.Node, strings.Split(line, " ")) {
		words = append(words, s.word)
	}
	return strings.Join(words, " ")
}

func TestCompletionOffersValuesOfFlags(t *testing.T) {
	t.Chdir(t.TempDir())
	testkit.Must(t, os.WriteFile("c.yaml", []byte("default_store: b\nstores: {a: {type: file, path: a}, b: {type: file, path: b}}"), 0o600))
	for line, want := range map[string]string{
		"push --visibility p":             "private public",
		"push --visibility=s":             "--visibility=shared", // zsh and fish
		"push --visibility = s":           "shared",              // bash
		"push --visibility =":             "private shared community public",
		"push x --disk-format q":          "qcow2",
		"push --name = x --disk":          "--disk-format",
		"image list --status a":           "active",
		"serve --set listen.ap":           "listen.api=",
		"serve --set listen.api = 1":      "",
		"store copy --config c.yaml --to": "--to",
		"store check --config=c.yaml a ":  "a b",
		"help image s":                    "show",
		"pull x ":                         "",
	} {
		if got := complete(t, line); got != want {
			t.Errorf("%q: %q, want %q", line, got, want)
		}
	}
}

func TestCompletionOffersOnlyPlainNamesOfImages(t *testing.T) {
	s := startTestNode(t)
	for _, name := range []string{"debian-13", "debian-13", "de$(date)", "de b", "de\nb", "-de"} {
		s.create(imageapi.Record{"name": name})
	}
	inBash := strings.ReplaceAll(s.url, ":", " : ")
	for _, line := range []string{"pull --endpoint=" + s.url + " ", "image delete x --endpoint " + inBash + " d"} {
		var got string
		// On a busy machine, the Tab key may give up waiting for the node. Any other answer must be the right one.
		testkit.WaitUntil(t, "an answer within the time limit", func() bool {
			start := time.Now()
			got = complete(t, line)
			return got != "" || time.Since(start) < completionTimeout
		})
		if got != "debian-13" {
			t.Errorf("%q: %q", line, got)
		}
	}
}

func TestReportOfAdoptIsAlsoJSON(t *testing.T) {
	t.Chdir(t.TempDir())
	conf := "[database]\nconnection = sqlite:///glance.db\n[glance_store]\nfilesystem_store_datadir = images\n"
	testkit.Must(t, os.WriteFile("glance-api.conf", []byte(conf), 0o600))
	if code, out, _ := runCommand("adopt", "--no-connect", "--json", "glance-api.conf"); code != 2 || out != "" {
		t.Errorf("exit code %d: %s", code, out)
	}
	var out string
	captureStderr(t, func() { _, out, _ = runCommand("adopt", "--no-connect", "--json", "-o", "new.yaml", "glance-api.conf") })
	if rows := decode[[]map[string]any](t, out); len(rows) == 0 || rows[0]["kind"] != "action" || rows[0]["section"] != "paste_deploy" {
		t.Error(out)
	}
}

// An admin's list also has the images of the customers.
func TestNoExamplePassesOnImagesOfAllProjects(t *testing.T) {
	pages, err := filepath.Glob("../../../docs/*.md")
	testkit.Must(t, err)
	text := strings.Join(slices.Concat(slices.Collect(maps.Values(examples))...), "\n")
	for _, page := range append(pages, "../../../README.md") {
		content, err := os.ReadFile(page)
		testkit.Must(t, err)
		text += "\n" + string(content)
	}
	passedOn := regexp.MustCompile(`image list [^\n|]*(--ids|-f value)[^\n|]*[|)]`).FindAllString(text, -1)
	for _, list := range passedOn {
		if !strings.Contains(list, "--owner ") && !strings.Contains(list, "--project ") {
			t.Errorf("%q lacks --owner", list)
		}
	}
	if len(passedOn) == 0 {
		t.Error("the test has found no example")
	}
}
