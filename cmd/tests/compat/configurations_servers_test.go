//go:build servers

package compat

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"maps"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// unusualFiles are configurations in forms that the documentation does not show. rules.yaml has the text after "POLICY".
var unusualFiles = map[string]string{
	"empty":              "",
	"only comments":      "# nothing\n",
	"JSON":               `{"log": {"level": "debug"}, "api": {"image_tag_quota": 5}}`,
	"Windows":            "\ufefflog:\r\n  level: debug\r\n",
	"marked document":    "%YAML 1.1\n---\nlog: {level: debug}\n...\n",
	"empty sections":     "log:\napi: {}\ncache: ~\n",
	"anchors":            "stores:\n  main: &s {type: file, path: a}\n  other: {<<: *s, path: b}\n",
	"old booleans":       "api: {delayed_delete: yes, show_image_direct_url: On}\nstores: {main: {type: file, path: a, cache: on}}",
	"numbers as texts":   "node: {name: 007, zone: 1e3}\nauth: {keystone: {password: 12345}}",
	"sizes and times":    "cache: {memory: {size: 300MB}, disk: {size: 1073741824}}\nlimits: {shutdown_grace: 1h30m}",
	"former keys":        "api: {enabled_import_methods: [web-download]}",
	"block text":         "stores:\n  main:\n    type: file\n    path: a\n    description: >-\n      two\n      lines\n",
	"policy as JSON":     "auth: {policy_file: rules.yaml}\nPOLICY" + `{"get_image": "role:admin or role:reader", "unknown": "@"}`,
	"policy of comments": "auth: {policy_file: rules.yaml}\nPOLICY#\"get_image\": \"\"\n",
}

// storeKeys are the keys that a store of each type needs.
var storeKeys = map[string]string{
	"file":  "path: other",
	"http":  `description: ""`,
	"s3":    "endpoint: 'http://127.0.0.1:1', bucket: b, access_key: a, secret_key: s",
	"swift": "auth_url: 'http://127.0.0.1:1/v3', user: 'p:u', key: k",
}

var (
	documentedList = regexp.MustCompile("(?m)^\\| `(auth|import|cors)\\.(\\w+)` \\| `\\[")
	exampleValue   = regexp.MustCompile(`(?m)^(  \w+:) +[^\s#].*`)
	yamlBlock      = regexp.MustCompile("(?s)```yaml\n(.*?)```")
)

// releasedFiles returns the configurations that the release ships or shows, and a store of each type with all its keys.
func (v versions) releasedFiles(t *testing.T) map[string]string {
	all := map[string]string{}
	for _, name := range []string{"glimpse.example.yaml", "cmd/packages/glimpse.yaml"} {
		all[name] = v.release.ReadFiles(t, name)
	}
	manual := v.release.ReadFiles(t, "docs/*.md")
	for i, m := range yamlBlock.FindAllStringSubmatch(manual, -1) {
		first, _, _ := strings.Cut(m[1], "\n")
		all[fmt.Sprintf("example %d of the manual (%s)", i+1, first)] = m[1]
	}
	for name, value := range map[string]string{"lists without a value": "", "empty lists": " []"} {
		all[name] = withAllLists(manual, value)
	}
	all["glimpse.example.yaml without values"] = exampleValue.ReplaceAllString(all["glimpse.example.yaml"], "$1")
	for kind, keys := range storeKeys {
		for _, m := range documentedStoreKeys(t, manual, kind) {
			if !strings.Contains(" "+keys, " "+m[1]+":") {
				keys += ", " + m[1] + ": " + m[2]
			}
		}
		all["store of the type "+kind] = "stores: {main: {type: file, path: images}, other: {type: " + kind + ", " + keys + "}}"
	}
	return all
}

// documentedStoreKeys returns the rows of the manual for a type of store. The groups are a key and its default.
func documentedStoreKeys(t *testing.T, manual, kind string) [][]string {
	t.Helper()
	_, table, _ := strings.Cut(manual, "\n### Type "+kind+"\n")
	table, _, _ = strings.Cut(table, "\n#")
	rows := regexp.MustCompile("(?m)^\\| `stores\\.ID\\.(\\w+)` \\| `([^`]*)` \\|").FindAllStringSubmatch(table, -1)
	if len(rows) == 0 {
		t.Errorf("the manual of the release has no keys of the store type %s", kind)
	}
	return rows
}

// withAllLists returns a configuration in which the documented keys with a list have this value.
func withAllLists(manual, value string) (text string) {
	written := map[string]bool{}
	for _, m := range documentedList.FindAllStringSubmatch(manual, -1) {
		if !written[m[1]] {
			text += m[1] + ":\n"
		}
		written[m[1]] = true
		text += "  " + m[2] + ":" + value + "\n"
	}
	return text
}

// compareConfigurations gives both versions the files that the release accepts. All keys must have the same values, also
// those that the files leave to their defaults.
func (v versions) compareConfigurations(t *testing.T) {
	all := v.releasedFiles(t)
	maps.Copy(all, unusualFiles)
	unused := testenv.NewGlimpse(t) // no test uses the default addresses
	for name, text := range all {
		dir := t.TempDir()
		text, policy, _ := strings.Cut(text, "POLICY")
		write(t, filepath.Join(dir, "glimpse.yaml"), text)
		write(t, filepath.Join(dir, "rules.yaml"), policy)
		args := []string{
			"--config", filepath.Join(dir, "glimpse.yaml"), "--set", "data_dir=" + dir,
			"--set", "listen.api=" + unused.API, "--set", "listen.ops=" + unused.Ops, "--set", "cluster.join=[]",
		}
		both := [2]facts{readConfiguration(t, v.programs[0], args)}
		if len(both[0]) == 1 {
			if strings.HasPrefix(name, "example") { // a part of a file, or a file of another program
				continue
			}
			t.Errorf("the release refuses the configuration %q", name)
		}
		both[1] = readConfiguration(t, v.programs[1], args)
		v.check(t, "configuration "+name, both)
	}
}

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

// readConfiguration returns the exit code of serve --check, and the values of the keys if the file can be read.
func readConfiguration(t *testing.T, program string, args []string) facts {
	code, _ := execute(t, program, append([]string{"serve", "--check"}, args...)...)
	found := facts{"serve --check": fmt.Sprint("exit code ", code)}
	code, archive := execute(t, program, append([]string{"support", "-"}, args...)...)
	if code != 0 {
		return found
	}
	unzipped, err := gzip.NewReader(strings.NewReader(archive))
	testkit.Must(t, err)
	files := tar.NewReader(unzipped)
	for name := ""; filepath.Base(name) != "config.txt"; {
		h, err := files.Next()
		testkit.Must(t, err)
		name = h.Name
	}
	text, err := io.ReadAll(files)
	testkit.Must(t, err)
	var path []string // the keys above an indented one
	for line := range strings.Lines(string(text)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), ":")
		depth := (len(line) - len(strings.TrimLeft(line, " "))) / 4
		path = append(path[:min(depth, len(path))], key)
		found[strings.Join(path, ".")] = fmt.Sprintf("%q", strings.TrimSpace(value))
	}
	return found
}
