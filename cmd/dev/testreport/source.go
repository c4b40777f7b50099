package main

import (
	"errors"
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const module = "glimpse/"

// testPackage describes the source of the tests of a package. Names are compared without their types, so a test may seem to use
// more than it does.
type testPackage struct {
	tests        []string
	declarations []declaration       // of the test files
	uses         map[string][]string // the names and strings in each declaration
	needsCeph    bool                // the tag ceph changes the code that is tested
}

// A declaration is a function, a type, a variable or a constant at the top level of a file.
type declaration struct{ file, name, text string }

var testFunction = regexp.MustCompile(`^(Test|Fuzz|Example)([^a-z]|$)`)

// readPackage reads the test files in a folder, and their packages of fixtures, whose names end in "test".
func readPackage(dir string, tags []string) (p testPackage, err error) {
	files, err := listFiles(dir, tags)
	if err != nil {
		return p, err
	}
	p.uses = map[string][]string{}
	p.needsCeph = slices.Contains(files.AllTags, "ceph") && slices.Contains(tags, "ceph")
	for _, name := range slices.Concat(files.TestGoFiles, files.XTestGoFiles) {
		if err := p.readFile(filepath.Join(dir, name)); err != nil {
			return p, err
		}
	}
	for _, imported := range slices.Concat(files.TestImports, files.XTestImports) {
		if folder, own := strings.CutPrefix(imported, module); own && strings.HasSuffix(folder, "test") {
			err = errors.Join(err, p.readFixtures(folder, tags))
		}
	}
	return p, err
}

func listFiles(dir string, tags []string) (*build.Package, error) {
	context := build.Default
	context.BuildTags, context.CgoEnabled = tags, true
	files, err := context.ImportDir(dir, 0)
	if none := (*build.NoGoError)(nil); errors.As(err, &none) {
		err = nil
	}
	return files, err
}

// readFixtures adds the declarations of another package, as PACKAGE.NAME.
func (p *testPackage) readFixtures(dir string, tags []string) error {
	files, err := listFiles(dir, tags)
	fixtures := testPackage{uses: map[string][]string{}}
	for _, name := range files.GoFiles {
		err = errors.Join(err, fixtures.readFile(filepath.Join(dir, name)))
	}
	prefix := files.Name + "."
	for name, uses := range fixtures.uses {
		for _, used := range uses {
			if token.IsIdentifier(used) {
				used = prefix + used
			}
			p.uses[prefix+name] = append(p.uses[prefix+name], used)
		}
	}
	return err
}

func (p *testPackage) readFile(name string) error {
	text, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	file, err := parser.ParseFile(token.NewFileSet(), name, text, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	ast.Inspect(file, func(n ast.Node) bool {
		var declared []*ast.Ident
		switch n := n.(type) {
		case *ast.FuncDecl:
			declared = append(declared, n.Name)
			if n.Recv == nil && testFunction.MatchString(n.Name.Name) && n.Name.Name != "TestMain" {
				p.tests = append(p.tests, n.Name.Name)
			}
		case *ast.TypeSpec:
			declared = append(declared, n.Name)
		case *ast.ValueSpec:
			declared = n.Names
		}
		for _, id := range declared {
			// The next byte belongs to the text, so that "n = 1" differs from the start of "n = 10".
			end := min(int(n.End()-file.FileStart)+1, len(text))
			p.declarations = append(p.declarations, declaration{name, id.Name, string(text[n.Pos()-file.FileStart : end])})
			p.uses[id.Name] = append(p.uses[id.Name], namesIn(n)...)
		}
		return declared == nil
	})
	return nil
}

func namesIn(code ast.Node) (names []string) {
	ast.Inspect(code, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.Ident:
			if n.Name != "_" {
				names = append(names, n.Name)
			}
		case *ast.BasicLit:
			if n.Kind == token.STRING {
				names = append(names, quoted(n.Value[1:len(n.Value)-1]))
			}
		case *ast.SelectorExpr:
			if x, ok := n.X.(*ast.Ident); ok {
				names = append(names, x.Name+"."+n.Sel.Name)
			}
		}
		return true
	})
	return names
}

// quoted returns the form of a string in testPackage.uses. Tests reach a file by various paths, so only the last element counts.
func quoted(text string) string { return `"` + path.Base(text) + `"` }

// testsUsing returns the tests that are or use one of the names, also through other declarations.
func (p *testPackage) testsUsing(names ...string) []string {
	users := map[string][]string{}
	for user, uses := range p.uses {
		for _, used := range uses {
			users[used] = append(users[used], user)
		}
	}
	reached := reach(names, users)
	return slices.DeleteFunc(slices.Clone(p.tests), func(test string) bool { return !slices.Contains(reached, test) })
}

// reach returns the start, and all names to which the edges lead from there, the nearest first. Each name appears once.
func reach(start []string, edges map[string][]string) (reached []string) {
	seen := map[string]bool{}
	for queue := slices.Clone(start); len(queue) > 0; queue = queue[1:] {
		if name := queue[0]; !seen[name] {
			seen[name] = true
			reached = append(reached, name)
			queue = append(queue, edges[name]...)
		}
	}
	return reached
}
