package commands

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/hypervisor/guestcheck"
	"glimpse/cmd/glimpse/hypervisor/hostdisk"
	"glimpse/registry/base/usertext"
)

type disksCmd struct {
	jsonFlag
	// Folder has no type: a check of the path would wait for a mount that hangs.
	Folder string `arg:"" optional:"" help:"Nova's image cache (default: the mounted folder, else the usual one)."`
	Data   string `placeholder:"DIR" help:"The --data of a stopped mount, or the --folder of attach."`
}

// Run ends with 0 only if the guests of this host need no node.
func (c disksCmd) Run(ctx context.Context, out io.Writer) error {
	v, err := guestcheck.Inspect(ctx, c.Folder, c.Data)
	if err != nil {
		return err
	}
	if c.JSON {
		err = printJSON(out, v)
	} else {
		printDisks(out, v)
	}
	if err == nil && v.WouldStop {
		return imageapi.Errorf(imageapi.GuestWouldStop, "%s", v.Summary)
	}
	return err
}

func printDisks(out io.Writer, v guestcheck.Report) {
	t := newTable(out, "Image", "Guests", "Arrived", "Waiting reads", "Transfer")
	for _, d := range v.Disks {
		waits := fmt.Sprint(d.Waiting)
		if !v.KnowsReads {
			waits = "?"
		} else if d.LongestWait > 0 {
			waits += ", for " + (time.Duration(d.LongestWait) * time.Second).String()
		}
		arrived := fmt.Sprintf("%d %%", 100*d.Arrived/max(1, d.Arrived+d.Missing))
		if d.Complete {
			arrived = "100 %"
		}
		name := usertext.Line(cmp.Or(d.Image, d.Name))
		t.AppendRow([]any{name, describeUsers(v, d), arrived, waits, describeTransfer(v, d)})
	}
	if len(v.Disks) > 0 {
		t.Render()
	}
	switch {
	case v.Process != guestcheck.Running:
		fmt.Fprintf(out, "the process for %s is %s\n", usertext.Line(cmp.Or(v.Folder, v.Data)), v.Process)
	case !v.KnowsReads:
		fmt.Fprintln(out, hostdisk.ErrNoSocket)
	}
	if !v.WouldStop { // otherwise the summary is the error
		fmt.Fprintln(out, v.Summary)
	}
}

func describeUsers(v guestcheck.Report, d guestcheck.Disk) string {
	switch {
	case v.Folder == "":
		return "?"
	case len(d.Guests) == 0 && d.Open:
		return "0, but open"
	}
	return fmt.Sprint(len(d.Guests))
}

func describeTransfer(v guestcheck.Report, d guestcheck.Disk) string {
	switch {
	case d.Obstacle != "":
		return usertext.Line(d.Obstacle)
	case d.Complete:
		return "complete"
	case v.Process == guestcheck.Running && !v.KnowsReads:
		return "requested"
	}
	return v.Process
}
