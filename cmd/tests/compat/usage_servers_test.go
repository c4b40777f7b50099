//go:build servers

package compat

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
)

// Parts of the help texts.
var (
	commandLine = regexp.MustCompile(`(?m)^  ([a-z][a-z -]*[a-z])((?: [-<\[].*)?)$`)
	flagLine    = regexp.MustCompile(`(?m)^ +(?:(-\w), )?(--[\w\[\]-]+)(=\S+)?(?:  |$)`)
	variable    = regexp.MustCompile(`\(\$(\w+)\)`)
	placeholder = regexp.MustCompile(`<[\w-]+>|=[A-Z][A-Z:=,.]*`)
)

// readUsage returns all commands with their arguments, flags, defaults and variables.
func readUsage(t *testing.T, program string) facts {
	found := facts{}
	_, commands, _ := strings.Cut(testenv.Run(t, nil, program, "help", "--all"), "\nCommands:")
	for _, c := range commandLine.FindAllStringSubmatch(commands, -1) {
		found[c[1]] = "takes" + placeholder.ReplaceAllString(c[2], "_")
		help := testenv.Run(t, nil, program, append(strings.Fields(c[1]), "--help")...)
		for _, f := range flagLine.FindAllStringSubmatch(help, -1) {
			found[c[1]+" "+f[2]] = "flag" + f[1] + placeholder.ReplaceAllString(f[3], "=_")
		}
		for _, name := range variable.FindAllStringSubmatch(help, -1) {
			found[c[1]+" $"+name[1]] = "variable"
		}
	}
	return found
}

// compareUsage also keeps the scripts complete: a release with a new command or flag needs new lines.
func (v versions) compareUsage(t *testing.T) {
	both := [2]facts{readUsage(t, v.programs[0]), readUsage(t, v.programs[1])}
	v.check(t, "usage", both)
	var all []command
	for _, s := range scripts() {
		all = append(all, s.commands()...)
	}
	for _, name := range slices.Sorted(maps.Keys(both[0])) {
		if !strings.Contains(name, "$") && !slices.ContainsFunc(all, func(c command) bool { return c.covers(name) }) {
			t.Errorf("the release has %q, but no script has a line for it; see commands_table_servers_test.go", name)
		}
	}
}

// covers reports whether the line is a case for a command, such as "db check", or for one of its flags. The command and its
// JSON need a line that succeeds. Commands share most other flags, so one line of any command is enough for them.
func (c command) covers(usage string) bool {
	name, flag, hasFlag := strings.Cut(usage, " --")
	line := " " + strings.ReplaceAll(strings.Join(c.args, " "), "=", " ") + " "
	succeeds := c.code == 0 && strings.HasPrefix(line, " "+name+" ")
	if !hasFlag {
		return succeeds
	}
	return strings.Contains(line, " --"+strings.Replace(flag, "[no-]", "no-", 1)+" ") && (succeeds || flag != "json")
}
