package offline

import (
	"context"
	"strings"
	"time"
)

// batchManifestBytes ends a batch of manifests.
const batchManifestBytes = 1 << 20

// missingFile is the file of an image, or of a manifest that the image needs.
type missingFile struct {
	name string
	of   *entry
	key  string // of a manifest
	size int64  // of a manifest, estimated
}

// save brings the folder up to date. The state is also written during an outage, to record the used part of the grace.
func (f *follower) save(ctx context.Context) error {
	f.mu.Lock()
	isUrgent := f.hasNews || len(f.obsolete) > 0
	f.mu.Unlock()
	if isUrgent || !time.Now().Before(f.stateAt) {
		f.stateAt = time.Time{}
		if err := f.gate.Do(ctx, f.writeState, nil); err != nil {
			return err
		}
		f.stateAt = time.Now().Add(f.shortInterval())
	}
	if !f.lacksFiles {
		return nil
	}
	f.lacksFiles = false // after an error, the next comparison leads to the next attempt
	manifests, images := f.findMissingFiles()
	if len(manifests)+len(images) == 0 {
		return nil
	}
	var err error
	for end := time.Now().Add(stepTime); err == nil && len(manifests)+len(images) > 0 && !f.lacksFiles; {
		if len(images) > 0 {
			err = f.saveImage(ctx, images[0])
			images = images[1:]
		} else {
			manifests, err = f.saveManifests(ctx, manifests)
		}
		f.lacksFiles = time.Now().After(end)
	}
	if err != nil {
		return err
	}
	return f.gate.Do(ctx, f.syncDir, nil)
}

// findMissingFiles also retires the manifests that no image needs.
func (f *follower) findMissingFiles() (manifests, images []missingFile) {
	f.mu.Lock()
	defer f.mu.Unlock()
	keys, needed := map[string]bool{}, map[string]bool{}
	for id, e := range f.images {
		if name := f.nameLocked(imagePrefix, id); !f.files[name] {
			images = append(images, missingFile{name: name, of: e})
		}
		for _, l := range e.Locations {
			if l.Content == nil || keys[l.Content.Key] {
				continue
			}
			name := f.nameLocked(manifestPrefix, l.Content.Key)
			keys[l.Content.Key], needed[name] = true, true
			if !f.files[name] {
				manifests = append(manifests, missingFile{name, e, l.Content.Key, l.Content.Size / dataPerManifestByte})
			}
		}
	}
	for name := range f.files {
		// An image that waits for its read may need its manifest again.
		if len(f.missing) == 0 && strings.HasPrefix(name, manifestPrefix) && !needed[name] {
			f.retireLocked(name)
		}
	}
	return manifests, images
}

func (f *follower) saveImage(ctx context.Context, m missingFile) error {
	content, ok := newImageFile(m.of, f.stores, f.IsOwn)
	if !ok {
		return nil
	}
	return f.gate.Do(ctx, func() error { return f.addFile(m.name, content, m.of) }, nil)
}

// saveManifests saves one batch.
func (f *follower) saveManifests(ctx context.Context, all []missingFile) (rest []missingFile, err error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	var keys []string
	var size int64
	for _, m := range all[:min(len(all), batchImages)] {
		keys = append(keys, m.key)
		if size += m.size; size >= batchManifestBytes {
			break
		}
	}
	found, err := f.Database.WholeManifests(ctx, keys)
	for _, m := range all[:len(keys)] {
		if segments := found[m.key]; err == nil && segments != nil {
			err = f.gate.Do(ctx, func() error { return f.addFile(m.name, segments, m.of) }, nil)
		}
	}
	return all[len(keys):], err
}
