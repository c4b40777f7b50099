package mount

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"glimpse/cmd/glimpse/hypervisor/hostdisk"

	"golang.org/x/sys/unix"
)

// Survey describes a folder from outside of its worker. It uses only what the kernel knows, so it also works while the
// worker hangs or has an earlier version.
type Survey struct {
	Folder    string // absolute
	IsMounted bool
	Data      string // the folder that the running worker uses for the data; "" if there is none

	device uint64 // of the mount
	below  string // leads to the real folder; "" if no process keeps it open
	files  []openFile
}

// openFile is a descriptor of a process.
type openFile struct {
	pid          int
	link, target string
}

// ListMounts returns the folders that are mounted, with one path for each mount.
func ListMounts() (folders []string, err error) {
	mounts, err := readMounts()
	seen := map[uint64]bool{}
	for _, m := range mounts {
		if !seen[m.device] {
			seen[m.device], folders = true, append(folders, m.Folder)
		}
	}
	return folders, err
}

func readMounts() (mounts []Survey, err error) {
	table, err := os.ReadFile("/proc/self/mountinfo")
	unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)
	for line := range strings.Lines(string(table)) {
		var major, minor uint32
		if fields := strings.Split(line, " "); strings.Contains(line, " - fuse.glimpse ") {
			_, _ = fmt.Sscanf(fields[2], "%d:%d", &major, &minor) // the kernel writes the table
			mounts = append(mounts, Survey{Folder: unescape.Replace(fields[4]), device: unix.Mkdev(major, minor)})
		}
	}
	return mounts, err
}

// NewSurvey looks at a folder, and at the open files of all processes. Only root sees all of them.
func NewSurvey(folder string) (s Survey, err error) {
	fd, err := unix.Open(folder, unix.O_PATH|unix.O_CLOEXEC, 0) // unlike stat, this sends no request to the worker
	if err != nil {
		return s, fmt.Errorf("%s: %w", folder, err)
	}
	defer unix.Close(fd)
	if s.Folder, err = os.Readlink(link(fd)); err != nil {
		return s, err
	}
	mounts, err := readMounts()
	i := slices.IndexFunc(mounts, func(m Survey) bool { return m.Folder == s.Folder })
	if i < 0 {
		s.below = s.Folder
		return s, err
	}
	s.IsMounted, s.device, s.files = true, mounts[i].device, listOpenFiles()
	s.findWorker(mounts)
	return s, nil
}

func listOpenFiles() (files []openFile) {
	links, _ := filepath.Glob("/proc/[0-9]*/fd/*") // the pattern is valid
	for _, l := range links {
		if target, err := os.Readlink(l); err == nil {
			pid, _ := strconv.Atoi(strings.Split(l, "/")[2])
			files = append(files, openFile{pid, l, strings.TrimSuffix(target, " (deleted)")})
		}
	}
	return files
}

// isInMount reports whether the mount serves a file. It sends no request to the worker.
func (s *Survey) isInMount(f openFile) bool {
	device, _, err := statCached(f.link)
	return err == nil && device == s.device
}

// findWorker sets below and Data from the descriptors of the worker and its parent.
func (s *Survey) findWorker(mounts []Survey) {
	hasRequests, servesFolder := map[int]bool{}, map[int]bool{}
	for _, f := range s.files {
		hasRequests[f.pid] = hasRequests[f.pid] || strings.HasPrefix(f.target, requestsLink)
	}
	for _, f := range s.files {
		isFolder := func(m Survey) bool { return m.device == s.device && m.Folder == f.target } // or a bind mount of it
		if hasRequests[f.pid] && slices.ContainsFunc(mounts, isFolder) && !s.isInMount(f) {
			// The parent outlives the worker, and usually has the lower number.
			if s.below == "" || f.pid == 1 {
				s.below = f.link
			}
			servesFolder[f.pid] = true
		}
	}
	for _, f := range s.files {
		if !servesFolder[f.pid] || filepath.Base(f.target) != "lock" || strings.HasPrefix(f.target, s.Folder+"/") {
			continue
		}
		if _, err := os.Stat(filepath.Join(filepath.Dir(f.target), "format")); err == nil {
			s.Data = filepath.Dir(f.target)
		}
	}
}

// Users are the users of a disk.
type Users struct {
	Guests    []string `json:"guests"`    // ids of the servers whose backing file is the disk, also of stopped ones
	Processes []int    `json:"processes"` // that have the disk open
}

// FindUsers returns the users of the disks by the names of the disks. It also finds offered disks that stored lacks.
func (s *Survey) FindUsers(stored []string) (map[string]Users, error) {
	guests, err := findUsedDisks(filepath.Dir(s.Folder))
	if err != nil {
		return nil, err
	}
	users := map[string]Users{}
	for name, ids := range guests {
		if !s.has(name) && (s.has(diskPrefix+name) || slices.Contains(stored, name)) { // a normal file hides a disk
			users[name] = Users{Guests: ids}
		}
	}
	for _, f := range s.files {
		name := filepath.Base(f.target)
		if !hostdisk.IsName(name) || slices.Contains(users[name].Processes, f.pid) {
			continue
		}
		if (slices.Contains(stored, name) || s.has(diskPrefix+name)) && s.isInMount(f) {
			users[name] = Users{users[name].Guests, append(users[name].Processes, f.pid)}
		}
	}
	return users, nil
}

// has reports whether the real folder is known to have a file.
func (s *Survey) has(name string) bool {
	if s.below == "" {
		return false
	}
	_, err := os.Lstat(s.below + "/" + name)
	return err == nil
}

// Probe returns nil if the worker answers a request, and else hostdisk.ErrHangs or hostdisk.ErrNotRunning. Another
// process sends the request: a process can't end while a hanging worker has one of its requests.
func (s *Survey) Probe(ctx context.Context) error {
	if !s.IsMounted {
		return hostdisk.ErrNotRunning
	}
	ctx, cancel := context.WithTimeout(ctx, hostdisk.AnswerTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "stat", "-f", s.Folder)
	if err := cmd.Start(); err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }() // nobody can wait for this goroutine, for the same reason
	var err error
	select {
	case err = <-ended:
	case <-ctx.Done():
	}
	switch {
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return hostdisk.ErrHangs
	case err != nil: // the mount has lost its descriptors
		return hostdisk.ErrNotRunning
	}
	return ctx.Err()
}
