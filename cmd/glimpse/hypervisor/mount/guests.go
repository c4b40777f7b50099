package mount

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"glimpse/cmd/glimpse/hypervisor/hostdisk"
	"glimpse/registry/base/pause"
)

const (
	// guestInterval is the time between two searches for guests.
	guestInterval = time.Minute
	// maxAbsence is the number of searches that must find no guest of a disk. A single one can miss a guest whose folder
	// Nova renames meanwhile.
	maxAbsence = 2
)

// guestFolder is the name of the folder of a server. Nova keeps it beside the image cache, also while the server is off.
var guestFolder = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}(_resize)?$`)

// absences counts for each disk that had a guest how many searches in a row have found none.
type absences map[string]int

// watchGuests ends the background transfer of disks whose guests have been deleted, until ctx ends. Nova
// starts it again when another guest uses the disk. watchGuests also withdraws damaged disks that nobody looks for.
func (f *fileSystem) watchGuests(ctx context.Context) {
	for a := (absences{}); ; {
		for _, sha1 := range f.disks.Names() {
			f.withdrawDamaged(sha1)
		}
		if err := f.stopUnused(a); err != nil {
			f.log.Debug("the guests of the disks are not known", "error", err)
		}
		if pause.For(ctx, guestInterval) != nil {
			return
		}
	}
}

// stopUnused ends the transfers of disks that have lost their last guest. It leaves disks alone that never had one: their
// guests may be in another place.
func (f *fileSystem) stopUnused(a absences) error {
	used, err := findUsedDisks(link(f.root) + "/..")
	if err != nil {
		return err
	}
	for sha1 := range a {
		a[sha1]++
	}
	for sha1 := range used {
		a[sha1] = 0
	}
	for sha1, n := range a {
		if n >= maxAbsence && f.disks.StopCompletion(sha1) {
			delete(a, sha1)
		}
	}
	return nil
}

// findUsedDisks returns the ids of the guests for each disk that is a backing file. In any doubt it returns an error.
func findUsedDisks(instances string) (map[string][]string, error) {
	folders, err := os.ReadDir(instances)
	if err != nil {
		return nil, err
	}
	used := map[string][]string{}
	for _, folder := range folders {
		if !guestFolder.MatchString(folder.Name()) {
			continue // above all the mounted folder, which this process serves itself
		}
		dir := instances + "/" + folder.Name() // filepath.Join would shorten /proc/self/fd/5/..
		files, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
		for _, file := range files {
			if !strings.HasPrefix(file.Name(), "disk") || !file.Type().IsRegular() {
				continue
			}
			name, err := readBackingFile(dir + "/" + file.Name())
			if err != nil && !errors.Is(err, os.ErrNotExist) {
				return nil, err
			}
			disk, guest := path.Base(name), strings.TrimSuffix(folder.Name(), "_resize")
			if hostdisk.IsName(disk) && !slices.Contains(used[disk], guest) {
				used[disk] = append(used[disk], guest)
			}
		}
	}
	return used, nil
}

// readBackingFile returns the path of the backing file of a qcow2 file, or "".
func readBackingFile(file string) (string, error) {
	r, err := os.Open(file)
	if err != nil {
		return "", err
	}
	defer r.Close()
	var head [20]byte // magic, version, offset and length of the path
	if _, err := io.ReadFull(r, head[:]); errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return "", nil
	} else if err != nil {
		return "", err
	}
	const longest = 1023
	off, n := binary.BigEndian.Uint64(head[8:]), binary.BigEndian.Uint32(head[16:])
	if !bytes.HasPrefix(head[:], []byte("QFI\xfb")) || n > longest || off > 1<<30 {
		return "", nil
	}
	name := make([]byte, n)
	if _, err := r.ReadAt(name, int64(off)); err != nil && !errors.Is(err, io.EOF) {
		return "", err
	}
	return string(name), nil
}
