//go:build servers

package compat

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// execute runs a version of glimpse, and returns its exit code and its standard output.
func execute(t *testing.T, program string, args ...string) (code int, out string) {
	t.Helper()
	out, err := testenv.TryRun(t, nil, program, args...)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return exit.ExitCode(), out
	}
	testkit.Must(t, err)
	return 0, out
}

// Parts of the help texts.
var (
	commandLine = regexp.MustCompile(`(?m)^  ([a-z][a-z -]*[a-z])((?: [-<\[].*)?)$`)
	flagLine    = regexp.MustCompile(`(?m)^ +(?:(-\w), )?(--[\w\[\]-]+)(=\S+)?(?:  |$)`)
	variable    = regexp.MustCompile(`\(\$(\w+)\)`)
	placeholder = regexp.MustCompile(`<[\w-]+>|=[A-Z][A-Z:=,.]*`)
)

// compareFlags compares all commands with their arguments, flags, defaults and variables.
func (v versions) compareFlags(t *testing.T) {
	both := [2]facts{{}, {}}
	for i, program := range v.programs {
		_, commands, _ := strings.Cut(testenv.Run(t, nil, program, "help", "--all"), "\nCommands:")
		for _, c := range commandLine.FindAllStringSubmatch(commands, -1) {
			both[i][c[1]] = "takes" + placeholder.ReplaceAllString(c[2], "_")
			help := testenv.Run(t, nil, program, append(strings.Fields(c[1]), "--help")...)
			for _, f := range flagLine.FindAllStringSubmatch(help, -1) {
				both[i][c[1]+" "+f[2]] = "flag" + f[1] + placeholder.ReplaceAllString(f[3], "=_")
			}
			for _, name := range variable.FindAllStringSubmatch(help, -1) {
				both[i][c[1]+" $"+name[1]] = "variable"
			}
		}
	}
	v.check(t, "usage", both)
}

// Commands in the order in which an operator could run them. NODE stands for the configuration of a node, FRONT for
// that of a node in front of it, API and CACHE for their addresses, and DIR for a folder. ID9 is no image.
// Scripts read the output of the commands after "=", so it is compared, too.
const (
	withRunningNode = `
		=push DIR/data --id ID1 --name one --disk-format raw --endpoint API
		push DIR/data --id ID2 --name two --disk-format raw --streams 2 --endpoint API
		push DIR/data --id ID1 --disk-format raw --endpoint API
		push DIR/data --disk-format qcow2 --endpoint API
		push DIR/missing --endpoint API
		=pull one - --endpoint API
		=pull ID1 - --raw --verify-hash --endpoint API
		pull ID1 DIR/pulled --endpoint API
		pull ID1 DIR/missing/pulled --endpoint API
		pull ID9 DIR/pulled --endpoint API
		replicate compare --from API --to CACHE
		unknown
		db backup
		store list --unknown NODE
		version
		completion bash
		serve --check NODE
		serve --check --connect NODE
		serve --check --set unknown=1 NODE
		db sync NODE
		db version NODE
		db optimize NODE
		db check NODE
		db check --delete-unused NODE
		db backup DIR/backup NODE
		db backup DIR NODE
		db restore DIR/backup NODE
		db restore DIR/data NODE
		db claim NODE
		db purge --age 0s NODE
		db purge --age=-1s NODE
		db metadefs load DIR/namespace.json NODE
		db metadefs load DIR/data NODE
		db metadefs export DIR/export NODE
		db metadefs unload NODE
		db metadefs unload --yes NODE
		db remove NODE
		image restore ID9 NODE
		store list NODE
		store check NODE
		store check unknown NODE
		store copy --to spare ID1 NODE
		store copy --to spare ID1 NODE
		store copy --to unknown ID1 NODE
		store convert main ID1 NODE
		store verify spare NODE
		store verify main ID9 NODE
		store clean NODE
		db backup DIR/copied NODE
		cache queue ID2 NODE
		cache queue ID9 NODE
		cache pin ID1 NODE
		cache list NODE
		cache unpin ID2 NODE
		cache prune NODE
		cache verify NODE
		service list NODE
		service list unknown NODE
		service run reaper NODE
		service run unknown NODE
		service pause sweeper NODE
		service resume sweeper NODE
		service limit auditor --bytes 1MiB NODE
		=policy list NODE
		policy check --as reader get_image NODE
		policy check --as reader delete_image ID1 NODE
		policy check --as admin unknown NODE
		cluster status NODE
		cluster key list NODE
		cluster init --label other --dir DIR
		cluster init --label other --dir DIR
		top --once NODE
		support DIR/support.tar.gz NODE
		cache list FRONT
		cache queue ID1 FRONT
		cluster status FRONT
		store list FRONT
		adopt --no-connect -o DIR/adopted.yaml DIR/glance-api.conf
		adopt --no-connect -o DIR/adopted.yaml DIR/glance-api.conf
		adopt --unattended -o DIR/adopted.yaml DIR/glance-api.conf`

	withStoppedNode = `
		pull ID1 DIR/unreachable --give-up 1s --endpoint API
		top --once NODE
		cluster status NODE
		service list NODE
		cache list NODE
		cache remove ID1 NODE
		db restore DIR/backup NODE
		db restore DIR/backup --replace NODE
		db check NODE
		db restore DIR/copied --replace NODE
		db check NODE`

	withLostData = `
		db check NODE
		store verify spare NODE
		db remove --yes NODE
		store list NODE`
)

// site is a cluster of one version with a single member, and a node in front of it.
type site struct {
	node, front *testenv.Node
	dir         string
}

func startSite(t *testing.T, program string) site {
	s := site{dir: t.TempDir()}
	sets := testenv.MemberSettings(t, "n1", testenv.MariaDB(t), "", t.TempDir())
	sets = append(sets, "stores.spare.type=file", "stores.spare.shared=true", "stores.spare.path="+s.dir+"/spare")
	s.node = testenv.NewGlimpse(t, sets...)
	s.front = testenv.NewGlimpse(t, "registry.url="+s.node.URL(""))
	testkit.Must(t, os.Mkdir(s.dir+"/spare", 0o755))
	for name, text := range map[string]string{
		"data":           content,
		"namespace.json": `{"namespace": "N", "properties": {"p": {"title": "P", "type": "integer", "maximum": 8}}, "tags": [{"name": "t"}]}`,
		"glance-api.conf": "[DEFAULT]\nbind_host = 127.0.0.1\n[database]\nconnection = sqlite:///" + s.dir + "/glance.db\n" +
			"[glance_store]\nfilesystem_store_datadir = " + s.dir + "/spare\n",
	} {
		write(t, filepath.Join(s.dir, name), text)
	}
	for _, n := range []*testenv.Node{s.node, s.front} {
		n.SetBinary(program)
		n.Start()
	}
	return s
}

// runCommands returns the exit codes of the lines, and the output of those that begin with "=".
func (s site) runCommands(t *testing.T, lines string) facts {
	found := facts{}
	names := strings.NewReplacer(append(sequence{}.ids(), "DIR", s.dir, "API", s.node.URL(""), "CACHE", s.front.URL(""))...)
	for line := range strings.SplitSeq(strings.TrimSpace(lines), "\n") {
		line, withOutput := strings.CutPrefix(strings.TrimSpace(line), "=")
		var args []string
		for _, word := range strings.Fields(line) {
			if n := map[string]*testenv.Node{"NODE": s.node, "FRONT": s.front}[word]; n != nil {
				args = append(args, n.Args()...)
			} else {
				args = append(args, names.Replace(word))
			}
		}
		for found[line] != "" {
			line += " again"
		}
		code, out := execute(t, s.node.Binary(), args...)
		found[line] = fmt.Sprint("exit code ", code)
		t.Logf("exit code %d: %s", code, line)
		for text := range strings.Lines(out) {
			if withOutput {
				found[line+" prints "+strings.TrimSpace(text)] = "yes"
			}
		}
	}
	return found
}

// compareCommands compares exit codes, JSON and metrics.
func (v versions) compareCommands(t *testing.T) {
	sites := []site{startSite(t, v.programs[0]), startSite(t, v.programs[1])}
	collect := func(from func(site) facts) [2]facts { return [2]facts{from(sites[0]), from(sites[1])} }
	compare := func(subject, lines string) {
		v.check(t, subject, collect(func(s site) facts { return s.runCommands(t, lines) }))
	}
	compare("command", withRunningNode)
	// The list of services has the field "node" only after a run of the purger, which begins at a random time in the first minute.
	for _, s := range sites {
		execute(t, s.node.Binary(), append([]string{"service", "run", "purger"}, s.node.Args()...)...)
	}
	for subject, from := range map[string]func(site) facts{
		"JSON":   func(s site) facts { return s.readJSON(t) },
		"metric": func(s site) facts { return s.readMetrics(t) },
	} {
		// Some fields and series appear when background work has ended, so only a lasting difference counts.
		both, end := collect(from), time.Now().Add(30*time.Second)
		for len(v.findDifferences(subject, both)) > 0 && time.Now().Before(end) {
			time.Sleep(time.Second)
			both = collect(from)
		}
		v.check(t, subject, both)
	}
	for _, s := range sites {
		s.front.Stop()
		s.node.Stop()
	}
	compare("command without a node", withStoppedNode)
	for _, s := range sites {
		objects, err := filepath.Glob(s.dir + "/spare/00000000-*")
		testkit.Must(t, err)
		for _, file := range objects {
			testkit.Must(t, os.Remove(file))
		}
	}
	compare("command after a loss of data", withLostData)
}

func getText(t *testing.T, url string) string {
	t.Helper()
	resp, err := (&http.Client{Timeout: testenv.Limit}).Get(url)
	testkit.Must(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	testkit.Must(t, err)
	return string(text)
}

// readJSON returns the type of each field in the JSON of commands and of the operator API.
func (s site) readJSON(t *testing.T) facts {
	exported, err := os.ReadFile(s.dir + "/export/N.json")
	testkit.Must(t, err)
	texts := map[string]string{
		"db metadefs export":  string(exported),
		"top --json":          testenv.Run(t, nil, s.node.Binary(), append([]string{"top", "--json"}, s.node.Args()...)...),
		"top --json in front": testenv.Run(t, nil, s.node.Binary(), append([]string{"top", "--json"}, s.front.Args()...)...),
		"/v2/cache":           getText(t, s.node.URL("/v2/cache")),
	}
	for _, path := range []string{"/status.json", "/services", "/cluster", "/cache"} {
		texts[path] = getText(t, "http://"+s.node.Ops+path)
	}
	var services []struct{ Name string }
	testkit.Must(t, json.Unmarshal([]byte(texts["/services"]), &services))
	found := facts{}
	for _, service := range services {
		found["service "+service.Name] = "listed"
	}
	for name, text := range texts {
		var v any
		if err := json.Unmarshal([]byte(text), &v); err != nil {
			t.Fatalf("%s: %v: %.200s", name, err, text)
		}
		found.addTypes(name+" ", v)
	}
	return found
}

// addTypes adds the types of a JSON value and of its parts. All elements of a list have the same name.
func (f facts) addTypes(name string, v any) {
	switch v := v.(type) {
	case map[string]any:
		for key, part := range v {
			f.addTypes(name+"."+key, part)
		}
	case []any:
		for _, part := range v {
			f.addTypes(name+"[]", part)
		}
	}
	if v != nil || f[name] == "" {
		f[name] = fmt.Sprintf("%T", v)
	}
}

// Labels whose values dashboards don't rely on: the version, limits of buckets, and names of statements. The series
// of a service appear after its first run, so readJSON compares the names of the services.
var freeLabel = regexp.MustCompile(`\b(\w*version|le|op|service)="[^"]*"`)

// readMetrics returns the type of each metric, and its series without their values.
func (s site) readMetrics(t *testing.T) facts {
	found := facts{}
	for prefix, n := range map[string]*testenv.Node{"": s.node, "in front: ": s.front} {
		for line := range strings.Lines(getText(t, "http://"+n.Ops+"/metrics")) {
			if words := strings.Fields(line); slices.Index(words, "TYPE") == 1 {
				found[prefix+words[2]+" type"] = words[3]
			} else if strings.HasPrefix(line, "glimpse_") {
				found[prefix+freeLabel.ReplaceAllString(line[:strings.LastIndex(line, " ")], "$1")] = "series"
			}
		}
	}
	return found
}
