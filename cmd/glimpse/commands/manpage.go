package commands

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/alecthomas/kong"
)

// manPagesCmd writes the manual pages of the packages: glimpse.1, and one page for each command with all
// its subcommands. They are compressed, so that the result does not depend on the gzip of the machine.
type manPagesCmd struct {
	Dir string `arg:"" type:"existingdir" help:"Folder for the pages."`
}

func (c manPagesCmd) Run(k *kong.Context) error {
	pages := map[string]string{"glimpse": manPage(k.Model.Node)}
	for _, command := range k.Model.Children {
		if !command.Hidden {
			pages["glimpse-"+command.Name] = manPage(command)
		}
	}
	for name, text := range pages {
		var b bytes.Buffer
		w, _ := gzip.NewWriterLevel(&b, gzip.BestCompression) // the level is valid
		if _, err := io.WriteString(w, text); err != nil {
			return err
		}
		if err := w.Close(); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(c.Dir, name+".1.gz"), b.Bytes(), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// manPage returns the manual page of a command in the format of man(7). Without a date, it is always the same.
func manPage(command *kong.Node) string {
	var b strings.Builder
	name := strings.Join(strings.Fields(command.FullPath()), "-")
	fmt.Fprintf(&b, ".TH %s 1 \"\" \"glimpse %s\" \"Glimpse\"\n", roff(strings.ToUpper(name)), roff(version))
	fmt.Fprintf(&b, ".SH NAME\n%s \\- %s\n", roff(name), roff(strings.TrimSuffix(command.Help, ".")))
	fmt.Fprintf(&b, ".SH SYNOPSIS\n.B %s\n", roff(usage(command)))
	fmt.Fprintf(&b, ".SH DESCRIPTION\n%s\n", roff(command.Help))
	writeArguments(&b, command)
	writeExamples(&b, command)
	if command.Parent == nil {
		b.WriteString(".SH COMMANDS\n")
		for _, c := range command.Children {
			if !c.Hidden {
				fmt.Fprintf(&b, ".TP\n.BR glimpse\\-%s (1)\n%s\n", roff(c.Name), roff(c.Help))
			}
		}
	} else {
		for _, c := range command.Leaves(true) {
			if c != command {
				fmt.Fprintf(&b, ".SH %s\n.B %s\n.PP\n%s\n", roff(strings.ToUpper(c.Name)), roff(usage(c)), roff(c.Help))
				writeArguments(&b, c)
				writeExamples(&b, c)
			}
		}
	}
	b.WriteString(".SH FILES\n.TP\n.I /etc/glimpse/glimpse.yaml\nConfiguration of the service glimpse, and of all commands that work on this node.\n" +
		".TP\n.I /usr/share/doc/glimpse/\nDocumentation. docs/installing.md is a good beginning, and docs/keys.md describes all keys of the configuration.\n")
	if command.Parent != nil {
		b.WriteString(".SH SEE ALSO\n.BR glimpse (1)\n")
	}
	return b.String()
}

func usage(command *kong.Node) string {
	return strings.Join(strings.Fields("glimpse "+command.Summary()), " ")
}

// writeArguments describes the arguments and flags of a command.
func writeArguments(w io.Writer, command *kong.Node) {
	for _, a := range command.Positional {
		fmt.Fprintf(w, ".TP\n.B %s\n%s\n", roff(a.Summary()), roff(a.Help))
	}
	for _, flags := range command.AllFlags(true) {
		for _, f := range flags {
			if command.Parent != nil && (f.Name == "help" || f.Name == "version") {
				continue // glimpse(1) describes them
			}
			help := f.Help
			if len(f.Envs) > 0 {
				help += " Environment: " + strings.Join(f.Envs, ", ") + "."
			}
			fmt.Fprintf(w, ".TP\n.B %s\n%s\n", roff(f.String()), roff(help))
		}
	}
}

func writeExamples(w io.Writer, command *kong.Node) {
	if lines := examples[command.Path()]; len(lines) > 0 {
		fmt.Fprintln(w, ".PP\nExamples:\n.RS\n.nf")
		for _, line := range lines {
			fmt.Fprintln(w, strings.ReplaceAll(roff(line), "'", `\(aq`))
		}
		fmt.Fprintln(w, ".fi\n.RE")
	}
}

// roff protects the characters that have a meaning in manual pages.
func roff(text string) string {
	text = strings.NewReplacer(`\`, `\e`, "-", `\-`, "\n", " ").Replace(text)
	if strings.HasPrefix(text, ".") || strings.HasPrefix(text, "'") {
		text = `\&` + text
	}
	return text
}
