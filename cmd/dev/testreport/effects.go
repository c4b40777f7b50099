package main

import (
	"context"
	"slices"
	"strings"

	"glimpse/cmd/dev/change"
)

// effects says which tests a change can break.
type effects struct {
	packages []goPackage         // all, the latest change first
	touched  []string            // the import paths of the packages with changed files
	edited   map[string][]string // for each import path, the tests that are new or have a new text
	near     map[string][]string // the tests of changed packages, and those that use a changed fixture or name a changed file
	far      []goPackage         // the packages that depend on changed code, the nearest first
}

// findEffects compares the work tree with a commit.
func findEffects(ctx context.Context, since string, tags []string) (e effects, err error) {
	files, err := change.Files(ctx, ".", since)
	if err != nil {
		return e, err
	}
	formerTests, err := change.FormerText(ctx, ".", since, "*_test.go")
	if err != nil {
		return e, err
	}
	return effectsOf(files, formerTests, tags)
}

// effectsOf takes the changed files, the latest change first, and the former text of the test files among them.
func effectsOf(files []string, formerTests string, tags []string) (e effects, err error) {
	e.edited, e.near = map[string][]string{}, map[string][]string{}
	if e.packages, err = listPackages(tags, []string{"./..."}); err != nil {
		return e, err
	}
	latestFirst(e.packages, files)
	e.touched = owners(e.packages, files)
	var code, data, fileNames []string
	for _, file := range files {
		switch {
		case strings.Contains(file, "/testdata/"):
			data = append(data, file)
		case !strings.HasSuffix(file, "_test.go") && !strings.HasSuffix(file, ".md"):
			code = append(code, file)
		}
		if !strings.HasSuffix(file, ".go") {
			fileNames = append(fileNames, quoted(file))
		}
	}
	changed, importers := owners(e.packages, slices.Concat(code, data)), map[string][]string{}
	for _, p := range e.packages {
		source, err := readPackage(p.folder(), tags)
		if err != nil {
			return e, err
		}
		names := source.changedNames(files, formerTests)
		e.near[p.ImportPath] = source.testsUsing(slices.Concat(names, fileNames)...)
		if slices.Contains(changed, p.ImportPath) || slices.Contains(names, "TestMain") {
			e.near[p.ImportPath] = source.tests
		}
		e.edited[p.ImportPath] = slices.DeleteFunc(names, func(name string) bool { return !slices.Contains(source.tests, name) })
		for _, imported := range p.Imports {
			importers[imported] = append(importers[imported], p.ImportPath)
		}
	}
	e.far = usersOf(e.packages, reach(owners(e.packages, code), importers))
	if slices.Contains(files, "go.mod") {
		e.far = e.packages
	}
	return e, nil
}

// changedNames returns the names that the files declare with a new text. A declaration that has only moved is not among them.
func (p *testPackage) changedNames(files []string, former string) (names []string) {
	for _, file := range files {
		for _, d := range p.declarations {
			if d.file == file && !strings.Contains(former, d.text) {
				names = append(names, d.name)
			}
		}
	}
	return names
}
