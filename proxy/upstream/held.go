package upstream

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/registry"
	"glimpse/registry/base/vfs"

	"github.com/google/renameio/v2"
)

// A copy that compute hosts hold outlives its image and the process of this node. Its folder has these files, and one
// for each hold, whose modification time is the last renewal.
const (
	dataFile      = "data"
	digestsFile   = "digests"
	recordFile    = "record.json"
	readOrderFile = "read-order"
	holdPrefix    = "hold-"
)

// errNoSpace means that a copy can't stay on this node.
var errNoSpace = fmt.Errorf("less than a tenth of the file system is free: %w", chunk.ErrNotFound)

// isHeld reports whether a compute host holds the copy. The caller holds c.mu.
func (c *fileCopy) isHeld(now time.Time) bool {
	for _, end := range c.holds {
		if now.Before(end) {
			return true
		}
	}
	return false
}

func (c *fileCopy) isHeldNow() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.isHeld(time.Now())
}

// hold creates or renews the hold of a host. onlyHeld requires that a host holds the copy already.
func (cs *Copies) hold(c *fileCopy, host string, onlyHeld bool) error {
	now, name, holds := time.Now(), holdFile(host), c.currentHolds()
	held, isNew, isFull := len(holds) > 0, holds[name].IsZero(), len(holds) >= registry.MaxHolds
	free, total := cs.folder.freeSpace(cs.tasks.ctx)
	switch {
	case held && isNew && isFull:
		return fmt.Errorf("%d hosts hold the image: %w", registry.MaxHolds, chunk.ErrNotFound)
	case held:
	//mutate:false TestWithdrawnImageNeedsHold
	case onlyHeld:
		return chunk.ErrNotFound
	case float64(free) <= keptFree*float64(total):
		return errNoSpace
	default:
		if err := c.save(); err != nil {
			return err
		}
	}
	if err := renameio.WriteFile(filepath.Join(c.folder, name), nil, 0o600); err != nil {
		return err
	}
	if err := (vfs.OS{}).SyncDir(c.folder); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil { // the node stops, and may delete the copy
		return c.err
	}
	if c.holds == nil {
		c.holds = map[string]time.Time{}
	}
	c.holds[name] = now.Add(registry.HoldLife)
	return nil
}

// holdFile returns the name of the file for a hold: see registry.HoldName.
func holdFile(name string) string {
	host, user := registry.SplitHoldName(name)
	sum := sha256.Sum256([]byte(host))
	return strings.TrimSuffix(holdPrefix+hex.EncodeToString(sum[:])+" "+user, " ")
}

// save writes all that loadCopy needs to the disk.
func (c *fileCopy) save() error {
	if err := c.file.Sync(); err != nil {
		return err
	}
	if err := renameio.WriteFile(filepath.Join(c.folder, digestsFile), c.digests, 0o600); err != nil {
		return err
	}
	b, err := json.Marshal(c.record)
	if err != nil {
		return err
	}
	if err := renameio.WriteFile(filepath.Join(c.folder, recordFile), b, 0o600); err != nil {
		return err
	}
	return (vfs.OS{}).SyncDir(filepath.Dir(c.folder)) // the folder is new
}

// endHold ends the hold of a host, if there is one.
func (c *fileCopy) endHold(host string) error {
	c.mu.Lock()
	ended, err := registry.EndedHolds(holdFile(host), slices.Collect(maps.Keys(c.holds)))
	for _, name := range ended {
		delete(c.holds, name)
	}
	c.mu.Unlock()
	for _, name := range ended {
		if removed := os.Remove(filepath.Join(c.folder, name)); !errors.Is(removed, fs.ErrNotExist) {
			err = errors.Join(err, removed)
		}
	}
	return err
}

// heldRecord returns the record of a held image and its holders as JSON.
func (c *fileCopy) heldRecord() ([]byte, error) {
	users := map[string]bool{}
	for name := range c.currentHolds() {
		_, user := registry.SplitHoldName(name)
		users[" "+user] = true // without the host, because thousands of hosts share a user
	}
	if len(users) == 0 {
		return nil, chunk.ErrNotFound
	}
	return json.Marshal(withdrawn{record: c.record, Holders: slices.Sorted(maps.Keys(users))})
}

func (c *fileCopy) readOrder() ([]byte, error) {
	b, err := os.ReadFile(filepath.Join(c.folder, readOrderFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, chunk.ErrNotFound
	}
	return b, err
}

// saveReadOrder merges the order of a boot with the stored one. Most boots change nothing.
func (c *fileCopy) saveReadOrder(order []byte) error {
	old, _ := c.readOrder() // the report replaces an order that can't be read
	merged := registry.MergeReadOrder(registry.DecodeReadOrder(old), registry.DecodeReadOrder(order))
	order = registry.EncodeReadOrder(merged)
	if bytes.Equal(order, old) {
		return nil
	}
	return renameio.WriteFile(filepath.Join(c.folder, readOrderFile), order, 0o600)
}

// loadCopies opens the held copies of an earlier process, and deletes all others.
func (cs *Copies) loadCopies() error {
	folders, err := os.ReadDir(cs.cfg.Folder)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, f := range folders {
		folder := filepath.Join(cs.cfg.Folder, f.Name())
		c, err := cs.loadCopy(folder)
		//mutate:false TestUnreadableHeldCopyIsNotDeleted
		if unreadable := (*fs.PathError)(nil); errors.As(err, &unreadable) && !errors.Is(err, fs.ErrNotExist) {
			cs.cfg.Log.Error("a copy of an image can't be read, and guests may need it: repair the disk of data_dir and restart the node, or delete the folder", "folder", folder, "error", err)
			continue
		}
		if err != nil {
			if !errors.Is(err, fs.ErrNotExist) { // it was never held
				cs.cfg.Log.Warn("a copy of an image that compute hosts held is lost", "folder", folder, "error", err)
			}
			if err := os.RemoveAll(folder); err != nil {
				return err
			}
			continue
		}
		cs.byImage[c.record.slot()] = c
		cs.leaveCopy(c)
	}
	return nil
}

// loadCopy opens a held copy. The error is fs.ErrNotExist if no host holds it.
func (cs *Copies) loadCopy(folder string) (*fileCopy, error) {
	c := &fileCopy{folder: folder, changed: make(chan struct{}), users: 1, holds: map[string]time.Time{}}
	b, err := os.ReadFile(filepath.Join(folder, recordFile))
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(b, &c.record); err != nil {
		return nil, err
	}
	if c.digests, err = os.ReadFile(filepath.Join(folder, digestsFile)); err != nil {
		return nil, err
	}
	files, err := os.ReadDir(folder)
	if err != nil {
		return nil, err
	}
	for _, f := range files {
		if info, err := f.Info(); err == nil && strings.HasPrefix(f.Name(), holdPrefix) {
			c.holds[f.Name()] = info.ModTime().Add(registry.HoldLife)
		}
	}
	if !c.isHeld(time.Now()) {
		return nil, fs.ErrNotExist
	}
	if c.file, err = os.Open(filepath.Join(folder, dataFile)); err != nil {
		return nil, err
	}
	info, err := c.file.Stat()
	if want := c.record.object(digestsPart, cs.cfg.Geometry).Size; err != nil || info.Size() != c.record.Size || int64(len(c.digests)) != want {
		c.file.Close()
		return nil, errors.Join(err, errors.New("its files have a wrong size"))
	}
	c.available = c.record.Size
	ctx, cancel := context.WithCancel(cs.tasks.ctx)
	c.cancel = cancel
	cs.tasks.start(func(context.Context) { cs.keepFile(ctx, c) })
	return c, nil
}

// A held copy gets a successor if a chunk is damaged, or if the image's record has changed. Hosts renew their holds
// after days, and the upstream service may delete the image before. So the held copy stays until the new one is
// complete and has all holds.

// repairInterval is the time between two attempts to replace a damaged copy. Its other chunks stay readable.
const repairInterval = time.Minute

// needsRepair reports whether the file should be read again because a chunk is damaged.
func (c *fileCopy) needsRepair() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.repair.IsZero() && !time.Now().Before(c.repair)
}

// replaceLocked makes next the successor of last, or of its held predecessor. The caller holds Copies.mu.
func replaceLocked(last, next *fileCopy) {
	if last.replaces != nil {
		next.replaces, last.replaces = last.replaces, nil
	} else if len(last.currentHolds()) > 0 && last.addUser() {
		next.replaces = last
	}
	if held := next.replaces; held != nil {
		held.mu.Lock()
		defer held.mu.Unlock()
		if !held.repair.IsZero() {
			held.repair = time.Now().Add(repairInterval)
		}
	}
}

// currentHolds returns the holds that have not expired. c can be nil.
func (c *fileCopy) currentHolds() map[string]time.Time {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	holds := maps.Clone(c.holds)
	maps.DeleteFunc(holds, func(_ string, end time.Time) bool { return !time.Now().Before(end) })
	return holds
}

// takeHolds stores the holds of a complete copy on the disk, and then removes them from the copy that it replaces.
func (cs *Copies) takeHolds(c, held *fileCopy) {
	holds := c.currentHolds()
	err := c.save()
	for name := range holds {
		if err == nil {
			err = renameio.WriteFile(filepath.Join(c.folder, name), nil, 0o600)
		}
	}
	if err == nil {
		err = (vfs.OS{}).SyncDir(c.folder)
	}
	if err != nil {
		cs.cfg.Log.Error("the new copy of an image does not survive a restart, so the old one stays: check the disk of data_dir", "image", c.record.ID, "error", err)
		return
	}
	cs.mu.Lock()
	isMine := c.replaces == held
	if isMine {
		c.replaces = nil
	}
	cs.mu.Unlock()
	if !isMine { // c was removed or replaced
		return
	}
	held.mu.Lock()
	held.holds = nil
	held.mu.Unlock()
	for name := range holds {
		_ = os.Remove(filepath.Join(held.folder, name)) // else it expires after a restart
	}
	cs.leaveCopy(held)
}
