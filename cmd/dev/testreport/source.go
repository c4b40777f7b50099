package main

import (
	"errors"
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
)

// testPackage describes the source of the tests of a package.
type testPackage struct {
	tests     []string
	uses      map[string][]string // the names in each function of the test files
	needsCeph bool                // the tag ceph changes the code that is tested
}

var testFunction = regexp.MustCompile(`^(Test|Fuzz|Example)([^a-z]|$)`)

const enginesFunction = "testenv.Engines"

const longVariable = `"GLIMPSE_LONG"`

// changedByLong is the code that depends on GLIMPSE_LONG. testkit.Bytes is missing, because other random bytes test nothing new.
var changedByLong = []string{longVariable, "testkit.Seed", "testkit.Rand", "testkit.Property"}

func readPackage(dir string, tags []string) (p testPackage, err error) {
	context := build.Default
	context.BuildTags, context.CgoEnabled = tags, true
	files, err := context.ImportDir(dir, 0)
	if none := (*build.NoGoError)(nil); err != nil && !errors.As(err, &none) {
		return p, err
	}
	p.uses = map[string][]string{}
	p.needsCeph = slices.Contains(files.AllTags, "ceph") && slices.Contains(tags, "ceph")
	for _, name := range slices.Concat(files.TestGoFiles, files.XTestGoFiles) {
		if err := p.readFile(filepath.Join(dir, name)); err != nil {
			return p, err
		}
	}
	return p, nil
}

func (p *testPackage) readFile(path string) error {
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	for _, d := range file.Decls {
		if f, ok := d.(*ast.FuncDecl); ok {
			p.add(f)
		}
	}
	return nil
}

func (p *testPackage) add(f *ast.FuncDecl) {
	name := f.Name.Name
	if f.Recv == nil && testFunction.MatchString(name) && name != "TestMain" {
		p.tests = append(p.tests, name)
	}
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.Ident:
			p.uses[name] = append(p.uses[name], n.Name)
		case *ast.BasicLit:
			if n.Value == longVariable {
				p.uses[name] = append(p.uses[name], n.Value)
			}
		case *ast.SelectorExpr:
			if x, ok := n.X.(*ast.Ident); ok {
				p.uses[name] = append(p.uses[name], x.Name+"."+n.Sel.Name)
			}
		}
		return true
	})
}

// reaches reports whether a function uses one of the targets, also through other functions of the test files.
func (p *testPackage) reaches(function string, targets []string, seen map[string]bool) bool {
	if seen[function] {
		return false
	}
	seen[function] = true
	return slices.Contains(targets, function) ||
		slices.ContainsFunc(p.uses[function], func(name string) bool { return p.reaches(name, targets, seen) })
}
