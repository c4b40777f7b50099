package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"glimpse/cmd/glimpse/client/hostdisk"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/mount"
)

// The folders of the service glimpse-mount.
const (
	usualImageCache = "/var/lib/nova/instances/_base"
	usualDiskData   = "/var/lib/glimpse/disks"
)

type disksCmd struct {
	jsonFlag
	// Folder has no type: a check of the path would wait for a mount that hangs.
	Folder string `arg:"" optional:"" help:"Nova's image cache (default: the mounted folder, else the usual one)."`
	Data   string `placeholder:"DIR" help:"The --data of a stopped mount, or the --folder of attach."`
}

// disksView is the output of glimpse disks. Its JSON form is an interface for scripts: fields may be added.
type disksView struct {
	Folder  string `json:"folder"` // "": there is none, so the guests are not known
	Data    string `json:"data"`
	Process string `json:"process"` // running, stopped or hanging
	// KnowsReads is false if the process has not reported its waiting reads and the errors of its transfers.
	KnowsReads bool       `json:"knows_reads"`
	WouldStop  bool       `json:"guest_would_stop"`
	Summary    string     `json:"summary"`
	Disks      []diskView `json:"disks"`
}

type diskView struct {
	hostdisk.State
	mount.Users
	WouldStop bool `json:"guest_would_stop"`
}

// Values of disksView.Process.
const (
	processRunning = "running"
	processStopped = "stopped"
	processHanging = "hanging"
)

// Run ends with 0 only if the guests of this host need no node.
func (c disksCmd) Run(ctx context.Context, out io.Writer) error {
	v, err := c.inspect(ctx)
	if err != nil {
		return err
	}
	v.judge()
	if c.JSON {
		err = printJSON(out, v)
	} else {
		v.print(out)
	}
	if err == nil && v.WouldStop {
		return imageapi.Errorf(imageapi.GuestWouldStop, "%s", v.Summary)
	}
	return err
}

// findFolder returns Nova's image cache. The result is nil if the data belongs to no known one, as for glimpse attach.
func (c disksCmd) findFolder() (*mount.Survey, error) {
	folders := []string{c.Folder}
	if c.Folder == "" {
		var err error
		if folders, err = mount.ListMounts(); err != nil {
			return nil, err
		}
	}
	if len(folders) > 1 && c.Data == "" {
		return nil, imageapi.Errorf(imageapi.Usage, "name one of the mounted folders: %s", strings.Join(folders, ", "))
	}
	for _, folder := range folders {
		s, err := mount.NewSurvey(folder)
		if err != nil || c.Folder != "" || c.Data == "" || isSameFolder(c.Data, s.Data) {
			return &s, err
		}
	}
	if c.Data != "" && !isSameFolder(c.Data, usualDiskData) {
		return nil, nil
	}
	s, err := mount.NewSurvey(usualImageCache)
	if err != nil {
		err = fmt.Errorf("no folder is mounted; name Nova's image cache: %w", err)
	}
	return &s, err
}

func isSameFolder(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}

func (c disksCmd) inspect(ctx context.Context) (v disksView, err error) {
	survey, err := c.findFolder()
	if err != nil {
		return v, err
	}
	v.Data = c.Data
	if survey != nil {
		v.Folder, v.Data = survey.Folder, cmp.Or(c.Data, survey.Data, usualDiskData)
		if survey.Data != "" && !isSameFolder(v.Data, survey.Data) {
			return v, imageapi.Errorf(imageapi.Usage, "the data of %s is in %s; omit --data", v.Folder, survey.Data)
		}
	}
	if v.Data, err = filepath.Abs(v.Data); err != nil {
		return v, err
	}
	states, err := hostdisk.ReadStates(v.Data)
	if err != nil {
		return v, fmt.Errorf("can't read the disks; run the command as root, and check --data: %w", err)
	}
	// Both must work: a mount can serve normal files although it can't open its disks. The probe comes first, because
	// it waits for a worker that restarts.
	if survey != nil {
		err = survey.Probe(ctx)
	}
	var activities map[string]hostdisk.Activity
	if err == nil {
		activities, err = hostdisk.AskActivities(ctx, v.Data)
	}
	v.KnowsReads = err == nil
	switch {
	case err == nil, errors.Is(err, hostdisk.ErrNoSocket):
		v.Process = processRunning
	case errors.Is(err, hostdisk.ErrNotRunning):
		v.Process = processStopped
	case errors.Is(err, hostdisk.ErrHangs):
		v.Process = processHanging
	default:
		return v, err
	}
	return v, v.addDisks(states, activities, survey)
}

func (v *disksView) addDisks(states []hostdisk.State, live map[string]hostdisk.Activity, survey *mount.Survey) error {
	disks := map[string]diskView{}
	for _, s := range states {
		if a, ok := live[s.Name]; ok {
			s.Activity = a
		}
		if s.Complete && s.Waiting == 0 { // reads alone can complete a disk
			s.Obstacle = ""
		}
		disks[s.Name] = diskView{State: s}
	}
	if survey != nil {
		users, err := survey.FindUsers(slices.Collect(maps.Keys(disks)))
		if err != nil {
			return fmt.Errorf("can't find the guests: %w", err)
		}
		for name, u := range users {
			d, isStored := disks[name]
			if !isStored {
				d.Name, d.Obstacle = name, v.Data+" does not have this disk"
			}
			d.Users, d.Open = u, d.Open || len(u.Processes) > 0
			disks[name] = d
		}
	}
	v.Disks = slices.SortedFunc(maps.Values(disks), func(a, b diskView) int {
		return cmp.Or(strings.Compare(a.Image, b.Image), strings.Compare(a.Name, b.Name))
	})
	return nil
}

// judge sets the verdicts. Without Nova's image cache, each disk may have a guest.
func (v *disksView) judge() {
	affected, waiting := 0, 0
	for i, d := range v.Disks {
		isUsed := len(d.Guests) > 0 || d.Open || v.Folder == ""
		// A complete disk waits for the nodes if a part of its data is damaged.
		v.Disks[i].WouldStop = isUsed && (!d.Complete || v.Process != processRunning) || d.LongestWait > 0
		if v.Disks[i].WouldStop {
			affected++
		}
		if d.LongestWait > 0 {
			waiting++
		}
	}
	// A mount that hangs also blocks the normal files in its folder.
	v.WouldStop = affected > 0 || v.Process == processHanging
	share := func(n int) string { return fmt.Sprintf("%d of %d disks", n, len(v.Disks)) }
	switch {
	case v.Process == processHanging:
		v.Summary = "guests stop now, because the process that serves the disks does not answer"
	case affected > 0 && v.Process == processStopped:
		v.Summary = "guests can't read " + share(affected) + ", because no process serves the disks"
	case waiting > 0:
		v.Summary = "guests wait now for " + share(waiting)
	case affected > 0:
		v.Summary = "guests would stop without the nodes: they lack data of " + share(affected)
	default:
		v.Summary = "no guest would stop without the nodes"
	}
}

func (v *disksView) print(out io.Writer) {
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
		t.AppendRow([]any{printable(cmp.Or(d.Image, d.Name)), v.describeUsers(d), arrived, waits, v.describeTransfer(d)})
	}
	if len(v.Disks) > 0 {
		t.Render()
	}
	switch {
	case v.Process != processRunning:
		fmt.Fprintf(out, "the process for %s is %s\n", printable(cmp.Or(v.Folder, v.Data)), v.Process)
	case !v.KnowsReads:
		fmt.Fprintln(out, hostdisk.ErrNoSocket)
	}
	if !v.WouldStop { // otherwise the summary is the error
		fmt.Fprintln(out, v.Summary)
	}
}

func (v *disksView) describeUsers(d diskView) string {
	switch {
	case v.Folder == "":
		return "?"
	case len(d.Guests) == 0 && d.Open:
		return "0, but open"
	}
	return fmt.Sprint(len(d.Guests))
}

func (v *disksView) describeTransfer(d diskView) string {
	switch {
	case d.Obstacle != "":
		return printable(d.Obstacle)
	case d.Complete:
		return "complete"
	case v.Process == processRunning && !v.KnowsReads:
		return "requested"
	}
	return v.Process
}
