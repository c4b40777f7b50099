// Package guestcheck answers for glimpse disks whether a guest of this hypervisor would stop without the nodes.
// It joins the files of the disks, the answer of their process, and the tables of the kernel. It changes nothing.
package guestcheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/hypervisor/hostdisk"
	"glimpse/cmd/glimpse/hypervisor/mount"
)

// The folders of the service glimpse-mount.
const (
	usualImageCache = "/var/lib/nova/instances/_base"
	usualDiskData   = "/var/lib/glimpse/disks"
)

// Report is the output of glimpse disks. Its JSON form is an interface for scripts: fields may be added.
type Report struct {
	Folder  string `json:"folder"` // "": there is none, so the guests are not known
	Data    string `json:"data"`
	Process string `json:"process"` // running, stopped or hanging
	// KnowsReads is false if the process has not reported its waiting reads and the errors of its transfers.
	KnowsReads bool   `json:"knows_reads"`
	WouldStop  bool   `json:"guest_would_stop"`
	Summary    string `json:"summary"`
	Disks      []Disk `json:"disks"`
}

// Disk is one disk with its users.
type Disk struct {
	hostdisk.State
	mount.Users
	WouldStop bool `json:"guest_would_stop"`
}

// Values of Report.Process.
const (
	Running = "running"
	Stopped = "stopped"
	Hanging = "hanging"
)

// Inspect describes and judges the disks. folder is Nova's image cache, and data is the folder with the disks. Each may
// be "", and is then taken from the running mount.
func Inspect(ctx context.Context, folder, data string) (Report, error) {
	v, err := folders{folder, data}.inspect(ctx)
	v.judge()
	return v, err
}

type folders struct{ Folder, Data string }

// findFolder returns Nova's image cache. The result is nil if the data belongs to no known one, as for glimpse attach.
func (c folders) findFolder() (*mount.Survey, error) {
	candidates := []string{c.Folder}
	if c.Folder == "" {
		var err error
		candidates, err = mount.ListMounts()
		if err != nil {
			return nil, err
		}
	}
	if len(candidates) > 1 && c.Data == "" {
		return nil, imageapi.Errorf(imageapi.Usage, "name one of the mounted folders: %s",
			strings.Join(candidates, ", "))
	}
	for _, folder := range candidates {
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

func (c folders) inspect(ctx context.Context) (v Report, err error) {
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
		v.Process = Running
	case errors.Is(err, hostdisk.ErrNotRunning):
		v.Process = Stopped
	case errors.Is(err, hostdisk.ErrHangs):
		v.Process = Hanging
	default:
		return v, err
	}
	return v, v.addDisks(states, activities, survey)
}

func (v *Report) addDisks(states []hostdisk.State, live map[string]hostdisk.Activity, survey *mount.Survey) error {
	disks := map[string]Disk{}
	for _, s := range states {
		if a, ok := live[s.Name]; ok {
			s.Activity = a
		}
		if s.Complete && s.Waiting == 0 { // reads alone can complete a disk
			s.Obstacle = ""
		}
		disks[s.Name] = Disk{State: s}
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
	v.Disks = slices.SortedFunc(maps.Values(disks), func(a, b Disk) int {
		return cmp.Or(strings.Compare(a.Image, b.Image), strings.Compare(a.Name, b.Name))
	})
	return nil
}

// judge sets the verdicts. Without Nova's image cache, each disk may have a guest.
func (v *Report) judge() {
	affected, waiting := 0, 0
	for i, d := range v.Disks {
		isUsed := len(d.Guests) > 0 || d.Open || v.Folder == ""
		// A complete disk waits for the nodes if a part of its data is damaged.
		v.Disks[i].WouldStop = isUsed && (!d.Complete || v.Process != Running) || d.LongestWait > 0
		if v.Disks[i].WouldStop {
			affected++
		}
		if d.LongestWait > 0 {
			waiting++
		}
	}
	// A mount that hangs also blocks the normal files in its folder.
	v.WouldStop = affected > 0 || v.Process == Hanging
	share := func(n int) string { return fmt.Sprintf("%d of %d disks", n, len(v.Disks)) }
	switch {
	case v.Process == Hanging:
		v.Summary = "guests stop now, because the process that serves the disks does not answer"
	case affected > 0 && v.Process == Stopped:
		v.Summary = "guests can't read " + share(affected) + ", because no process serves the disks"
	case waiting > 0:
		v.Summary = "guests wait now for " + share(waiting)
	case affected > 0:
		v.Summary = "guests would stop without the nodes: they lack data of " + share(affected)
	default:
		v.Summary = "no guest would stop without the nodes"
	}
}
