package offline

import (
	"context"
	"maps"
	"slices"
	"time"

	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

// Limits of what one node saves.
const (
	maxImages        = 10_000
	maxRecordBytes   = 256 << 10
	maxMemoryBytes   = 128 << 20
	maxDataBytes     = 32 << 40
	maxManifestBytes = maxDataBytes / dataPerManifestByte

	dataPerManifestByte = 4 << 20 / 32 // a digest for each chunk
)

const (
	stepPause     = time.Second      // collects invalidations for one statement
	stepTime      = 5 * time.Second  // after this time, long work pauses for invalidations and for the comparison
	usualInterval = 15 * time.Second // between two comparisons
	maxInterval   = 5 * time.Minute
	readTimeout   = 2 * time.Minute
	batchImages   = 100
)

// Source is the origin of the records.
type Source struct {
	Database registry.BulkReads
	// Stores returns the ids of the stores whose images the node saves. Without any, Run sends no statement and keeps no file.
	Stores func() []string
	// IsOwn reports whether the store has written the object of a location for the image.
	IsOwn func(imageID string, l image.Location) bool
	// OnChange is called for a saved image that has changed without an invalidation.
	OnChange func(imageID string)
	// IsLive reports whether writers find this node in the node table, and so send their invalidations.
	IsLive func() bool
}

// follower is the state of Run.
type follower struct {
	*Records
	Source
	stores     []string
	missing    []registry.ImageStamp // images to read, the most important first
	refused    map[string]string     // stamps of the images that were read and not kept, by id
	compareAt  time.Time
	stateAt    time.Time // of the next write of the state file
	lacksFiles bool
	wasLive    bool
	warned     map[string]bool
}

// Run keeps the records up to date until ctx ends.
func (r *Records) Run(ctx context.Context, s Source) {
	f := r.newFollower(s)
	for f.step(ctx); pause.For(ctx, stepPause) == nil; {
		f.step(ctx)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), maxSilence)
	defer cancel()
	_ = r.gate.Do(ctx, r.writeState, nil) // after an error, the stop is like a crash
}

func (r *Records) newFollower(s Source) *follower {
	return &follower{Records: r, Source: s, refused: map[string]string{}, warned: map[string]bool{}}
}

func (f *follower) step(ctx context.Context) {
	f.mu.Lock()
	changed := slices.Collect(maps.Keys(f.changed))
	clear(f.changed)
	f.mu.Unlock()
	if stores := f.Stores(); !slices.Equal(stores, f.stores) {
		f.stores, f.compareAt = stores, time.Time{}
		clear(f.refused)
	}
	if len(f.stores) == 0 {
		f.discard(ctx)
		return
	}
	isLive := f.IsLive()
	//mutate:false TestChangesBeforeHeartbeatAreFound
	if isLive && !f.wasLive {
		f.compareAt = time.Time{}
	}
	f.wasLive = isLive
	began := time.Now()
	err := f.read(ctx, changed)
	if err != nil {
		// The next comparison finds the rest. A statement that has failed slowly must not keep the server busy.
		f.missing, f.compareAt = nil, time.Now().Add(2*time.Since(began))
	}
	f.report(ctx, "database", err)
	f.report(ctx, "data_dir", f.save(ctx))
}

// report logs the start of a fault. Other parts report an outage of the database.
func (f *follower) report(ctx context.Context, part string, err error) {
	failed := err != nil && ctx.Err() == nil && image.KindOf(err) != image.Unavailable
	if failed && !f.warned[part] {
		f.config.Log.WarnContext(ctx, "could not save the image records of this zone for an outage of the database", "failed", part, "error", err)
	}
	f.warned[part] = failed
}

func (f *follower) read(ctx context.Context, changed []string) (err error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	switch {
	case !time.Now().Before(f.compareAt), len(changed) > maxImages:
		err = f.compareAll(ctx)
	case len(changed) > 0:
		var stamps []registry.ImageStamp
		stamps, err = f.Database.ImageStamps(ctx, f.stores, changed, maxImages)
		f.missing = append(stamps, f.missing...)
	}
	for end := time.Now().Add(stepTime); err == nil && len(f.missing) > 0 && time.Now().Before(end); {
		n := min(len(f.missing), batchImages)
		err = f.readImages(ctx, f.missing[:n])
		f.missing = f.missing[n:]
	}
	return err
}

// compareAll confirms the images whose stamps are unchanged, and forgets the others.
func (f *follower) compareAll(ctx context.Context) error {
	began, at := time.Now(), f.now()
	stamps, err := f.Database.ImageStamps(ctx, f.stores, nil, maxImages+1)
	if err != nil {
		return err
	}
	for _, id := range f.confirm(f.withinLimits(stamps), at) {
		//mutate:replace TestChangesWithoutInvalidationAreFound f.OnChange(id) => _ = id
		f.OnChange(id)
	}
	// A long list takes about 1% of the time of one connection, unless the grace is too short for that.
	forLoad := min(100*time.Since(began), f.config.Grace/4, maxInterval)
	f.compareAt = began.Add(max(f.shortInterval(), forLoad))
	f.stateAt, f.lacksFiles = time.Time{}, true
	return nil
}

func (f *follower) shortInterval() time.Duration { return min(usualInterval, f.config.Grace/10) }

func (f *follower) withinLimits(stamps []registry.ImageStamp) (kept []registry.ImageStamp) {
	room := int64(maxDataBytes)
	for _, s := range stamps {
		//mutate:false TestSavedImagesAreLimited
		if len(kept) == maxImages || s.Size > room {
			f.warnOfLimit(s.ID)
			continue
		}
		kept = append(kept, s)
		room -= max(s.Size, 0)
	}
	return kept
}

func (f *follower) warnOfLimit(id string) {
	if !f.warned["limit"] {
		f.config.Log.Warn("some images of this zone are not saved for an outage of the database, because they exceed the limits in docs/sites.md", "first", id)
	}
	f.warned["limit"] = true
}

func (f *follower) confirm(stamps []registry.ImageStamp, at moment) (forgotten []string) {
	current := make(map[string]string, len(stamps))
	for _, s := range stamps {
		current[s.ID] = s.Stamp
	}
	maps.DeleteFunc(f.refused, func(id, stamp string) bool { return current[id] != stamp })
	f.mu.Lock()
	defer f.mu.Unlock()
	for key, e := range f.images {
		//mutate:replace TestChangesWithoutInvalidationAreFound stamp != e.stamp => stamp == ""
		if stamp, ok := current[e.Record.ID]; !ok || stamp != e.stamp {
			f.removeLocked(key)
			forgotten = append(forgotten, e.Record.ID)
		}
	}
	f.state.Confirmed, f.recalls = confirmation{At: at}, false
	f.missing = slices.DeleteFunc(stamps, func(s registry.ImageStamp) bool { return f.images[keyOf(s.ID)] != nil || f.refused[s.ID] != "" })
	return forgotten
}

// readImages reads facts that are at least as new as their stamps. So the next comparison finds each change in between.
func (f *follower) readImages(ctx context.Context, batch []registry.ImageStamp) error {
	stamps := map[string]string{}
	for _, s := range batch {
		stamps[s.ID] = s.Stamp
	}
	all, err := f.Database.ImageFacts(ctx, slices.Sorted(maps.Keys(stamps)))
	for _, facts := range all {
		id := facts.Record.ID
		switch {
		case !isInStores(facts.Record, f.stores):
			f.refused[id] = stamps[id]
		case !f.add(&entry{ImageFacts: facts, stamp: stamps[id]}):
			f.refused[id] = stamps[id]
			f.warnOfLimit(id)
		}
		f.lacksFiles = true
	}
	return err
}

// add keeps an image unless an invalidation has overtaken its read.
func (f *follower) add(e *entry) (fits bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.removeLocked(e.Record.ID)
	//mutate:false TestSavedImagesAreLimited
	if e.size() > maxRecordBytes || f.bytes+e.size() > maxMemoryBytes {
		return false
	}
	//mutate:true TestInvalidationOvertakesRead
	if !f.changed[keyOf(e.Record.ID)] {
		f.addLocked(e)
	}
	return true
}
