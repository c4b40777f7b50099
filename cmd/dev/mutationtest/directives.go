package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const prefix = "//mutate:"

// A mutation is a directive in a source file, with the change that it describes.
type mutation struct {
	file string // relative to the module's root
	line int    // line of the directive
	kind string // false, true, delete or replace

	testPackage string // folder, relative to the module's root
	test        string // pattern for go test -run

	start, end int // byte range of the file that changes
	newText    string
	function   *function // contains the range; nil for a constant or a variable of the package
	needsCeph  bool
}

func (m mutation) String() string {
	return fmt.Sprintf("%s:%d %s %s.%s", m.file, m.line, m.kind, m.testPackage, m.test)
}

// findMutations returns the mutations in all source files. The error names each invalid directive.
func findMutations(root string) ([]mutation, error) {
	var all []mutation
	var errs []error
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			if path != root && strings.HasPrefix(d.Name(), ".") {
				return filepath.SkipDir
			}
			return nil
		}
		if !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return nil
		}
		src, err := os.ReadFile(path)
		if err != nil || !bytes.Contains(src, []byte(prefix)) {
			return err
		}
		file, err := filepath.Rel(root, path)
		if err != nil {
			return err
		}
		found, err := parseFile(filepath.ToSlash(file), src)
		all = append(all, found...)
		errs = append(errs, err)
		return nil
	})
	return all, errors.Join(append(errs, err)...)
}

func parseFile(file string, src []byte) ([]mutation, error) {
	fset := token.NewFileSet()
	tree, err := parser.ParseFile(fset, file, src, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	var all []mutation
	var errs []error
	for _, group := range tree.Comments {
		for _, comment := range group.List {
			text, ok := strings.CutPrefix(comment.Text, prefix)
			if !ok {
				continue
			}
			m, err := parseDirective(file, text)
			m.line = fset.Position(comment.Pos()).Line
			if err == nil {
				err = m.locate(fset.File(tree.Pos()), tree, src, fset.Position(group.End()).Line+1)
			}
			if err != nil {
				errs = append(errs, fmt.Errorf("%s:%d: %w", file, m.line, err))
				continue
			}
			m.function = findFunction(fset.File(tree.Pos()), tree, src, m.start)
			m.needsCeph = bytes.HasPrefix(src, []byte("//go:build ceph\n"))
			all = append(all, m)
		}
	}
	return all, errors.Join(errs...)
}

// The package is missing for a test in the package of the source file.
var testPattern = regexp.MustCompile(`^(?:([a-z0-9/]+)\.)?(Test\w+(?:/\S+)?)$`)

// parseDirective parses the text after the prefix. For the kind "replace", newText is the pair of texts.
func parseDirective(file, text string) (mutation, error) {
	kind, rest, _ := strings.Cut(text, " ")
	test, change, _ := strings.Cut(strings.TrimSpace(rest), " ")
	m := mutation{file: file, kind: kind, newText: change}
	if !slices.Contains([]string{"false", "true", "delete", "replace"}, kind) {
		return m, fmt.Errorf("unknown mutation %q: use false, true, delete or replace", kind)
	}
	if (kind == "replace") != (change != "") {
		return m, errors.New("exactly the mutation replace has a text after the test: OLD => NEW")
	}
	parts := testPattern.FindStringSubmatch(test)
	if parts == nil {
		return m, fmt.Errorf("%q is not the name of a test: use TestName or package/path.TestName", test)
	}
	m.testPackage, m.test = cmp.Or(parts[1], filepath.ToSlash(filepath.Dir(file))), parts[2]
	return m, nil
}

// locate finds the text that the mutation changes. line is the line below the comment.
func (m *mutation) locate(f *token.File, tree *ast.File, src []byte, line int) error {
	if line > f.LineCount() {
		return errors.New("no code follows the directive")
	}
	if m.kind == "replace" {
		return m.locateText(f, src, line)
	}
	s := findStatement(f, tree, line)
	if s == nil {
		return errors.New("the next line does not begin with a statement: use replace")
	}
	var node ast.Node = s
	format := "if false {\n%s\n}"
	if m.kind != "delete" {
		node = findCondition(s)
		format = map[string]string{"false": "(%s) && false", "true": "(%s) || true"}[m.kind]
	}
	if node == nil || m.kind == "delete" && !canDelete(s) {
		return fmt.Errorf("the mutation %s does not fit the next statement: use replace", m.kind)
	}
	m.start, m.end = f.Offset(node.Pos()), f.Offset(node.End())
	m.newText = fmt.Sprintf(format, src[m.start:m.end])
	return nil
}

// locateText finds the old text of the mutation "replace", which is in the line once.
func (m *mutation) locateText(f *token.File, src []byte, line int) error {
	oldText, newText, ok := strings.Cut(m.newText, "=>")
	if !ok {
		return errors.New("the mutation replace needs a text of the form OLD => NEW")
	}
	oldText = strings.TrimSpace(oldText)
	start := f.Offset(f.LineStart(line))
	code, _, _ := bytes.Cut(src[start:], []byte("\n"))
	if n := strings.Count(string(code), oldText); n != 1 {
		return fmt.Errorf("the next line contains the text %q %d times, want once", oldText, n)
	}
	m.start = start + strings.Index(string(code), oldText)
	m.end = m.start + len(oldText)
	m.newText = strings.TrimSpace(newText)
	return nil
}

func findStatement(f *token.File, tree *ast.File, line int) ast.Stmt {
	var found ast.Stmt
	ast.Inspect(tree, func(n ast.Node) bool {
		if s, ok := n.(ast.Stmt); ok && found == nil && f.Line(s.Pos()) == line {
			if _, isBlock := s.(*ast.BlockStmt); !isBlock {
				found = s
			}
		}
		return found == nil
	})
	return found
}

// findCondition returns the condition of an if or a case, or the only value that is returned or assigned, else nil.
func findCondition(s ast.Stmt) ast.Node {
	var list []ast.Expr
	switch s := s.(type) {
	case *ast.IfStmt:
		return s.Cond
	case *ast.CaseClause:
		list = s.List
	case *ast.ReturnStmt:
		list = s.Results
	case *ast.AssignStmt:
		list = s.Rhs
	}
	if len(list) != 1 {
		return nil
	}
	return list[0]
}

// canDelete reports whether the code around the statement compiles without it.
func canDelete(s ast.Stmt) bool {
	switch s := s.(type) {
	case *ast.CaseClause, *ast.CommClause, *ast.DeclStmt, *ast.LabeledStmt:
		return false
	case *ast.AssignStmt:
		return s.Tok != token.DEFINE
	}
	return true
}
