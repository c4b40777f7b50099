package mount

import (
	"errors"
	"os"
	"slices"
	"time"

	"glimpse/cmd/glimpse/hypervisor/hostdisk"

	"golang.org/x/sys/unix"
)

// creationTime is the longest time between the creation of a guest's folder and Nova's search for its image.
const creationTime = 10 * time.Minute

// withdrawDamaged keeps a disk whose image has proved damaged from new guests, and reports whether lookups must fail.
// The guests in Nova's folder would lose their own data with their backing file. So the disk stays for them, and is
// hidden only while Nova creates a guest. Otherwise the file is deleted, and its data goes with its last user.
func (f *fileSystem) withdrawDamaged(sha1 string) (isHidden bool) {
	//mutate:true TestDamagedDiskServesOnlyRunningGuests
	if !f.disks.IsDamaged(sha1) {
		return false
	}
	instances := link(f.root) + "/.."
	for range maxAbsence {
		//mutate:false TestDamagedDiskStaysForStoppedGuests
		if used, err := findUsedDisks(instances); err != nil || len(used[sha1]) > 0 {
			return err != nil || mayCreateGuest(instances)
		}
	}
	err := f.hide(f.root, dirEntry{rootNode, diskPrefix + sha1}, unix.Renameat)
	if err == nil || errors.Is(err, unix.ENOENT) {
		err = f.disks.Remove(sha1)
	}
	if err != nil && !errors.Is(err, hostdisk.ErrNoDisk) {
		f.log.Warn("a damaged disk still needs space", "disk", sha1, "error", err)
	}
	return true
}

// mayCreateGuest reports whether the folder of a guest is new, and has no disk yet. Nova looks for the image between
// these two steps. A guest that runs from a volume never gets such a disk.
func mayCreateGuest(instances string) bool {
	folders, err := os.ReadDir(instances)
	return err != nil || slices.ContainsFunc(folders, func(folder os.DirEntry) bool {
		if !guestFolder.MatchString(folder.Name()) {
			return false
		}
		dir := instances + "/" + folder.Name()
		if _, err := os.Stat(dir + "/disk"); err == nil {
			return false
		}
		info, err := os.Stat(dir)
		return err != nil || time.Since(info.ModTime()) < creationTime
	})
}
