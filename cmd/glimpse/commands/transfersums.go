package commands

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"glimpse/cmd/glimpse/ops/activity"
	"glimpse/registry/base/usertext"
)

func printSums(out io.Writer, by string, found activity.Transfers) {
	t := newTable(out, by, "Transfers", "Running", "Failed", "Data", "Share")
	for _, s := range found.Sums {
		name := usertext.Line(strings.TrimSpace(cmp.Or(s.Key, "unknown") + " " + s.Name))
		share := fmt.Sprintf("%.0f%%", 100*float64(s.Bytes)/float64(max(found.TotalBytes, 1)))
		t.AppendRow([]any{name, s.Transfers, s.Running, s.Failed, usertext.Bytes(s.Bytes), share})
	}
	t.Render()
	if found.MoreSums > 0 {
		fmt.Fprintln(out, "There are smaller sums too: raise --limit.")
	}
}
