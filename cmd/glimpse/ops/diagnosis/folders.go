package diagnosis

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"time"

	"glimpse/backends"
	"glimpse/backends/file"
	"glimpse/cmd/glimpse/config"
	"glimpse/proxy/images/origin"
	"glimpse/registry/base/pause"

	"golang.org/x/sys/unix"
)

const (
	newestLocations = 30
	// settledAge is longer than the minute for which a client of NFS remembers that a file does not exist.
	settledAge = 70 * time.Second
	// folderWait limits the wait for a look at the folders. The facts of a node with a hanging mount have no folders.
	folderWait = 2 * time.Second
)

// sharedFolder is a file store with shared: true that this node reads.
type sharedFolder struct {
	store origin.Store
	paths []string
}

// observer looks at the shared folders in its own goroutine, so that a slow mount delays no other facts.
type observer struct {
	folders  []sharedFolder
	database Database
	wake     chan struct{}

	mu    sync.Mutex
	last  map[string]FolderFacts
	began time.Time     // of the look that has made last
	done  chan struct{} // closed at the end of the next look
}

func newObserver(c config.Config, stores []origin.Store, db Database) *observer {
	o := &observer{database: db, wake: make(chan struct{}, 1), done: make(chan struct{})}
	configs := DecodeStores(c)
	for _, st := range stores {
		if st.Traits.Folder && !st.Unshared && MemberOf(c).Reads(st.Zone) && c.IsClustered() {
			o.folders = append(o.folders, sharedFolder{st, configs[st.ID].Place().Folders})
		}
	}
	return o
}

// get returns facts that are not older than age, or nil.
func (o *observer) get(ctx context.Context, age time.Duration) map[string]FolderFacts {
	ctx, cancel := context.WithTimeout(ctx, folderWait)
	defer cancel()
	for oldest := time.Now().Add(-age); len(o.folders) > 0; {
		o.mu.Lock()
		last, began, done := o.last, o.began, o.done
		o.mu.Unlock()
		if began.After(oldest) {
			return last
		}
		pause.Wake(o.wake)
		if pause.Until(ctx, done) != nil {
			return nil
		}
	}
	return nil
}

// start looks at the folders on demand until ctx ends. wait abandons a look that hangs, so that the node can stop. That is
// safe, because a look only reads.
func (o *observer) start(ctx context.Context) (wait func()) {
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		o.run(ctx)
	}()
	return func() {
		select {
		case <-stopped:
		case <-time.After(folderWait):
		}
	}
}

func (o *observer) run(ctx context.Context) {
	for pause.Until(ctx, o.wake) == nil {
		began := time.Now()
		facts := o.look(ctx)
		o.mu.Lock()
		close(o.done)
		o.last, o.began, o.done = facts, began, make(chan struct{})
		o.mu.Unlock()
	}
}

// look notes only certain results. An outage of the database or of a folder is a problem of its own.
func (o *observer) look(ctx context.Context) map[string]FolderFacts {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	newest, _ := o.database.NewestLocations(ctx, time.Now().Add(-settledAge), newestLocations)
	all := map[string]FolderFacts{}
	for _, f := range o.folders {
		facts := FolderFacts{Markers: map[string]FileID{}}
		for _, path := range f.paths {
			if id, _ := file.Inspect(ctx, path, func() *FileID { return findMarker(path) }); id != nil {
				facts.Markers[path] = *id
			}
		}
		for _, l := range newest {
			at := backends.NewLocator(l.URL.Reveal())
			if !f.store.Owns(at) {
				continue
			}
			if _, err := f.store.Backend.Stat(ctx, at); err == nil {
				facts.Present = append(facts.Present, l.ID)
			} else if errors.Is(err, backends.ErrNotFound) {
				facts.Missing = append(facts.Missing, l.ID)
			}
		}
		all[f.store.ID] = facts
	}
	return all
}

func findMarker(folder string) *FileID {
	var st unix.Stat_t
	if unix.Stat(filepath.Join(folder, file.MarkerName), &st) != nil {
		return nil
	}
	changed, _ := st.Ctim.Unix()
	return &FileID{st.Ino, changed}
}
