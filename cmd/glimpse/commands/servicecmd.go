package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/ops/opsapi"
	"glimpse/registry"
	"glimpse/registry/base/settings"
	"glimpse/registry/periodic"

	"github.com/dustin/go-humanize"
	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"
)

type serviceCmd struct {
	List   serviceList   `cmd:"" help:"Show the last and the next runs of the services."`
	RunNow serviceRun    `cmd:"" name:"run" help:"Run a service now. It does the work that is due."`
	Pause  servicePause  `cmd:"" help:"Stop a service until it is resumed."`
	Resume serviceResume `cmd:"" help:"End the pause of a service."`
	Limit  serviceLimit  `cmd:"" help:"Change the limits of a service on a node, until the node stops."`
}

// serviceFlags select one service or all services of a node.
type serviceFlags struct {
	opsFlags
	jsonFlag
	Name string `arg:"" optional:"" suggest:"services" help:"Name of the service (default: all services)."`
}

type serviceList struct{ serviceFlags }

func (c serviceList) Run(ctx context.Context, out io.Writer) error {
	return c.withNode(ctx, func(ctx context.Context, n *opsapi.Client) error {
		all, err := c.selectServices(ctx, n)
		if err != nil {
			return err
		}
		return c.printServices(out, all)
	})
}

type serviceRun struct{ serviceFlags }

func (c serviceRun) Run(ctx context.Context, out io.Writer) error { return c.change(ctx, out, "run") }

type servicePause struct{ serviceFlags }

func (c servicePause) Run(ctx context.Context, out io.Writer) error {
	return c.change(ctx, out, "pause")
}

type serviceResume struct{ serviceFlags }

func (c serviceResume) Run(ctx context.Context, out io.Writer) error {
	return c.change(ctx, out, "resume")
}

type serviceLimit struct {
	opsFlags
	jsonFlag
	Name     string         `arg:"" suggest:"services" help:"Name of the service."`
	Bytes    *settings.Size `help:"Data that the service reads and writes per second, such as 50MiB; 0: no limit." placeholder:"SIZE"`
	Requests *int64         `help:"Requests per second to the database, the image stores and other nodes; 0: no limit." placeholder:"N"`
}

// Run changes the given limits, and prints the service after that.
func (c serviceLimit) Run(ctx context.Context, out io.Writer) error {
	if c.Requests != nil && *c.Requests < 0 {
		return errors.New("--requests must not be negative; use 0 for no limit")
	}
	if err := config.CheckServiceLimits(c.Name, c.Bytes != nil, c.Requests != nil); err != nil {
		return err
	}
	return c.withNode(ctx, func(ctx context.Context, n *opsapi.Client) error {
		if err := n.LimitService(ctx, c.Name, (*int64)(c.Bytes), c.Requests); err != nil {
			return err
		}
		all, err := serviceFlags{Name: c.Name}.selectServices(ctx, n)
		if err != nil {
			return err
		}
		return c.printServices(out, all)
	})
}

// change sends the action for each service, and prints the services after that.
func (c serviceFlags) change(ctx context.Context, out io.Writer, action string) error {
	return c.withNode(ctx, func(ctx context.Context, n *opsapi.Client) error {
		names := []string{c.Name}
		if c.Name == "" {
			all, err := n.Services(ctx)
			if err != nil {
				return err
			}
			names = nil
			for _, s := range all {
				if action != "pause" || !s.Required {
					names = append(names, s.Name)
				}
			}
		}
		var errs []error
		for _, name := range names {
			errs = append(errs, n.ChangeService(ctx, action, name))
		}
		all, err := c.selectServices(ctx, n)
		if err == nil {
			err = c.printServices(out, all)
		}
		return cmp.Or(errors.Join(errs...), err) // both are the same if no node answers
	})
}

func (c serviceFlags) selectServices(ctx context.Context, n *opsapi.Client) ([]periodic.Status, error) {
	all, err := n.Services(ctx)
	if c.Name == "" || err != nil {
		return all, err
	}
	return slices.DeleteFunc(all, func(s periodic.Status) bool { return s.Name != c.Name }), nil
}

func (f jsonFlag) printServices(out io.Writer, all []periodic.Status) error {
	if f.JSON {
		return printJSON(out, all)
	}
	if len(all) == 0 {
		return nil
	}
	t := newTable(out, "service", "state", "runs on", "last run", "took", "seen", "done", "left", "next run", "limits", "error")
	t.SetColumnConfigs([]table.ColumnConfig{{Name: "error", WidthMax: 60, WidthMaxEnforcer: text.WrapSoft}})
	for _, s := range all {
		on, next := "each node", humanize.Time(s.NextRun)
		if s.OncePerCluster {
			on = cmp.Or(s.Node, "one node")
		}
		if s.State != periodic.Waiting || s.NextRun.IsZero() {
			next = ""
		}
		row := table.Row{s.Name, s.State, on, "never", "", "", "", "", next, describeLimits(s.Limits), s.Error}
		if !s.LastRun.IsZero() {
			row = table.Row{s.Name, s.State, on, humanize.Time(s.LastRun), s.Took.Round(time.Millisecond), s.Report.Seen, describeDone(s.Report), s.Report.Kept, next, describeLimits(s.Limits), s.Error}
		}
		t.AppendRow(row)
	}
	t.Render()
	return nil
}

// describeDone returns the completed items, and the copied data if there is some.
func describeDone(r registry.Report) string {
	if r.Bytes == 0 {
		return strconv.Itoa(r.Done)
	}
	return fmt.Sprintf("%d (%s)", r.Done, humanize.IBytes(uint64(r.Bytes)))
}

// describeLimits returns "" if there is no limit.
func describeLimits(l periodic.Limits) string {
	var all []string
	if l.Bytes > 0 {
		all = append(all, settings.Size(l.Bytes).String()+"/s")
	}
	if l.Requests > 0 {
		all = append(all, fmt.Sprintf("%d requests/s", l.Requests))
	}
	return strings.Join(all, ", ")
}
