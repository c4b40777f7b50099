package mount

import (
	"errors"

	"glimpse/cmd/glimpse/client/hostdisk"

	"golang.org/x/sys/unix"
)

// withdrawDamaged deletes the file of a disk whose image has proved damaged, so that no new guest gets it. Running
// guests keep their open file, and its data goes with the last of them.
func (f *fileSystem) withdrawDamaged(sha1 string) (isDamaged bool) {
	//mutate:true TestDamagedDiskServesOnlyRunningGuests
	if !f.disks.IsDamaged(sha1) {
		return false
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
