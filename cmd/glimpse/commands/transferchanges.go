package commands

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"glimpse/cmd/glimpse/ops/activity"
	"glimpse/registry/base/usertext"
)

const noChanges = "the version of this node records no changes: ask an upgraded node"

// printChanges prints no table, because a row with four ids fits on no screen.
func printChanges(out io.Writer, found activity.Transfers) {
	switch {
	case found.Changes == nil:
		fmt.Fprintln(out, "Note: "+noChanges+".")
	case len(found.Changes) == 0:
		fmt.Fprintln(out, "No change matches.")
	default:
		fmt.Fprintln(out, "Changes:")
	}
	for _, c := range found.Changes {
		fmt.Fprintf(out, "  %s  %s\n", localTime(c.Time), usertext.Line(describeChange(c)))
		if c.User+c.Project != "" {
			fmt.Fprintln(out, usertext.Line("    by user "+c.User+" in "+describeProject(c.Project)))
		}
		fmt.Fprintln(out, usertext.Line("    from "+c.Client+" through node "+c.Node+", request "+c.RequestID))
	}
	if found.ChangeCoverage.HasMore {
		fmt.Fprintln(out, "Earlier changes match too: set --until, or raise --limit.")
	}
	printCoverage(out, "Changes", found.ChangeCoverage.Coverage)
}

func describeChange(c activity.Change) string {
	var fields []string
	for _, name := range c.Fields {
		if value, ok := c.Values[name]; ok {
			name += fmt.Sprintf("=%q", value)
		} else if strings.ContainsAny(name, `=", `) { // a property must not look like a field with a value
			name = fmt.Sprintf("%q", name)
		}
		fields = append(fields, name)
	}
	if c.MoreFields > 0 {
		fields = append(fields, fmt.Sprintf("and %d more", c.MoreFields))
	}
	text := fmt.Sprintf("%s %q (%s): ", c.Action, cmp.Or(c.FormerName, c.ImageName), c.Image)
	return strings.TrimSuffix(text+strings.Join(fields, ", "), ": ")
}
