package commands

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"regexp"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/registry/base/usertext"

	"github.com/alecthomas/kong"
)

// usageError is a mistake in a command line.
type usageError struct {
	error
	parsed *kong.Context // up to the mistake
}

func (e usageError) Unwrap() error { return e.error }

var (
	missingValue  = regexp.MustCompile(`(expected \w+ value but got "EOL" \(<EOL>\)|missing value, expecting ".*")$`)
	extraArgument = regexp.MustCompile(`(?s)(unexpected argument [^=]*)=.*$`)
	flagAsValue   = regexp.MustCompile(`expected \w+ value but got ("-.*") \(\w+ flag\)`)
	unknownWord   = regexp.MustCompile(`(?s)^unexpected argument (.*?)(, did you mean .*)?$`)
)

// Error has a clearer text than the error of the parser.
func (e usageError) Error() string {
	text := missingValue.ReplaceAllString(e.error.Error(), "a value is missing")
	text = extraArgument.ReplaceAllString(text, "$1=***") // it may be a secret that lacks --set
	if m, command := unknownWord.FindStringSubmatch(text), selectedCommand(e.parsed); m != nil && len(command.Children) > 0 {
		text = fmt.Sprintf("unknown command %q", m[1])
		if similar := findSimilar(command, strings.ToLower(m[1])); len(similar) > 0 {
			text += `; did you mean "` + strings.Join(similar, `" or "`) + `"?`
		}
	}
	return flagAsValue.ReplaceAllString(text, "a value is missing before $1")
}

// print explains the mistake in three lines. If only the command is missing, it prints the choices.
func (e usageError) print(errs io.Writer) {
	command := selectedCommand(e.parsed)
	if e.parsed.Error == nil && len(command.Children) > 0 {
		e.parsed.Stdout = errs
		_ = e.parsed.PrintUsage(false) // there is no other place for a message
		fmt.Fprintln(errs, "glimpse: error: a command is missing")
		return
	}
	offer := "the flags and examples"
	if len(command.Children) > 0 {
		offer = "the commands"
	}
	fmt.Fprintf(errs, "glimpse: error: %s\nUsage: %s\nRun \"%s --help\" for %s.\n", usertext.Line(e.Error()), usage(command), command.FullPath(), offer)
}

func (e usageError) exitCode() int {
	const usageCodeOfParser = 80
	if p, ok := errors.AsType[*kong.ParseError](e); ok && p.ExitCode() != usageCodeOfParser {
		return p.ExitCode() // for example, a variable has an invalid value
	}
	return int(imageapi.Usage)
}

// synonyms are the words of other programs for our commands.
var synonyms = map[string][]string{
	"push":       {"upload", "create", "put", "add", "import", "cp"},
	"pull":       {"download", "get", "save", "fetch", "cp"},
	"serve":      {"run", "start", "server", "daemon"},
	"list":       {"ls"},
	"image list": {"images"},
	"show":       {"info", "inspect", "describe", "stat", "view"},
	"delete":     {"rm", "del", "remove"},
	"remove":     {"rm", "del", "delete"},
	"link":       {"share", "url"},
	"replicate":  {"mirror"},
}

const maxSuggestions = 4

// findSimilar returns the commands that a word after the command parent may mean. Commands below parent come first.
func findSimilar(parent *kong.Node, word string) (paths []string) {
	best := math.MaxInt
	var visit func(n *kong.Node, depth int)
	visit = func(n *kong.Node, depth int) {
		for _, command := range n.Children {
			if command.Hidden {
				continue
			}
			if d := distanceTo(command, word); d <= min(2, len(word)/3) {
				switch rank := 2*d + min(depth, 1); {
				case rank < best:
					best, paths = rank, []string{command.FullPath()}
				case rank == best:
					paths = append(paths, command.FullPath())
				}
			}
			visit(command, depth+1)
		}
	}
	for n := parent; n != nil && len(paths) == 0; n = n.Parent {
		visit(n, 0)
	}
	return paths[:min(len(paths), maxSuggestions)]
}

// distanceTo returns the number of typing errors in a word that means the command.
func distanceTo(command *kong.Node, word string) int {
	isShortened := len(word) > 1 && strings.HasPrefix(command.Name, word)
	if slices.Contains(synonyms[command.Name], word) || slices.Contains(synonyms[command.Path()], word) {
		return 0
	}
	if isShortened {
		return min(len(command.Name)-len(word), len(word)/3, 1)
	}
	return editDistance(word, command.Name)
}

// editDistance counts added, missing, replaced and swapped letters.
func editDistance(a, b string) int {
	var before, last []int // the distances for shorter beginnings of a
	for i := range len(a) + 1 {
		row := make([]int, len(b)+1)
		for j := range row {
			switch {
			case i == 0 || j == 0:
				row[j] = cmp.Or(i, j)
			case a[i-1] == b[j-1]:
				row[j] = last[j-1]
			default:
				row[j] = 1 + min(last[j], row[j-1], last[j-1])
				if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
					row[j] = min(row[j], 1+before[j-2])
				}
			}
		}
		before, last = last, row
	}
	return last[len(b)]
}
