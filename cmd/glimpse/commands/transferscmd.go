package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"glimpse/cmd/glimpse/ops/activity"
	"glimpse/cmd/glimpse/ops/opsapi"
	"glimpse/proxy/reports/history"
	"glimpse/registry/base/usertext"
	"glimpse/registry/image"
)

type transfersCmd struct {
	opsFlags
	jsonFlag
	Since   moment        `help:"Only transfers that ran at this time or later: 14:03, '2026-12-30 14:03', RFC 3339, or an age such as 2h or 7d." placeholder:"TIME"`
	Until   moment        `help:"Only transfers that ran at this time or earlier." placeholder:"TIME"`
	Image   []string      `help:"Only this image, by its id or name, also after its deletion. Its changes follow the transfers." sep:"none" placeholder:"IMAGE"`
	Project string        `help:"Only this project, by its id." placeholder:"ID"`
	Client  netip.Addr    `help:"Only the client with this address." placeholder:"ADDRESS"`
	Request string        `help:"Only this request id, such as Nova's req-..." placeholder:"ID"`
	Outcome string        `help:"Only this outcome: running, complete, abandoned (by the client), refused (a mistake of the user) or failed (a fault of the service)." enum:",running,complete,abandoned,refused,failed" default:"" placeholder:"OUTCOME"`
	Kind    string        `help:"Only this kind: download, blocks, upload, import, copy, record, redirect, fetch or change (of an image's record). Otherwise redirects appear only if they were slow, and fetches from stores only if they failed." enum:",download,blocks,upload,import,copy,redirect,fetch,record,change" default:"" placeholder:"KIND"`
	Slower  time.Duration `help:"Only transfers that took at least this time." placeholder:"DURATION"`
	By      string        `help:"Show sums by project, image or client instead, the largest first." enum:",project,image,client" default:"" placeholder:"FIELD"`
	Limit   int           `help:"Show the latest N transfers, at most 10000." default:"50" placeholder:"N"`
}

func (c transfersCmd) Validate() error {
	switch {
	case c.Limit < 1 || c.Limit > history.MaxResults:
		return fmt.Errorf("--limit must be from 1 to %d", history.MaxResults)
	case c.Kind == history.Change && c.By != "":
		return errors.New("changes count in no sum: omit --by")
	case !c.Until.first.IsZero() && c.Until.last.Before(c.Since.startBefore(c.Until)):
		return fmt.Errorf("--until is before --since, which is %s", c.Since.first.Format(time.DateTime))
	}
	return nil
}

func (c transfersCmd) Run(ctx context.Context, out io.Writer) error {
	q := history.Query{
		Since: c.Since.startBefore(c.Until), Until: c.Until.last, Slower: c.Slower, Kind: c.Kind, Outcome: c.Outcome,
		Project: c.Project, RequestID: c.Request, Images: c.Image, Limit: c.Limit, SumBy: c.By,
	}
	if c.Client.IsValid() {
		q.Client = c.Client.Unmap().String()
	}
	return c.withNode(ctx, func(ctx context.Context, n *opsapi.Client) error {
		found, err := n.Transfers(ctx, q)
		if err != nil {
			return err
		}
		if c.By != "" && found.Sums == nil {
			return errors.New("the version of this node has no sums: ask an upgraded node, or omit --by")
		}
		if c.Kind == history.Change && found.Changes == nil {
			return errors.New(noChanges)
		}
		if c.JSON {
			return printJSON(out, found)
		}
		switch {
		case c.Kind == history.Change:
			printChanges(out, found)
			return nil
		case len(found.Sums) > 0:
			printSums(out, c.By, found)
		case len(found.Transfers) > 0:
			printTransfers(out, found.Transfers)
		default:
			fmt.Fprintln(out, "No transfer matches.")
			if c.Project != "" && !image.IsUUID(c.Project) {
				fmt.Fprintln(out, "--project takes the id of a project, not its name: "+
					"see openstack project show, or --by project.")
			}
		}
		if found.HasMore {
			fmt.Fprintln(out, "Earlier transfers match too: set --until, or raise --limit.")
			fmt.Fprintln(out, "--by project, --by image and --by client add up all matches.")
		}
		printEvents(out, found.Events, c.eventRows())
		printCoverage(out, "Transfers", found.Coverage)
		if activity.AsksForChanges(q) && (len(c.Image) > 0 || len(found.Changes) > 0) {
			printChanges(out, found)
		}
		return nil
	})
}

// eventRows keeps the transfers on the screen, unless the operator asks about a time.
func (c transfersCmd) eventRows() int {
	const few = 10
	if c.Since.first.IsZero() {
		return few
	}
	return max(c.Limit, few)
}

func printTransfers(out io.Writer, all []activity.Transfer) {
	t := newTable(out, "Start", "Node", "Kind", "Outcome", "Image", "Client", "Data", "Time", "From", "Waited for",
		"Project")
	var reasons []string
	for _, x := range all {
		outcome := x.Outcome
		if x.Status >= http.StatusBadRequest && x.Outcome != history.Abandoned {
			outcome += fmt.Sprint(" ", x.Status)
		}
		if reason := usertext.Line(x.Error); reason != "" {
			if !slices.Contains(reasons, reason) {
				reasons = append(reasons, reason)
			}
			outcome += fmt.Sprintf(" [%d]", slices.Index(reasons, reason)+1)
		}
		t.AppendRow([]any{
			localTime(x.Start), usertext.Line(x.Node), usertext.Line(describeKind(x)), usertext.Line(outcome), usertext.Line(cmp.Or(x.ImageName, x.Image)),
			usertext.Line(x.Client), usertext.Bytes(x.Bytes), formatSeconds(x.Seconds),
			describeSources(x), describeWaits(x),
			usertext.Line(x.Project),
		})
	}
	t.Render()
	for i, reason := range reasons {
		fmt.Fprintf(out, "[%d] %s\n", i+1, reason)
	}
	if slices.ContainsFunc(all, wasEvicted) {
		fmt.Fprintln(out, "(evicted) A store has sent data again that the cache had evicted. "+
			"If this is frequent, the cache is too small.")
	}
}

func wasEvicted(t activity.Transfer) bool { return t.Refetched > t.Bytes/4 }

func describeKind(t activity.Transfer) string {
	switch {
	case t.Target == "":
		return t.Kind
	case t.Kind == history.Fetch:
		return t.Kind + " from " + t.Target
	}
	return t.Kind + " to " + t.Target
}

func describeSources(t activity.Transfer) string {
	var all int64
	for _, n := range t.From {
		all += n
	}
	return describeLargest(t.From, func(name string, n int64) string {
		if wasEvicted(t) && (name == "store" || name == "peer") {
			name += " (evicted)"
		}
		if n == all {
			return name
		}
		return fmt.Sprintf("%s %.0f%%", name, 100*float64(n)/float64(all))
	})
}

func describeWaits(t activity.Transfer) string {
	return describeLargest(t.Waited, func(name string, seconds float64) string { return name + " " + formatSeconds(seconds) })
}

// describeLargest omits the values below a twentieth of the largest one.
func describeLargest[T int64 | float64](values map[string]T, describe func(string, T) string) string {
	names := slices.SortedFunc(maps.Keys(values), func(a, b string) int { return cmp.Or(cmp.Compare(values[b], values[a]), cmp.Compare(a, b)) })
	var texts []string
	for _, name := range names {
		if 20*values[name] >= values[names[0]] {
			texts = append(texts, describe(usertext.Line(name), values[name]))
		}
	}
	return strings.Join(texts, ", ")
}

// printCoverage says since when the nodes know something, and which nodes are missing.
func printCoverage(out io.Writer, what string, c activity.Coverage) {
	if len(c.Nodes) > 0 {
		first := slices.MinFunc(c.Nodes, func(a, b activity.KnownNode) int { return a.Since.Compare(b.Since) })
		last := slices.MaxFunc(c.Nodes, func(a, b activity.KnownNode) int { return a.Since.Compare(b.Since) })
		fmt.Fprintf(out, "%s are known since %s", what, first.Since.Local().Format(time.DateTime+" MST"))
		if last.Since.Sub(first.Since) > time.Hour {
			fmt.Fprintf(out, ", on %s only since %s", usertext.Line(last.Name), localTime(last.Since))
		}
		fmt.Fprintln(out, ".")
	}
	for _, n := range c.Missing {
		fmt.Fprintln(out, usertext.Line("Missing: node "+n.Name+", because "+n.Reason+"."))
	}
}

func localTime(t time.Time) string { return t.Local().Format(time.DateTime) }

func formatSeconds(seconds float64) string {
	d := time.Duration(seconds * float64(time.Second))
	switch {
	case d >= time.Minute:
		return d.Round(time.Second).String()
	case d >= time.Second:
		return d.Round(100 * time.Millisecond).String()
	}
	return d.Round(time.Millisecond).String()
}
