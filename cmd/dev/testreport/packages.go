package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
)

// goPackage is a package as go list describes it.
type goPackage struct {
	ImportPath, Dir                    string
	Imports, TestImports, XTestImports []string
}

// listPackages returns the packages in the order of the patterns.
func listPackages(tags, patterns []string) (packages []goPackage, err error) {
	args := append([]string{"list", "-tags", strings.Join(tags, ","), "-json=ImportPath,Dir,Imports,TestImports,XTestImports"}, patterns...)
	list := exec.Command("go", args...) //nolint:noctx // it only reads the source
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var p goPackage
		if err := d.Decode(&p); err != nil {
			return nil, fmt.Errorf("go list: %w", err)
		}
		packages = append(packages, p)
	}
	return packages, nil
}

// folder returns the path from the top of the project.
func (p goPackage) folder() string { return strings.TrimPrefix(p.ImportPath, module) }

// needs returns the import paths of the package, and of the packages that it or its tests use directly.
func (p goPackage) needs() []string {
	needs := slices.Concat([]string{p.ImportPath}, p.Imports, p.TestImports, p.XTestImports)
	if strings.HasPrefix(p.folder(), "cmd/tests/") { // these tests start the binary
		needs = append(needs, module+"cmd/glimpse")
	}
	return needs
}

// owners returns the import paths of the packages to which the files belong, in the order of the files. A file outside the
// folders of packages, such as embedded SQL, belongs to the nearest package above it.
func owners(packages []goPackage, files []string) (paths []string) {
	for _, file := range files {
		for dir := path.Dir(file); dir != "."; dir = path.Dir(dir) {
			if slices.ContainsFunc(packages, func(p goPackage) bool { return p.folder() == dir }) {
				paths = append(paths, module+dir)
				break
			}
		}
	}
	return reach(paths, nil)
}

// usersOf returns the packages that need one of the import paths directly, in the order of the paths.
func usersOf(packages []goPackage, paths []string) (users []goPackage) {
	seen := map[string]bool{}
	for _, needed := range paths {
		for _, p := range packages {
			if !seen[p.ImportPath] && slices.Contains(p.needs(), needed) {
				seen[p.ImportPath] = true
				users = append(users, p)
			}
		}
	}
	return users
}

// latestFirst sorts packages in the order of the changed files. Unchanged packages come last.
func latestFirst(packages []goPackage, files []string) {
	rank := map[string]int{}
	for i, owner := range owners(packages, files) {
		rank[owner] = i - len(files)
	}
	slices.SortStableFunc(packages, func(a, b goPackage) int { return rank[a.ImportPath] - rank[b.ImportPath] })
}
