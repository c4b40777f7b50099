package hostdisk

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"time"

	"github.com/google/renameio/v2"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/registry/base/pause"
)

// Nodes offer a disk only after they have compared its image with the hash. A disk that an earlier version has offered
// can have wrong blocks. Its guests keep running, while this host asks for the result of that comparison.

// The pause between two questions doubles from the first value to the second one.
const firstVerdictPause, maxVerdictPause = 2 * time.Second, 5 * time.Minute

// awaitVerdict stores whether the blocks of an unchecked disk are correct. The question also starts the hash.
func (d *Disk) awaitVerdict() {
	wait := time.Duration(0)
	if d.created { // the node has just answered without a verdict
		wait = maxVerdictPause
	}
	for ; pause.For(d.ctx, wait) == nil; wait = pause.Double(wait, firstVerdictPause, maxVerdictPause) {
		ctx, cancel := context.WithTimeout(d.ctx, openTimeout)
		found, err := d.store.config.Source.FindDisk(ctx, d.name)
		cancel()
		image := d.image
		switch {
		//mutate:replace TestUncheckedDiskLearnsItsVerdict imageapi.IsDamaged(err) || => imageapi.IsDamaged(nil) ||
		case imageapi.IsDamaged(err) || err == nil && found.WasDamaged:
			image.Damaged = true
			d.damaged.Store(true)
			d.store.config.Log.Error("the disk of an image may have wrong data, so no new guest gets it", "image", image.ID)
		case err == nil && found.Checked:
			image.Checked = true
		default:
			continue
		}
		if err := writeInfo(d.store.folder(d.name), image); err != nil {
			d.warn("the result of the image's check is not stored", err)
		}
		return
	}
}

// IsDamaged reports whether the disk in the folder comes from an image that has proved damaged. No new guest may
// use such a disk.
func (s *Store) IsDamaged(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := s.disks[name]
	return d != nil && d.IsDamaged()
}

// IsDamaged is Store.IsDamaged for this disk.
func (d *Disk) IsDamaged() bool { return d.image.Damaged || d.damaged.Load() }

// RemoveDamaged is Remove for the disk of an image, if IsDamaged. The disk stays unless the nodes offer a sound one,
// because the data of its guests depends on it.
func (s *Store) RemoveDamaged(ctx context.Context, imageID string) error {
	name := nameOf(imageID)
	if !s.IsDamaged(name) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	//mutate:false TestUncheckedDiskLearnsItsVerdict
	if _, err := s.config.Source.FindDisk(ctx, name); err != nil {
		return fmt.Errorf("the disk in the folder may have wrong data, and the nodes offer no other one now: %w", err)
	}
	return s.Remove(name)
}

func writeInfo(folder string, image Image) error {
	b, err := json.Marshal(image)
	if err != nil {
		return err
	}
	return renameio.WriteFile(filepath.Join(folder, infoFile), append(b, '\n'), 0o600)
}
