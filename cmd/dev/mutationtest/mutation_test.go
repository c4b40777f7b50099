package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The test checks the form of all directives. `make mutation-test` runs them.
func TestDirectivesMatchCodeAndTests(t *testing.T) {
	all, err := findMutations("../../..")
	if err != nil {
		t.Error(err)
	}
	if len(all) == 0 {
		t.Error("the project has no directives")
	}
	tests := map[string]string{} // text of all tests by package
	for _, m := range all {
		text, ok := tests[m.testPackage]
		if !ok {
			files, err := filepath.Glob(filepath.Join("../../..", m.testPackage, "*_test.go"))
			if err != nil {
				t.Fatal(err)
			}
			for _, file := range files {
				b, err := os.ReadFile(file)
				if err != nil {
					t.Fatal(err)
				}
				text += string(b)
			}
			tests[m.testPackage] = text
		}
		name, _, _ := strings.Cut(m.test, "/")
		if !regexp.MustCompile(`(?m)^func ` + name + `\(`).MatchString(text) {
			t.Errorf("%s:%d: package %s has no test %s; name the test that fails without this code", m.file, m.line, m.testPackage, name)
		}
	}
}

func TestMutationsChangeNextLine(t *testing.T) {
	for _, c := range []struct{ directive, code, want string }{
		{"false TestA", "if err := f(); err != nil {\n}", "if err := f(); (err != nil) && false {\n}"},
		{"true TestA", "if a ||\nb {\n}", "if (a ||\nb) || true {\n}"},
		{"false TestA", "return a || b", "return (a || b) && false"},
		{"true a/b.TestA/x.y", "x := a == b", "x := (a == b) || true"},
		{"delete TestA", "f(func() {\n})", "if false {\nf(func() {\n})\n}"},
		{"delete TestA", "if a {\n}", "if false {\nif a {\n}\n}"},
		{"replace TestA b, c => 0", "f(a, b, c)", "f(a, 0)"},
		{"replace TestA .x =>", "f(a.x)", "f(a)"},
		{"false TestA\n//mutate:true TestB", "return a", "return (a) && false"},

		{"never TestA", "return a", "unknown mutation"},
		{"false", "return a", "not the name of a test"},
		{"false a", "return a", "not the name of a test"},
		{"false TestA b => c", "return b", "exactly the mutation replace"},
		{"replace TestA", "return b", "exactly the mutation replace"},
		{"replace TestA b", "return b", "OLD => NEW"},
		{"replace TestA c => d", "return b", "0 times"},
		{"replace TestA b => d", "f(b, b)", "2 times"},
		{"false TestA", "return a, b", "does not fit"},
		{"false TestA", "f()", "does not fit"},
		{"delete TestA", "x := 1", "does not fit"},
		{"delete TestA", "\nf()", "does not begin with a statement"},
	} {
		begin := "package p\n\nfunc F() {\n\t// An explanation.\n\t//mutate:" + c.directive + "\n\t"
		src := begin + c.code + "\n}\n"
		all, err := parseFile("p/p.go", []byte(src))
		got := ""
		if err != nil {
			got = err.Error()
		} else {
			got = src[:all[0].start] + all[0].newText + src[all[0].end:]
			c.want = begin + c.want + "\n}\n"
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s, %s:\n%s\nwant\n%s", c.directive, c.code, got, c.want)
		}
	}
}

func TestCaseConditionIsChanged(t *testing.T) {
	src := "package p\n\nfunc F() {\n\tswitch {\n\t//mutate:false q.TestA\n\tcase a && b, c:\n\t//mutate:false q.TestA\n\tcase a && b:\n\t}\n}\n"
	all, err := parseFile("p/p.go", []byte(src))
	if err == nil || !strings.Contains(err.Error(), "p/p.go:5: ") || len(all) != 1 {
		t.Fatal(all, err)
	}
	if m := all[0]; m.newText != "(a && b) && false" || m.testPackage != "q" || m.line != 7 {
		t.Errorf("%+v", m)
	}
}
