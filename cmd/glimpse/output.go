package main

import (
	"bytes"
	"fmt"
	"io"
	"unicode"
	"unicode/utf16"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
	jsonv1 "github.com/go-json-experiment/json/v1"
	"github.com/jedib0t/go-pretty/v6/table"
)

// jsonFlag belongs to each command that prints a table.
type jsonFlag struct {
	JSON bool `name:"json" help:"Print JSON instead of a table."`
}

func newTable(out io.Writer, header ...any) table.Writer {
	t := table.NewWriter()
	t.SetOutputMirror(out)
	t.SetStyle(table.StyleLight)
	t.AppendHeader(table.Row(header))
	return t
}

// printJSON prints one JSON document. An empty list is [], and characters that could control a terminal are escaped.
func printJSON(out io.Writer, v any) error {
	encoded, err := json.Marshal(v, json.Deterministic(true), jsonv1.FormatDurationAsNano(true),
		jsontext.WithIndent("  "), jsontext.AllowInvalidUTF8(true))
	if err != nil {
		return err
	}
	var b bytes.Buffer
	for _, r := range string(encoded) {
		if r == '\n' || unicode.IsPrint(r) { // a line feed within a text is escaped already
			b.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&b, `\u%04x`, unit)
		}
	}
	b.WriteByte('\n')
	_, err = b.WriteTo(out)
	return err
}
