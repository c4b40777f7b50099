package archtest

import (
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	// programArgument is the position of the program among the arguments of a function.
	programArgument = map[string]int{"Command": 0, "CommandContext": 1, "LookPath": 0}
	installedPath   = regexp.MustCompile(`^"(/usr(/local)?)?/s?bin/[\w.-]+"$`)
	rootCondition   = regexp.MustCompile(`^\w+\.Gete?uid\(\) [!=]= 0$`)
)

// findNeeds returns the code that needs another program or root.
func findNeeds(file *ast.File) (found []ast.Expr) {
	ast.Inspect(file, func(n ast.Node) bool {
		e, ok := n.(ast.Expr)
		if ok && needsMoreThanGo(e) {
			found = append(found, e)
			return false
		}
		return true
	})
	return found
}

func needsMoreThanGo(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.BasicLit:
		return installedPath.MatchString(e.Value)
	case *ast.BinaryExpr:
		return rootCondition.MatchString(types.ExprString(e))
	case *ast.CallExpr:
		from, function, _ := strings.Cut(types.ExprString(e.Fun), ".")
		if i, ok := programArgument[function]; ok && strings.HasSuffix(from, "exec") && i < len(e.Args) {
			program, ok := e.Args[i].(*ast.BasicLit)
			return ok && program.Value != `"go"`
		}
		return function == "Mount" && (from == "unix" || from == "syscall")
	}
	return false
}

// isTestCode also accepts the helpers that the system tests share.
func isTestCode(path string) bool {
	return strings.HasSuffix(path, "_test.go") || strings.Contains(path, "/systest/") && filepath.Ext(path) == ".go"
}

// Two more guards work while the tests run: testenv refuses to start other programs, and make test removes them from PATH.
func TestTestsWithoutTagNeedOnlyGo(t *testing.T) {
	checked := 0
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && path != root && (d.Name() == "bin" || d.Name()[0] == '.') {
			return fs.SkipDir
		}
		if err != nil || !isTestCode(path) {
			return err
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		named := strings.HasSuffix(path, "_servers_test.go") || strings.HasSuffix(path, "_servers.go")
		if named != strings.HasPrefix(string(text), "//go:build servers\n") {
			t.Errorf("%s: exactly the files NAME_servers_test.go begin with the line //go:build servers", path)
		}
		if plain, err := build.Default.MatchFile(filepath.Split(path)); err != nil || !plain {
			return err
		}
		checked++
		positions := token.NewFileSet()
		file, err := parser.ParseFile(positions, path, text, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for _, e := range findNeeds(file) {
			t.Errorf("%s: %s needs another program or root. Move the test to a file NAME_servers_test.go that begins with "+
				"//go:build servers", positions.Position(e.Pos()), types.ExprString(e))
		}
		return nil
	})
	if err != nil || checked < 100 {
		t.Errorf("checked %d files, %v", checked, err)
	}
}

func TestNeedsOfTestsAreDetected(t *testing.T) {
	for code, want := range map[string]int{
		`exec.Command("curl")`:                    1,
		`osexec.CommandContext(ctx, "./build")`:   1,
		`python := "/usr/bin/python3"`:            1,
		`if os.Geteuid() != 0 {}`:                 1,
		`unix.Mount("tmpfs", dir, "", 0, "")`:     1,
		`exec.Command("go", "list")`:              0,
		`exec.Command(testenv.Binary(t), "pull")`: 0,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package a; func f() {"+code+"}", 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(findNeeds(file)); got != want {
			t.Errorf("%s: %d findings, want %d", code, got, want)
		}
	}
}
