package main

import (
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

const lowTests = `package low

const size = 1

func fixture() int { return size }

func TestPlain() {}

func TestFixture() { fixture() }
`

func TestChangeSelectsTheTestsThatItAffects(t *testing.T) {
	t.Chdir(writeFiles(t, map[string]string{
		"go.mod":                  "module glimpse\n",
		"low/a.go":                "package low",
		"low/a_test.go":           lowTests,
		"low/a_servers_test.go":   "//go:build servers\n\npackage low; func TestServer()",
		"middle/a.go":             `package middle; import _ "glimpse/low"`,
		"middle/a_test.go":        `package middle; import _ "glimpse/kit"; func TestMiddle()`,
		"kit/a.go":                "package kit",
		"cmd/glimpse/a.go":        `package main; import _ "glimpse/middle"`,
		"cmd/tests/sys/a_test.go": "package sys; func TestBinary()",
		"other/a_test.go":         `package other; func TestOther(); func TestManual() { read("../docs/keys.md") }`,
	}))
	for _, c := range []struct{ name, files, former, stages string }{
		{"code", "low/a.go", "", "|Plain Fixture|Server|Middle Binary"},
		{"a removed file", "middle/gone.go", "", "|Middle||Binary"},
		{"an embedded file", "middle/sql/1.sql", "", "|Middle||Binary"},
		{"the latest change first", "middle/a.go low/a.go", "", "|Middle Plain Fixture|Server|Binary"},
		{"a tool of tests", "kit/a.go", "", "|||Middle"},
		{"data of tests", "low/testdata/x", "", "|Plain Fixture|Server|"},
		{"a page", "docs/keys.md low/README.md", "", "|Manual||"},
		{"a library", "go.mod", "", "|||Binary Plain Fixture Middle Other Manual"},
		{"a new test", "low/a_servers_test.go", "", "Server||Server|"},
		{"a changed test", "low/a_test.go", strings.Replace(lowTests, "{}", "{ x() }", 1), "Plain|Plain||"},
		{"a changed fixture", "low/a_test.go", strings.Replace(lowTests, "1", "10", 1), "|Fixture||"},
		{"moved tests", "low/a_test.go low/old_test.go", lowTests, "|||"},
	} {
		e, err := effectsOf(strings.Fields(c.files), c.former, []string{servers})
		testkit.Must(t, err)
		var stages []string
		for _, s := range e.stages() {
			p, err := e.planStage(s, map[string][]string{all: {servers}, servers: {servers}}[s.suite], filter{})
			testkit.Must(t, err)
			var tests []string
			for _, pkg := range p {
				tests = append(tests, pkg.tests...)
			}
			stages = append(stages, strings.ReplaceAll(strings.Join(tests, " "), "Test", ""))
		}
		if got := strings.Join(stages, "|"); got != c.stages {
			t.Errorf("%s: the stages have %s, want %s", c.name, got, c.stages)
		}
	}
}
