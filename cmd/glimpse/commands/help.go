package commands

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
)

// commandGroups arrange the overview, which fits on a screen of 24 lines and 80 columns.
var commandGroups = []struct {
	title    string
	commands []string
}{
	{"Use images", []string{"push", "pull", "image", "replicate", "mount", "attach"}},
	{"Run a node", []string{"serve", "config", "adopt", "db", "store"}},
	{"Operate a cluster", []string{"doctor", "top", "transfers", "usage", "cluster", "cache", "support"}},
}

const overviewFooter = "More: disks, policy, service, completion; help COMMAND, help --all, --version"

type helpCmd struct {
	Command []string `arg:"" optional:"" help:"The command, such as: image list."`
	All     bool     `help:"List all commands with their arguments."`
}

func (c helpCmd) Run(k *kong.Context) error {
	about, err := kong.Trace(k.Kong, c.Command)
	if err != nil {
		return err
	}
	if about.Error != nil {
		return usageError{about.Error, about}
	}
	if c.All {
		return kong.DefaultHelpPrinter(kong.HelpOptions{ValueFormatter: kong.DefaultHelpValueFormatter}, about)
	}
	return about.PrintUsage(false)
}

// selectedCommand returns the last command of a command line, or the program itself.
func selectedCommand(k *kong.Context) *kong.Node {
	if n := k.Selected(); n != nil {
		return n
	}
	return k.Model.Node
}

// printHelp prints the overview, the commands below a command, or the flags of a command.
func printHelp(options kong.HelpOptions, k *kong.Context) error {
	command := selectedCommand(k)
	if command.Parent == nil {
		return printOverview(k.Stdout, command)
	}
	options.Compact = true
	if err := kong.DefaultHelpPrinter(options, k); err != nil {
		return err
	}
	var b strings.Builder
	if len(command.Children) > 0 {
		fmt.Fprintf(&b, "\nFlags and examples: glimpse help %s COMMAND\n", command.Path())
	} else if lines := examples[command.Path()]; len(lines) > 0 {
		fmt.Fprintf(&b, "\nExamples:\n  %s\n", strings.Join(lines, "\n  "))
	}
	_, err := io.WriteString(k.Stdout, b.String())
	return err
}

func printOverview(out io.Writer, program *kong.Node) error {
	var b strings.Builder
	fmt.Fprintf(&b, "Usage: %s\n%s\n", usage(program), program.Help)
	for _, g := range commandGroups {
		fmt.Fprintf(&b, "%s:\n", g.title)
		for _, name := range g.commands {
			fmt.Fprintf(&b, "  %-10s %s\n", name, findCommand(program, name).Help)
		}
	}
	fmt.Fprintln(&b, overviewFooter)
	_, err := io.WriteString(out, b.String())
	return err
}

// flagGroups are flags that many commands share. They follow the flags that are special to a command.
var flagGroups = []struct {
	kong.Group
	flags []string // a command has the group if it has the first one
}{
	{kong.Group{Key: "login", Title: "Login:"}, []string{"os-cloud", "os-region-name", "os-interface", "endpoint"}},
	{kong.Group{Key: "node", Title: "Node:"}, []string{"config", "set", "at", "cacert", "server-name", "client-cert", "client-key"}},
}

func groupFlags(k *kong.Kong) error {
	for _, command := range k.Model.Leaves(true) {
		for _, g := range flagGroups {
			if findFlag(command, "--"+g.flags[0]) == nil {
				continue
			}
			for _, f := range command.Flags {
				if slices.Contains(g.flags, f.Name) {
					f.Group = &g.Group
				}
			}
		}
	}
	return nil
}
