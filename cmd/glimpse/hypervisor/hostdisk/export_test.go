package hostdisk

import (
	"math"
	"os"
)

func init() { reserved = math.MaxUint64 } // the tests must not depend on the free space of the machine

// FailWrites makes all writes to the folder fail, as if the file system were full.
func (d *Disk) FailWrites() error {
	f, err := os.Open(d.file.data.Name())
	if err != nil {
		return err
	}
	old := d.file.data
	d.file.data = f
	return old.Close()
}

// DropUnused drops a disk without users, as dropBlocks does. It calls between after it has decided so.
func (s *Store) DropUnused(d *Disk, between func()) {
	if d.stopCompletion() {
		between()
		s.drop(d, 0, d.file.blocks())
	}
}
