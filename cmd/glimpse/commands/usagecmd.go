package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"glimpse/cmd/glimpse/ops/activity"
	"glimpse/cmd/glimpse/ops/opsapi"
	"glimpse/proxy/reports/history"
	"glimpse/registry/base/usertext"
)

type usageCmd struct {
	opsFlags
	jsonFlag
	Project string `help:"Only the images of this project." placeholder:"ID"`
	Store   string `help:"Only the copies in this store." placeholder:"ID"`
	Idle    age    `help:"List only images without a known download for this time, such as 30d. They may still be in use. Fails if a node is missing." placeholder:"AGE"`
	Sort    string `help:"List the largest images first (size), or those with the oldest last download (download)." enum:"size,download" default:"size"`
	Since   age    `help:"In front of a Glance: show the traffic of this time, such as 7d, instead of the last day." placeholder:"AGE"`
	Limit   int    `help:"List N images and projects." default:"20" placeholder:"N"`
}

func (c usageCmd) Validate() error {
	if c.Limit < 1 {
		return errors.New("--limit must be at least 1")
	}
	return nil
}

func (c usageCmd) Run(ctx context.Context, out io.Writer) error {
	q := activity.UsageQuery{Project: c.Project, Store: c.Store, Idle: time.Duration(c.Idle), ByDownload: c.Sort == "download", Limit: c.Limit}
	q.Since = cmp.Or(time.Duration(c.Since), 24*time.Hour)
	return c.withNode(ctx, func(ctx context.Context, n *opsapi.Client) error {
		u, err := n.Usage(ctx, q)
		if err != nil {
			return err
		}
		switch {
		case c.Since > 0 && u.Traffic == nil:
			return errors.New("--since is for nodes in front of a Glance: use glimpse transfers --by image --since AGE")
		case c.JSON:
			return printJSON(out, u)
		case u.Traffic != nil:
			printTraffic(out, u)
		default:
			c.print(out, u)
		}
		return nil
	})
}

func (c usageCmd) print(out io.Writer, u activity.Usage) {
	stores := newTable(out, "Store", "Images", "Data", "Staged")
	for _, s := range u.Stores {
		name := usertext.Line(cmp.Or(s.Name, "(unknown)"))
		stores.AppendRow([]any{name, s.Images, usertext.Bytes(s.Bytes), usertext.Bytes(s.Staged)})
	}
	stores.Render()
	projects := newTable(out, "Project", "Images", "Data", "Mostly in", "Staged")
	for _, p := range u.Projects[:min(len(u.Projects), c.Limit)] {
		in := describeLargest(p.Stores, func(store string, n int64) string { return cmp.Or(store, "(unknown)") + " " + usertext.Bytes(n) })
		name := usertext.Line(cmp.Or(p.Name, "(none)"))
		projects.AppendRow([]any{name, p.Images, usertext.Bytes(p.Bytes), in, usertext.Bytes(p.Staged)})
	}
	projects.Render()
	printMore(out, len(u.Projects)-c.Limit, "projects")
	images := newTable(out,
		"Image", "Name", "Project", "Status", "Data", "Stores", "Created", "Last download", "Staged")
	for _, m := range u.Images {
		last := "none known"
		if m.LastDownload != nil {
			last = localTime(*m.LastDownload)
		}
		images.AppendRow([]any{
			usertext.Line(m.ID), usertext.Line(m.Name), usertext.Line(m.Project), usertext.Line(m.Status),
			usertext.Bytes(m.Bytes),
			usertext.Line(strings.Join(m.Stores, ", ")), m.Created.Local().Format(time.DateOnly), last,
			usertext.Bytes(m.Staged),
		})
	}
	images.Render()
	printMore(out, u.MoreImages, "images")
	if u.Staged > 0 {
		fmt.Fprintln(out, "Staged data stays in its store until the image is imported or deleted.")
	}
	if c.Project != "" && len(u.Projects) == 0 {
		fmt.Fprintln(out, "No image matches. --project takes the id of a project, not its name.")
	}
	printCoverage(out, "Downloads", u.Coverage)
	fmt.Fprintln(out, usertext.Line(u.Caveat))
}

func printTraffic(out io.Writer, u activity.Usage) {
	t := u.Traffic
	fmt.Fprintf(out, "Since %s, clients received %s, and the Glance sent %s",
		localTime(t.Since), usertext.Bytes(t.Clients), usertext.Bytes(t.Upstream))
	if t.Clients > t.Upstream {
		fmt.Fprintf(out, ": %d%% saved", 100*(t.Clients-t.Upstream)/t.Clients)
	}
	fmt.Fprintln(out, ".")
	if len(t.Images) > 0 {
		images := newTable(out, "Image", "Clients received", "Glance sent", "Not cached")
		for _, m := range t.Images {
			var reasons []string
			for _, r := range notCachedReasons(m.NotCached) {
				reasons = append(reasons, r.name+" "+usertext.Bytes(r.bytes))
			}
			images.AppendRow([]any{
				usertext.Line(m.ID), usertext.Bytes(m.Clients), usertext.Bytes(m.Upstream), strings.Join(reasons, ", "),
			})
		}
		images.Render()
	}
	printMore(out, u.MoreImages, "images")
	for _, r := range notCachedReasons(t.NotCached) {
		fmt.Fprintf(out, "%s (%s): %s\n", r.name, usertext.Bytes(r.bytes), r.text)
	}
	printCoverage(out, "Transfers", u.Coverage)
}

type notCachedReason struct {
	bytes      int64
	name, text string
}

// notCachedReasons returns the reasons that have occurred.
func notCachedReasons(n history.NotCached) []notCachedReason {
	return slices.DeleteFunc([]notCachedReason{
		{n.NoSpace, "no space", "data_dir had no room for a copy of the file. Free space, or lower cache.disk.size."},
		{n.Evicted, "evicted", "The Glance sent evicted data again. Increase cache.disk.size, or add nodes."},
		{n.CacheFailed, "cache failed", `The log has the cause, at "a download is forwarded without the cache".`},
		{n.NotCacheable, "not cacheable", "The image was not active, or the node could not check the permission."},
	}, func(r notCachedReason) bool { return r.bytes == 0 })
}

func printMore(out io.Writer, n int, what string) {
	if n > 0 {
		fmt.Fprintf(out, "Further %s: %d. Raise --limit to see them.\n", what, n)
	}
}
