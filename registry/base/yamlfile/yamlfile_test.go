package yamlfile

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestUnclearFilesAreRefused(t *testing.T) {
	for text, want := range map[string]string{
		"a: !role:guest":                       "line 1: a: YAML reads",
		"a: !":                                 "line 1: a: YAML reads",
		"é: [x, !]":                            "yaml: ",
		"{é: ! , b: 1}":                        "line 1: é: YAML reads",
		"a:\n- b: ! c":                         "line 2: a.b: YAML reads",
		"a: !!null role:x":                     "line 1: a: YAML reads",
		"a: !!binary x":                        "not valid base64",
		"a: &x !":                              "line 1: a: YAML reads",
		"a: !!nul":                             "line 1: a: YAML reads",
		"!x a: b":                              "line 1: a: YAML reads",
		"a: !!python/object/apply:os.abort []": "line 1: a: YAML reads",
		"a: 1\n---\nb: 2":                      "more than one YAML document",
		"a: 1\n---\n---\nb: 2":                 "more than one YAML document",
		"a: 1\n---\n[":                         "more than one YAML document",
		"a: {b: 1, b: 2}":                      "line 1: a.b: the key is already set in line 1",
		"a: 1\n'a': 2":                         "line 2: a: the key is already set in line 1",
		"\xff\xfea\x00:\x00 \x00!\x00":         "line 1: a: YAML reads",
		"a: [":                                 "yaml: ",
	} {
		if _, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestSyntaxErrorHasItsLine(t *testing.T) {
	for text, want := range map[string]string{
		"a:\n\tb: 1":          "line 2: ",
		"a:\n- *.example.org": "line 2: ",
		"a: 1\nb: *c":         "line 2: unknown anchor",
		"@a":                  "line 1: yaml: ",
	} {
		if _, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestClearFilesAreAccepted(t *testing.T) {
	for _, text := range []string{
		"", "# nothing", "---\na: 1\n", "\ufeffa: 1\r\nb: 2\r\n", "a: '!'", `a: "!x"`, "a: not !", "a: b # !", "a: |\n  !x\n", "a: !!str 5",
		"x: &x {a: 1}\ny: {<<: *x, a: 2}", "{\n\t\"a\":\t\"!\"\n}", "a: 1\n...\n",
		"a: 1\n---", "---\na: 1\n---\n# end\n---\n", "---\n---\n", "a: !!null", "a: !!null ''", "a: !!null null", "a: !!timestamp 2026-01-01",
		"!!str a: b", "x: &x {a: 1}\ny:\n  !!merge <<: *x", "a: !!set {b, c}", "a: !!binary /w==",
	} {
		if _, err := Parse([]byte(text)); err != nil {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestBinaryValueIsItsText(t *testing.T) {
	if n, err := Parse([]byte("!!binary MDEyMw==")); err != nil || n.Value != "0123" || n.ShortTag() != "!!str" {
		t.Errorf("%+v, %v", n, err)
	}
}

func TestJSONIsReadAsJSON(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a.JSON")
	text := "\ufeff{\r\n\t\"a\\/b\": \"https:\\/\\/x \\\\/ \\u00e9 \\ud83d\\ude00 \\\"\"}"
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := ReadObject(path); err != nil || got["a/b"] != `https://x \/ é 😀 "` {
		t.Errorf("%q, %v", got, err)
	}
}

func TestErrorOfJSONQuotesNothing(t *testing.T) {
	for text, want := range map[string]string{
		"{\n\"password\": hunter2}":           "line 2: not valid JSON",
		"{\n\"password\": \"a\\hunter2\"}":    "line 2: not valid JSON",
		"{\"hunter2\": 1,\n\n\"hunter2\": 2}": "line 3: the key is already set",
		`"hunter2"`:                           `the file must have the form {"key": value}`,
	} {
		if err := DecodeJSON([]byte(text), new(map[string]any)); err == nil || err.Error() != want {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestEmptyJSONFileHasNoKeys(t *testing.T) {
	var keys map[string]any
	if err := DecodeJSON([]byte("\r\n"), &keys); err != nil || keys != nil {
		t.Errorf("got %v, %v", keys, err)
	}
}

func FuzzParse(f *testing.F) {
	f.Add(`{"a\/b": ["x", {"c": "\ud83d\ude00"}]}`)
	f.Add("a: &x [1, *x]\nb: !!str 5\n---\n")
	f.Fuzz(func(t *testing.T, text string) {
		_ = DecodeJSON([]byte(text), new(any))
		n, err := Parse([]byte(text))
		if err != nil || n == nil {
			return
		}
		var v any
		_ = n.Decode(&v)
	})
}
