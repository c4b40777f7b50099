package disk

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"glimpse/cachestore/chunk"
	"glimpse/registry/base/vfs"
)

// recoverWorkers is the number of directories that are read concurrently. It exceeds the
// number of cores of small machines, because the workers wait for the disk.
const recoverWorkers = 8

// load fills the index, unless that has happened. Others may use the empty tier meanwhile, so a second tier reads the directories.
func (t *Tier) load(g *guardedFS) error {
	if t.loaded.Load() {
		return nil
	}
	found := newTier(t.config)
	found.current.Store(g)
	if err := found.recover(g.ctx); err != nil {
		return err
	}
	t.addRecovered(found, found.readUses())
	return nil
}

// recover reads the objects from the directories. Nobody else uses the tier.
func (t *Tier) recover(ctx context.Context) error {
	clean, err := t.removeCleanMarker()
	if err != nil {
		return err
	}
	t.usage.unclean = !clean
	names, err := t.fs().ReadDir(t.dir)
	if err != nil {
		return err
	}
	prefixes := make(chan string, len(names))
	for _, name := range names {
		if strings.HasPrefix(name, tempPrefix) {
			_ = t.fs().Remove(filepath.Join(t.dir, name))
		} else if len(name) == 2 {
			prefixes <- name
		}
	}
	close(prefixes)
	var wg sync.WaitGroup
	for range recoverWorkers {
		wg.Go(func() {
			for prefix := range prefixes {
				if ctx.Err() == nil {
					t.recoverPrefix(ctx, prefix, clean)
				}
			}
		})
	}
	wg.Wait()
	if ctx.Err() != nil {
		return errOutOfUse
	}
	return nil
}

// removeCleanMarker reports whether the last stop was clean. The removal is durable before the
// tier writes anything else.
func (t *Tier) removeCleanMarker() (clean bool, err error) {
	marker := filepath.Join(t.dir, cleanMarkerFile)
	b, err := vfs.ReadFile(t.fs(), marker, pageSize)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	clean = err == nil && string(b) == magic
	if err := t.fs().Remove(marker); err != nil {
		return false, err
	}
	return clean, t.fs().SyncDir(t.dir)
}

// recoverPrefix reads one of the 256 directories by the first two hex digits of the hash.
func (t *Tier) recoverPrefix(ctx context.Context, prefix string, clean bool) {
	names, err := t.fs().ReadDir(filepath.Join(t.dir, prefix))
	if err != nil {
		t.log.Warn("cannot read a directory of the cache; its chunks are not used", "directory", prefix, "error", err)
		return
	}
	for _, name := range names {
		if h, ok := parseHash(name); ok && name[:2] == prefix && ctx.Err() == nil {
			t.recoverObject(h, clean)
		}
	}
}

// recoverObject adds the chunks of one object. It removes temporary files.
func (t *Tier) recoverObject(h keyHash, clean bool) {
	dir := h.dir(t.dir)
	names, err := t.fs().ReadDir(dir)
	if err != nil {
		t.log.Warn("cannot read a directory of the cache; its chunks are not used", "directory", dir, "error", err)
		return
	}
	if t.isAbandonedUpload(dir) {
		for _, name := range names {
			_ = t.fs().Remove(filepath.Join(dir, name))
		}
		_ = t.fs().Remove(dir)
		return
	}
	state := stateUnread
	if !clean {
		state = stateUnverified
	}
	o := t.holdObject(h, true)
	defer t.releaseObject(o)
	slices.Sort(names) // each chunk then goes to the end of the table
	o.chunks.resize(len(names))
	for _, name := range names {
		if index, length, generation, ok := parseFileName(name); ok {
			t.recoverChunk(o, dir, name, chunkEntry{index, length, generation, state, chunk.UnknownDigest})
		} else if name == zeroLogFile {
			t.recoverZeros(o, dir)
		} else if name == metadataFile {
			t.recoverMetadata(o, dir)
		} else if strings.HasPrefix(name, tempPrefix) {
			_ = t.fs().Remove(filepath.Join(dir, name))
		}
	}
	if n := len(o.chunks.entries); 4*n < 3*len(names) {
		o.chunks.resize(n)
	}
}

// isAbandonedUpload reports whether a directory belongs to an upload that ended with its
// process. If the key file is lost, too, the chunks stay until they are evicted.
func (t *Tier) isAbandonedUpload(dir string) bool {
	keys, err := readKeys(t.fs(), dir)
	return err == nil && keys[0].IsUpload()
}

// recoverChunk adds the newest generation of a chunk, and deletes the older ones.
func (t *Tier) recoverChunk(o *object, dir, name string, info chunkEntry) {
	if info.length == 0 || int64(info.length) > t.config.Geometry.ChunkSize {
		_ = t.fs().Remove(filepath.Join(dir, name))
		return
	}
	o.lastGeneration = max(o.lastGeneration, info.generation)
	if older, exists := o.chunks.put(chunkInfo{chunkEntry: info}); exists {
		_ = t.fs().Remove(filepath.Join(dir, fileName(older.index, older.length, older.generation)))
	}
}

func (t *Tier) recoverZeros(o *object, dir string) {
	b, err := vfs.ReadFile(t.fs(), filepath.Join(dir, zeroLogFile), maxZeroLogBytes)
	if err != nil {
		t.log.Warn("cannot read the zero chunks of a cached object; they are fetched again", "directory", dir, "error", err)
		return
	}
	o.zeros = map[uint32]struct{}{}
	for _, i := range parseZeroLog(o.hash, b) {
		o.zeros[i] = struct{}{}
	}
}

// addRecovered moves the found objects into the index, except for those that RemoveObject has removed meanwhile.
func (t *Tier) addRecovered(found *Tier, uses savedUses) {
	t.leftovers.mu.Lock()
	defer t.leftovers.mu.Unlock()
	t.policyMu.Lock()
	defer t.policyMu.Unlock()
	for h := range t.leftovers.objects {
		//mutate:delete cachestore.TestStoreStartsWithSickDisk
		delete(found.shardFor(h).objects, h)
	}
	n := 0
	for s := range found.shards {
		for _, o := range found.shards[s].objects {
			n += len(o.chunks.entries)
		}
	}
	t.policy.Grow(n)
	t.counters.chunks.Store(int64(n))
	var bytes int64
	saved := map[keyHash][]bool{} // the extents that were retained before the stop
	for s := range found.shards {
		for h, o := range found.shards[s].objects {
			o.shard = &t.shards[s]
			for _, info := range o.chunks.entries {
				cost := diskCost(int(info.length))
				bytes += cost
				history, idle, wasRetained := uses.find(chunkID{h, info.index})
				t.policy.Restore(chunkID{h, info.index}, cost, history, idle)
				if wasRetained {
					saved[h] = withExtent(saved[h], t.config.Geometry.ExtentOf(int(info.index)))
				}
			}
		}
		t.shards[s].mu.Lock()
		t.shards[s].objects = found.shards[s].objects
		t.shards[s].mu.Unlock()
	}
	t.policy.Sort()
	if t.retained.extents == nil { // else Retain has come before the disk worked
		t.retained.extents = saved
	}
	t.retained.refused, t.retained.loaded = true, true // the next Retain or fitRetained looks at these chunks
	t.usage.mu.Lock()
	defer t.usage.mu.Unlock()
	t.usage.bytes += bytes
	t.usage.unclean = found.usage.unclean
	t.counters.changes.Add(1)
	t.loaded.Store(true)
}
