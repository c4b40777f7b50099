package policyfiles

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/proxy/access/policy"
)

// policyFolder is a folder with a policy file and a policy directory.
type policyFolder struct {
	t   *testing.T
	dir string
}

func (f policyFolder) path(name string) string { return filepath.Join(f.dir, name) }

func (f policyFolder) write(name, text string) {
	f.t.Helper()
	path := f.path(name)
	testkit.Must(f.t, os.MkdirAll(filepath.Dir(path), 0o755))
	testkit.Must(f.t, os.WriteFile(path, []byte(text), 0o600))
}

func (f policyFolder) remove(name string) {
	f.t.Helper()
	testkit.Must(f.t, os.RemoveAll(f.path(name)))
}

func (f policyFolder) open(sets ...string) (*Rules, error) {
	f.t.Helper()
	c, err := config.Load("", nil, append(sets, "data_dir="+f.dir))
	testkit.Must(f.t, err)
	return Open(c, slog.New(slog.DiscardHandler))
}

// allowsPublishing says whether a publisher may publish images, which the defaults allow
// to admins only.
func allowsPublishing(p *Rules) bool {
	return p.Engine().Allows("publicize_image", policy.Credentials{ProjectID: "p", Roles: []string{"publisher"}}, nil)
}

func TestLaterPolicyFilesOverrideEarlierOnes(t *testing.T) {
	f := policyFolder{t, t.TempDir()}
	for _, c := range []struct {
		name, text string
		want       bool
	}{
		{"other", "", false},
		{"policy.yaml", "publicize_image: role:publisher", true},
		{"policy.d/10.yaml", "publicize_image: '!'", false},
		{"policy.d/20.json", `{"publicize_image": "role:publisher"}`, true},
		{"policy.d/.30.yaml", "publicize_image: '!'", true},
		{"policy.d/40.yaml/file", "publicize_image: '!'", true},
	} {
		f.write(c.name, c.text)
		p, err := f.open()
		testkit.Must(t, err)
		if got := allowsPublishing(p); got != c.want {
			t.Errorf("with %s: got %v", c.name, got)
		}
	}
}

func TestFormerDefaultPolicyFileIsUsed(t *testing.T) {
	f := policyFolder{t, t.TempDir()}
	f.write("policy.json", `{"publicize_image": "role:publisher"}`)
	for _, c := range []struct {
		write, set string
		want       bool
	}{{"", "auth.policy_file=policy.yaml", true}, {"", "auth.policy_file=", false}, {"policy.yaml", "auth.policy_file=policy.yaml", false}} {
		if c.write != "" {
			f.write(c.write, "")
		}
		p, err := f.open(c.set)
		testkit.Must(t, err)
		if got := allowsPublishing(p); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestOnlyDefaultPolicyPathsMayBeMissing(t *testing.T) {
	f := policyFolder{t, t.TempDir()}
	if _, err := f.open("auth.policy_file=policy.yaml", "auth.policy_dirs=[policy.d]"); err != nil {
		t.Errorf("the default paths: %v", err)
	}
	if _, err := f.open("auth.policy_file="); err != nil {
		t.Errorf("no policy file: %v", err)
	}
	for set, path := range map[string]string{"auth.policy_file=polcy.yaml": "polcy.yaml", "auth.policy_dirs=[policy.d, /nowhere/rules]": "/nowhere/rules"} {
		if _, err := f.open(set); err == nil || !strings.Contains(err.Error(), path) {
			t.Errorf("%s: %v", set, err)
		}
	}
}

func TestRulesWithoutEffectAreLogged(t *testing.T) {
	f := policyFolder{t, t.TempDir()}
	p, err := f.open()
	testkit.Must(t, err)
	var out bytes.Buffer
	p.log = slog.New(slog.NewTextHandler(&out, nil))
	f.write("policy.yaml", "publicise_image: role:a\npublicize_image: rule:trusted\ntrusted: role:publisher")
	if err := p.Reload(); err != nil || !allowsPublishing(p) {
		t.Errorf("an unused rule: %v", err)
	}
	if !strings.Contains(out.String(), "level=WARN") || !strings.Contains(out.String(), "rules=publicise_image") {
		t.Errorf("the log does not name the rule: %s", &out)
	}
}

func TestPolicyFileMayBeYAMLOrJSON(t *testing.T) {
	f := policyFolder{t, t.TempDir()}
	for text, want := range map[string]string{
		"":                    "false",
		"# none":              "false",
		"---\n{}":             "false",
		"publicize_image:":    "true",
		"publicize_image: ''": "true",
		"{\n\t\"publicize_image\":\t\"role:publisher\"\n}":   "true",
		"publicize_image: []":                                "true",
		"publicize_image: [[]]":                              "false",
		"publicize_image: [role:a, role:publisher]":          "true",
		"publicize_image: [[role:a, role:publisher], ['!']]": "false",
		"publicize_image: [[role:publisher, '@'], role:a]":   "true",
		"a: '@'\npublicize_image: !\n":                       `publicize_image: YAML reads text after "!" as a tag`,
		"'publicize_image': ! # nobody":                      `publicize_image: YAML reads text after "!" as a tag`,
		"publicize_image: not !":                             "true",
		"publicize_image: true":                              `rule "publicize_image" must be text in quotes`,
		"publicize_image: [[1]]":                             `rule "publicize_image" must be text in quotes`,
		"- publicize_image":                                  "must consist of lines of the form",
		"publicize_image: role:a\npublicize_image: role:b":   "line 2",
		"publicise_image: role:a":                            "false",
		"publicize_image: !role:guest":                       "as a tag",
		"a: '@'\n---\npublicize_image: '!'":                  "more than one YAML document",
	} {
		f.write("policy.yaml", text)
		p, err := f.open()
		if err != nil {
			if !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "map[") {
				t.Errorf("%q: %v", text, err)
			}
			continue
		}
		if got := fmt.Sprint(allowsPublishing(p)); got != want {
			t.Errorf("%q: got %v, want %s", text, got, want)
		}
	}
}

func TestBrokenPolicyFileKeepsPreviousRules(t *testing.T) {
	f := policyFolder{t, t.TempDir()}
	f.write("policy.yaml", "publicize_image: role:publisher")
	f.write("policy.d/a.yaml", "")
	p, err := f.open()
	testkit.Must(t, err)
	for problem, change := range map[string]func(){
		"YAML":              func() { f.write("policy.yaml", "publicize_image: [") },
		"rule":              func() { f.write("policy.yaml", "publicize_image: role:admin or") },
		"missing file":      func() { f.remove("policy.yaml") },
		"missing directory": func() { f.remove("policy.d") },
	} {
		change()
		if err := p.Reload(); err == nil || !strings.Contains(err.Error(), f.dir) {
			t.Errorf("%s: the error does not name the path: %v", problem, err)
		}
		if !allowsPublishing(p) {
			t.Errorf("%s: the previous rules are gone", problem)
		}
		f.write("policy.d/a.yaml", "")
		f.write("policy.yaml", "publicize_image: role:publisher")
	}
	f.write("policy.yaml", "")
	if err := p.Reload(); err != nil || allowsPublishing(p) {
		t.Errorf("corrected rules are not used: %v", err)
	}
}

// As in Glance, a node starts with a rule that can't be evaluated, and refuses what needs it.
func TestNodeStartsWithRuleThatRefuses(t *testing.T) {
	f := policyFolder{t, t.TempDir()}
	f.write("policy.yaml", "publicize_image: role:publisher or\nget_images: role:publisher")
	p, err := f.open()
	if err == nil || !strings.Contains(err.Error(), `rule "publicize_image"`) {
		t.Errorf("the error does not name the rule: %v", err)
	}
	if allowsPublishing(p) || !p.Engine().Allows("get_images", policy.Credentials{ProjectID: "p", Roles: []string{"publisher"}}, nil) {
		t.Error("wrong decisions")
	}
}

func TestPropertyProtectionsAreReadAgain(t *testing.T) {
	f := policyFolder{t, t.TempDir()}
	if _, err := f.open("auth.property_protection_file=protect.conf"); err == nil || !strings.Contains(err.Error(), f.path("protect.conf")) {
		t.Errorf("a missing file: %v", err)
	}
	const section = "[%s]\ncreate = @\nread = @\nupdate = @\ndelete = @\n"
	f.write("protect.conf", fmt.Sprintf(section, "^a$"))
	p, err := f.open("auth.property_protection_file=protect.conf")
	testkit.Must(t, err)
	mayRead := func(name string) bool { return p.Engine().AllowsProperty(name, "read", policy.Credentials{}) }
	for _, text := range []string{"", "[(]\ncreate = @\nread = @\nupdate = @\ndelete = @\n", "[b]\nread = @\n", "[b\n"} {
		f.write("protect.conf", text)
		if err := p.Reload(); err == nil || !mayRead("a") || mayRead("b") {
			t.Errorf("%q: %v", text, err)
		}
	}
	f.write("protect.conf", fmt.Sprintf(section, "^b$"))
	if err := p.Reload(); err != nil || mayRead("a") || !mayRead("b") {
		t.Errorf("the new protections are not used: %v", err)
	}
}

func TestChangedPolicyFileIsAppliedWhenComplete(t *testing.T) {
	f := policyFolder{t, t.TempDir()}
	p, err := f.open()
	testkit.Must(t, err)
	var out bytes.Buffer
	p.log = slog.New(slog.NewTextHandler(&out, nil))
	var state policyState
	look := func() { state = p.check(state) }
	look()
	f.write("policy.yaml", "publicize_image: ''") // an editor has written half of the file
	look()
	if allowsPublishing(p) {
		t.Error("a file that changed just now is used")
	}
	f.write("policy.yaml", "publicize_image: 'role:admin'")
	look()
	look()
	if allowsPublishing(p) || strings.Count(out.String(), "level=INFO") != 1 {
		t.Errorf("the complete file is not used: %s", &out)
	}
	f.write("policy.yaml", "publicize_image: 'role:publisher'")
	look()
	look()
	if !allowsPublishing(p) {
		t.Error("a second change is not used")
	}
	out.Reset()
	f.write("policy.yaml", "publicize_image: (")
	for range 5 {
		look()
	}
	if !allowsPublishing(p) || strings.Count(out.String(), "level=ERROR") != 1 {
		t.Errorf("a broken file has to keep the rules and to cause one error: %s", &out)
	}
	out.Reset()
	f.remove("policy.yaml")
	for range 5 {
		look()
	}
	if !allowsPublishing(p) || strings.Count(out.String(), "level=ERROR") != 1 || !strings.Contains(out.String(), "start without the rules of this file") {
		t.Errorf("a missing file has to keep the rules, and the error has to say what a restart does: %s", &out)
	}
	f.write("policy.yaml", "publicize_image: '!'")
	look()
	look()
	if allowsPublishing(p) {
		t.Error("the corrected file is not used")
	}
}

// Reload puts the rules of changed files into force.
func (p *Rules) Reload() error {
	use, err := p.Prepare()
	if err == nil {
		use()
	}
	return err
}
