package commands

import (
	"bytes"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"io"
	"os"
	"sync/atomic"
	"unicode"
	"unicode/utf16"

	"github.com/jedib0t/go-pretty/v6/table"
	"golang.org/x/term"
)

// watchOutput returns the writer for all commands. lost returns an error if a write has failed, so that no script takes
// a part of the output for all of it. A terminal stays an *os.File, by which the commands recognize it.
func watchOutput(out io.Writer) (_ io.Writer, lost func() error) {
	w := &watchedOutput{to: out}
	if f, ok := out.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		return out, w.lost
	}
	return w, w.lost
}

type watchedOutput struct {
	to      io.Writer
	failure atomic.Pointer[error]
}

func (w *watchedOutput) Write(p []byte) (int, error) {
	n, err := w.to.Write(p)
	if err != nil {
		w.failure.Store(new(err))
	}
	return n, err
}

func (w *watchedOutput) lost() error {
	if err := w.failure.Load(); err != nil {
		return fmt.Errorf("the command has done its work, but its output is incomplete: %w", *err)
	}
	return nil
}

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
