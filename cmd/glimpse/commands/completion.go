package commands

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
)

// completionCmd prints the script that makes a shell complete commands, flags and values.
type completionCmd struct {
	Shell string `arg:"" enum:"bash,zsh,fish" help:"Name of the shell: bash, zsh or fish."`
}

func (c completionCmd) Run(out io.Writer) error {
	_, err := io.WriteString(out, completionScripts[c.Shell])
	return err
}

// completionScripts pass the words up to the cursor to suggestCmd. Without a suggestion, shells complete file names.
var completionScripts = map[string]string{
	"bash": `_glimpse() {
	local line
	COMPREPLY=()
	while IFS= read -r line; do
		COMPREPLY+=("${line%%$'\t'*}")
	done < <("${1/#\~/$HOME}" __complete -- "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null)
	if [[ ${#COMPREPLY[@]} = 1 && ${COMPREPLY[0]} = *= ]]; then
		compopt -o nospace
	fi
}
complete -o default -F _glimpse glimpse
`,
	"zsh": `#compdef glimpse
_glimpse() {
	local -a suggestions
	suggestions=("${(@f)$(${~words[1]} __complete -- "${(@)words[2,CURRENT]}" 2>/dev/null)}")
	suggestions=("${(@)suggestions/$'\t'/:}")
	if [[ -n "$suggestions" ]]; then
		_describe glimpse suggestions
	else
		_files
	fi
}
if [[ "$funcstack[1]" = _glimpse ]]; then
	_glimpse "$@" # zsh has loaded this file from a folder of $fpath to complete a word
else
	compdef _glimpse glimpse
fi
`,
	"fish": `function __glimpse_complete
	set -l words (commandline -opc) (commandline -ct)
	set -l suggestions ($words[1] __complete -- $words[2..] 2>/dev/null)
	if set -q suggestions[1]
		printf '%s\n' $suggestions
	else
		__fish_complete_path (commandline -ct)
	end
end
complete -c glimpse -f -a '(__glimpse_complete)'
`,
}

// suggestCmd prints the possible values of the last word, one per line, each with a tab and its description.
type suggestCmd struct {
	Words []string `arg:"" optional:""`
}

func (c suggestCmd) Run(ctx context.Context, k *kong.Context, out io.Writer) error {
	for _, s := range suggest(ctx, k.Model.Node, c.Words) {
		if _, err := fmt.Fprintf(out, "%s\t%s\n", s.word, s.help); err != nil {
			return err
		}
	}
	return nil
}

type suggestion struct{ word, help string }

// typedLine describes the words before the one at the cursor.
type typedLine struct {
	command   *kong.Node
	flags     map[string]string // values by the names of the flags
	open      *kong.Flag        // takes the next word as its value
	arguments int
}

func readWords(program *kong.Node, words []string) typedLine {
	l := typedLine{command: program, flags: map[string]string{}}
	for _, w := range words {
		name, value, hasValue := strings.Cut(w, "=")
		flag, child := findFlag(l.command, name), findCommand(l.command, w)
		switch {
		case l.open != nil:
			l.flags[l.open.Name], l.open = w, nil
		case flag != nil && hasValue:
			l.flags[flag.Name] = value
		case flag != nil && !flag.IsBool():
			l.open = flag
		case strings.HasPrefix(w, "-") && w != "-":
		case w == "help" && l.command == program: // the next words are commands, too
		case child != nil:
			l.command = child
		default:
			l.arguments++
		}
	}
	return l
}

// joinWords undoes that bash makes words of their own of "=" and ":". cut is the length of the beginning of the last
// word that bash keeps when it inserts a suggestion.
func joinWords(parts []string) (words []string, cut int) {
	isSeparator := func(part string) bool { return part != "" && strings.Trim(part, "=:") == "" }
	for i, part := range parts {
		if i == 0 || part == "" || !isSeparator(part) && !isSeparator(parts[i-1]) {
			words, cut = append(words, part), 0
			continue
		}
		last := &words[len(words)-1]
		if *last += part; isSeparator(part) {
			cut = len(*last)
		}
	}
	if len(words) == 0 {
		words = []string{""}
	}
	return words, cut
}

func suggest(ctx context.Context, program *kong.Node, parts []string) (list []suggestion) {
	words, cut := joinWords(parts)
	l, current := readWords(program, words[:len(words)-1]), words[len(words)-1]
	add := func(word, help string) {
		if strings.HasPrefix(word, current) {
			list = append(list, suggestion{word[cut:], help})
		}
	}
	addValues := func(prefix string, v *kong.Value) {
		for _, value := range l.values(ctx, v) {
			add(prefix+value, "")
		}
	}
	name, _, hasValue := strings.Cut(current, "=")
	switch flag := findFlag(l.command, name); {
	case l.open != nil:
		addValues("", l.open.Value)
	case flag != nil && hasValue:
		addValues(name+"=", flag.Value)
	case strings.HasPrefix(current, "-"):
		for _, f := range slices.Concat(l.command.AllFlags(true)...) {
			add("--"+f.Name, f.Help)
		}
	default:
		for _, child := range l.command.Children {
			if !child.Hidden {
				add(child.Name, child.Help)
			}
		}
		all := l.command.Positional
		if n := len(all); l.arguments < n || n > 0 && all[n-1].IsSlice() {
			addValues("", all[min(l.arguments, n-1)])
		}
	}
	return list
}

func findCommand(node *kong.Node, name string) *kong.Node {
	i := slices.IndexFunc(node.Children, func(n *kong.Node) bool { return n.Name == name })
	if i < 0 {
		return nil
	}
	return node.Children[i]
}

// findFlag returns the flag for a word such as --quiet or -q, or nil.
func findFlag(node *kong.Node, word string) *kong.Flag {
	for _, f := range slices.Concat(node.AllFlags(false)...) {
		if word == "--"+f.Name || f.Short != 0 && word == "-"+string(f.Short) {
			return f
		}
	}
	return nil
}
