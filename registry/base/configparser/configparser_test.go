package configparser

import (
	"strings"
	"testing"
)

// samples contains files as people write them.
var samples = []string{
	"[a]\nx = 1\n", "[a]\nx=1\n  # old\ny : 2\n", "[a]\nx = 1,\n  # old\n  2\n  ; older\n\n\n", "[a]\r\nX = 1\r\n\r\n\tmore\r\n[b]\r\n",
	"[DEFAULT]\nk = d\n[a]\nx = %(K)s%%\n[b]\nk = b\nx = %(k)s\n", "[a]\n  x = 1\n  y = 2\n", "[a]\n  x = 1\n y = 2\n", "[a] # note\nx = 1 # 2 ; 3\n",
	"[a]\nx =\n\n  1\n\n  2\n\n\ny =\n", "[a]\nx = '1'\ny = \"a\" b\n", "[a]\nx\n", "x = 1\n", "[a]\nx = 1\nX = 2\n", "[a]\n[a]\n", "[a\nx = 1\n", "[]\nx = 1\n",
	"[a]\nx = %(y)s\n", "[a]\nx = %(x)s\n", "[a]\n = 1\n", "", "# [a]\n", "[^x_[a-z]]\nx = @\n", "[a]\nx = 1\n  [b]\n  y = 2\n", "[a]\nx = 1\n[b]\n  y = 2\n", "[DEFAULT]\n[DEFAULT]\nx = 1\n[a]\n",
	"[a]\nx = a=b:c\ny: d=e\n", "  [a]\nx = 1\n", "[a]\n  x = 1\n# c\n    2\n",
}

// read returns the values of all sections, or nil for a file with a mistake.
func read(text string) map[string]map[string]string {
	f, err := Parse(text, nil)
	if err != nil {
		return nil
	}
	all := map[string]map[string]string{}
	for _, s := range f.Sections {
		all[s.Name] = map[string]string{}
		for _, name := range append(s.Names(), f.defaults.Names()...) {
			v, _, err := s.Get(name)
			if err != nil {
				return nil
			}
			all[s.Name][name] = v
		}
	}
	return all
}

func TestSinglePercentSignMeansItself(t *testing.T) {
	if got := read("[a]\nx = 5%d%%%(y\n")["a"]["x"]; got != "5%d%%(y" {
		t.Errorf("got %q", got)
	}
}

func TestErrorsNameTheLineWithoutItsText(t *testing.T) {
	for text, line := range map[string]string{
		"S3cret = 1": "line 1", "[a]\n\nS3cret": "line 3", "[S3cret]\n[S3cret]": "line 2", "[a]\nS3cret = 1\nS3cret = 2": "line 3: line 2",
	} {
		if _, err := Parse(text, nil); err == nil || !strings.Contains(err.Error(), line) || strings.Contains(err.Error(), "S3cret") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, text := range samples {
		f.Add(text)
	}
	f.Add("[a]\na = %(b)s%(b)s%(b)s\nb = %(c)s%(c)s%(c)s\nc = %(a)s")
	f.Fuzz(func(t *testing.T, text string) {
		for name, section := range read(text) {
			if name == "" || section == nil {
				t.Errorf("%q has a section without a name", text)
			}
		}
	})
}
