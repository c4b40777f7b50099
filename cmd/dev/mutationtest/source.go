package main

import (
	"fmt"
	"go/ast"
	"go/token"
	"hash/crc32"
	"slices"
	"strings"
)

// variable is the environment variable that turns a mutation on. Its value is the text of the mutation in -list.
const variable = "MUTATION"

// namePlaceholder stands for the name of a function's copy.
const namePlaceholder = "\x00"

// function describes how to copy a function, and how the original calls the copy.
type function struct {
	packageEnd int // offset behind the file's package clause
	start, end int // byte range of the body, with its braces
	line       int // of the opening brace
	header     string
	call       string
}

// findFunction returns the function whose body contains the offset, or nil.
func findFunction(f *token.File, tree *ast.File, src []byte, offset int) *function {
	text := func(n ast.Node) string { return string(src[f.Offset(n.Pos()):f.Offset(n.End())]) }
	for _, d := range tree.Decls {
		d, ok := d.(*ast.FuncDecl)
		if !ok || d.Body == nil || offset <= f.Offset(d.Body.Pos()) || offset >= f.Offset(d.Body.End()) {
			continue
		}
		header, call := namePlaceholder, namePlaceholder
		if declared, name := namedFields(d.Recv, text); name != "" {
			header, call = "("+declared+") "+header, name+"."+call
		}
		if declared, names := namedFields(d.Type.TypeParams, text); names != "" {
			header, call = header+"["+declared+"]", call+"["+names+"]"
		}
		declared, names := namedFields(d.Type.Params, text)
		header, call = "func "+header+"("+declared+") ", call+"("+names+")"
		if d.Type.Results == nil {
			call += "; return"
		} else {
			header, call = header+text(d.Type.Results), "return "+call
		}
		return &function{f.Offset(tree.Name.End()), f.Offset(d.Body.Pos()), f.Offset(d.Body.End()), f.Line(d.Body.Pos()), header, call}
	}
	return nil
}

// namedFields returns the parameters that a body can use, as a declaration and as arguments.
func namedFields(list *ast.FieldList, text func(ast.Node) string) (declaration, arguments string) {
	if list == nil {
		return "", ""
	}
	var declared, names []string
	for _, field := range list.List {
		suffix := ""
		if _, variadic := field.Type.(*ast.Ellipsis); variadic {
			suffix = "..."
		}
		for _, name := range field.Names {
			if name.Name != "_" {
				declared, names = append(declared, name.Name+" "+text(field.Type)), append(names, name.Name+suffix)
			}
		}
	}
	return strings.Join(declared, ", "), strings.Join(names, ", ")
}

// withSwitches returns a source file with a changed copy of a function for each mutation. The original function calls the
// copy if the mutation is on. All lines keep their numbers in messages. The mutations must be in the order of the file.
func withSwitches(src string, all []mutation) string {
	changed := src
	var copies strings.Builder
	for _, m := range slices.Backward(all) {
		f, name := m.function, fmt.Sprintf("mutation%x_%d", crc32.ChecksumIEEE([]byte(m.file)), m.line)
		named := strings.NewReplacer(namePlaceholder, name)
		changed = fmt.Sprintf("%s if %sOn { %s };%s", changed[:f.start+1], name, named.Replace(f.call), changed[f.start+1:])
		fmt.Fprintf(&copies, "\nvar %sOn = mutationos.Getenv(%q) == %q\n", name, variable, m)
		fmt.Fprintf(&copies, "%s /*line :%d:1*/%s\n", named.Replace(f.header), f.line, src[f.start:m.start]+m.newText+src[m.end:f.end])
	}
	end := all[0].function.packageEnd
	return changed[:end] + `; import mutationos "os"` + changed[end:] + copies.String()
}
