// Command mutationtest checks that tests notice when important code is missing. A
// directive above a line of code names a test and a small change of that line:
//
//	//mutate:false TestName                the condition of the next if or case is false;
//	                                       also the only value of a return or an assignment
//	//mutate:true TestName                 the same condition is true
//	//mutate:delete TestName               the next statement is not executed
//	//mutate:replace TestName OLD => NEW   the text OLD in the next line becomes NEW
//
// The command builds the product with one change at a time. The named test must then fail.
// For a test in another package, its folder precedes the name: proxy/operations.TestName. The
// name can have subtests, as for go test -run.
//
// With -since, the command tries only the files that differ from a commit, beginning with the latest change. So the order is
// fixed for each commit, and a time limit skips the oldest changes, which earlier runs have tried.
package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"glimpse/cmd/dev/part"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	var o options
	flag.DurationVar(&o.within, "within", 0, "start no mutation after this time; without -since, the order is random then. 0 runs all")
	flag.StringVar(&o.since, "since", "", "run only the mutations in files that have changed since this commit, the latest change first")
	flag.Var(&o.part, "part", "run only a part of the mutations, such as 2/5")
	flag.BoolVar(&o.list, "list", false, "print the mutations and run none")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "usage: mutationtest [flags] [PATTERN...]\nA pattern selects mutations by their text in -list.")
		flag.PrintDefaults()
	}
	flag.Parse()
	if err := run(ctx, os.Stdout, flag.Args(), o); err != nil {
		fmt.Fprintln(os.Stderr, "mutationtest:", err)
		os.Exit(1)
	}
}

type options struct {
	within time.Duration
	since  string
	part   part.Part
	list   bool
}

func run(ctx context.Context, out io.Writer, patterns []string, o options) error {
	selected, err := regexp.Compile(strings.Join(patterns, "|")) // matches all without a pattern
	if err != nil {
		return err
	}
	all, err := findMutations(".")
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "glimpse-mutation-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	switch {
	case o.since != "":
		files, err := changedFiles(ctx, ".", o.since)
		if err != nil {
			return err
		}
		all = inOrderOf(files, all)
	case o.within > 0:
		rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	}
	// Without the number of the line, a mutation stays in its part when the file changes.
	all = slices.DeleteFunc(all, func(m mutation) bool { return !o.part.Contains(m.file + " " + m.test) })
	begin := time.Now()
	count, failures := 0, 0
	for _, m := range all {
		if !selected.MatchString(m.String()) {
			continue
		}
		if o.within > 0 && time.Since(begin) > o.within {
			fmt.Fprintf(out, "the time limit of %s ends the run\n", o.within)
			break
		}
		count++
		if o.list {
			fmt.Fprintln(out, m)
			continue
		}
		start := time.Now()
		result := "ok, the test fails"
		if err := m.run(ctx, dir); errors.Is(err, errTimeout) {
			result = "ok, but " + err.Error()
		} else if err != nil {
			result = "ERROR: " + err.Error()
			failures++
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		fmt.Fprintf(out, "%s: %s (%.1f s)\n", m, result, time.Since(start).Seconds())
	}
	switch {
	case count == 0 && (len(patterns) > 0 || o.part.Of > 0):
		return errors.New("no mutation matches the pattern and the part; -list prints all")
	case failures > 0:
		return fmt.Errorf("%d of %d mutations are not detected by their test", failures, count)
	case !o.list:
		fmt.Fprintf(out, "the tests detected %d mutations of %d\n", count, len(all))
	}
	return nil
}

// writeOverlay returns a file in dir for the option -overlay of go build. The build then uses text instead of the source file.
func writeOverlay(dir, file, text string) (string, error) {
	source, err := filepath.Abs(file)
	if err != nil {
		return "", err
	}
	changed, overlay := filepath.Join(dir, "changed.go"), filepath.Join(dir, "overlay.json")
	b, err := json.Marshal(map[string]any{"Replace": map[string]string{source: changed}})
	return overlay, errors.Join(err, os.WriteFile(changed, []byte(text), 0o600), os.WriteFile(overlay, b, 0o600))
}

// errTimeout counts as a failed test, because many mutations make a test wait for ever. But a slow test has the same result.
var errTimeout = errors.New("the test only ran out of time")

// run runs the test with the changed code. It returns an error unless the test fails.
func (m mutation) run(ctx context.Context, dir string) error {
	src, err := os.ReadFile(m.file)
	if err != nil {
		return err
	}
	changed := string(src[:m.start]) + m.newText + string(src[m.end:])
	file, err := writeOverlay(dir, m.file, changed)
	if err != nil {
		return err
	}
	// The overlay also applies to the binaries that system tests build. With CI=true, a missing server would fail the test,
	// and the mutation would count as detected.
	env := append(os.Environ(), "CI=", "GOFLAGS="+os.Getenv("GOFLAGS")+" -overlay="+file)
	tags := "-tags=servers,netgo,osusergo"
	if bytes.HasPrefix(src, []byte("//go:build ceph\n")) {
		ceph, err := exec.CommandContext(ctx, ".ci/ceph-tags").Output()
		if err != nil || len(ceph) == 0 {
			return errors.New("librbd or a C compiler is missing; make test-deps installs them")
		}
		tags, env = tags+","+strings.Join(strings.Fields(string(ceph)), ","), append(env, "CGO_ENABLED=1")
	}
	if strings.HasPrefix(m.testPackage, "cmd/tests/") { // otherwise the compiler could use up the time of the test, and so make it fail
		if out, err := goTool(ctx, env, "build", tags, "-ldflags=-s", "-o", os.DevNull, "./cmd/glimpse"); err != nil {
			return fmt.Errorf("the changed code does not compile: %s", out)
		}
	}
	out, err := goTool(ctx, env, "test", tags, "-v", "-vet=off", "-count=1", "-timeout=40s", "-run", m.test, "./"+m.testPackage)
	switch {
	case bytes.Contains(out, []byte("[build failed]")):
		return fmt.Errorf("the changed code does not compile: %s", out)
	case bytes.Contains(out, []byte("no tests to run")):
		return errors.New("the test does not exist")
	case err == nil && bytes.Contains(out, []byte("--- SKIP")):
		return errors.New("the test was skipped; make test-deps installs the servers that tests need")
	case err == nil:
		return errors.New("THE TEST PASSES; it must check this code")
	case bytes.Contains(out, []byte("panic: test timed out")) && !bytes.Contains(out, []byte("--- FAIL")):
		return errTimeout
	case bytes.Contains(out, []byte("--- FAIL")), bytes.Contains(out, []byte("panic: ")), bytes.Contains(out, []byte("*** Test killed")):
		return nil
	}
	return fmt.Errorf("the test did not run: %s", out)
}

func goTool(ctx context.Context, env []string, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Env = env
	return cmd.CombinedOutput()
}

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
