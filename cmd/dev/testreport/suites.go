package main

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"

	"glimpse/cmd/dev/part"
)

// The suites. Together, quick and servers contain all tests that don't have the build tag long.
const (
	quick   = "quick"   // the tests that need only Go
	servers = "servers" // the tests that the build tags add
	long    = "long"    // the tests with the tag long, and those that GLIMPSE_LONG makes longer or gives a new seed
	all     = "all"     // all tests that exist with the build tags
)

// filter reduces a suite. The zero value keeps all tests.
type filter struct {
	only, except string // names of tests, separated by commas
	part         part.Part
}

func (f *filter) addFlags(flags *flag.FlagSet) {
	flags.StringVar(&f.only, "only", "", "run only the tests with these names, separated by commas")
	flags.Func("except", "leave out the tests with these names, separated by commas; can be repeated", func(names string) error {
		f.except += "," + names
		return nil
	})
	flags.Var(&f.part, "part", "run only a part of the tests, such as 2/5")
}

func (f filter) String() string {
	return fmt.Sprintf("-only=%s -except=%s -part=%s", f.only, f.except, f.part)
}

func (f filter) removes(test string) bool {
	has := func(names string) bool { return slices.Contains(strings.Split(names, ","), test) }
	return f.only != "" && !has(f.only) || has(f.except) || !f.part.Contains(test)
}

// selection contains the tests of one package that belong to a suite.
type selection struct {
	tests         []string
	withoutSQLite []string // the suite quick runs the subtest "sqlite" of these tests
}

// selectTests returns the tests of a suite in a folder.
func selectTests(suite, dir string, tags []string, f filter) (s selection, err error) {
	tagged, err := readPackage(dir, tags)
	tagged.tests = slices.DeleteFunc(tagged.tests, f.removes)
	if err != nil || suite == quick || suite == all {
		return selection{tests: tagged.tests}, err
	}
	if suite == long {
		short, err := readPackage(dir, slices.DeleteFunc(slices.Clone(tags), func(tag string) bool { return tag == long }))
		s.tests = slices.DeleteFunc(tagged.tests, func(name string) bool {
			return slices.Contains(short.tests, name) && !tagged.reaches(name, changedByLong, map[string]bool{})
		})
		return s, err
	}
	plain, err := readPackage(dir, nil)
	for _, name := range tagged.tests {
		switch {
		case !slices.Contains(plain.tests, name), tagged.needsCeph:
			s.tests = append(s.tests, name)
		case plain.reaches(name, []string{enginesFunction}, map[string]bool{}):
			s.tests = append(s.tests, name)
			s.withoutSQLite = append(s.withoutSQLite, name)
		}
	}
	return s, err
}

// flags returns the flags with which a test binary runs the selection.
func (s selection) flags() []string {
	oneOf := func(names []string) string { return "^(" + strings.Join(names, "|") + ")$" }
	flags := []string{"-test.run=" + oneOf(s.tests)}
	if len(s.withoutSQLite) > 0 {
		flags = append(flags, "-test.skip="+oneOf(s.withoutSQLite)+"/^sqlite$")
	}
	return flags
}

// plan returns the packages that have tests of the suite, in the order of the patterns, and the names of these tests.
func plan(suite string, tags, patterns []string, f filter) (packages, tests []string, err error) {
	args := append([]string{"list", "-find", "-tags", strings.Join(tags, ","), "-f", "{{.ImportPath}} {{.Dir}}"}, patterns...)
	list := exec.Command("go", args...) //nolint:noctx // it only reads the source
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		return nil, nil, fmt.Errorf("go list: %w", err)
	}
	for line := range strings.Lines(string(out)) {
		path, dir, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		s, err := selectTests(suite, dir, tags, f)
		if err != nil {
			return nil, nil, err
		}
		if len(s.tests) > 0 {
			packages = append(packages, path)
		}
		for _, name := range s.tests {
			tests = append(tests, testName(event{Package: path, Test: name}))
		}
	}
	for name := range strings.SplitSeq(f.only, ",") {
		if name != "" && !slices.ContainsFunc(tests, func(test string) bool { return strings.HasSuffix(test, "."+name) }) {
			return nil, nil, fmt.Errorf("the suite %s has no test %s, or another flag leaves it out", suite, name)
		}
	}
	if len(tests) == 0 {
		return nil, nil, fmt.Errorf("the suite %s has no tests in %s", suite, strings.Join(patterns, " "))
	}
	return packages, tests, nil
}

// execTests replaces this process with a test binary, which go test starts in the folder of its package. The flag -run
// of go test can't do this job, because it applies to all packages, and their tests may have equal names.
func execTests(suite string, tags, command []string, f filter) error {
	s, err := selectTests(suite, ".", tags, f)
	if err != nil {
		return err
	}
	command = append(command, s.flags()...)
	if suite == quick {
		// go test puts the folder with Go's own programs first. The tests find no other program, on any machine.
		onlyGo, _, _ := strings.Cut(os.Getenv("PATH"), ":")
		if err := os.Setenv("PATH", onlyGo); err != nil {
			return err
		}
	}
	return syscall.Exec(command[0], command, os.Environ())
}
