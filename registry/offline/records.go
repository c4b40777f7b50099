package offline

import (
	"context"
	"crypto/cipher"
	"crypto/rand"
	"encoding/json"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/base/vfs"
	"glimpse/registry/base/vfs/gate"
	"glimpse/registry/image"
)

const (
	folderTimeout = 10 * time.Second
	// maxSilence is the age of a call from which invalidations don't wait for the folder.
	maxSilence = 2 * time.Second
)

// Config configures Records.
type Config struct {
	FS     vfs.FS
	Dir    string
	NodeID string
	Login  secret.Text   // the URL of the database, and all else that decides what the node reads there
	Epoch  uint32        // of the node's previous start
	Grace  time.Duration // for how long a confirmed record may be used
	Lease  time.Duration // max_staleness; see state.Informed
	Log    *slog.Logger
}

// Records are the saved images of one node. Several goroutines may use them at once.
type Records struct {
	config Config
	gate   *gate.Gate
	key    atomic.Pointer[func() (cipher.AEAD, error)]
	now    func() moment

	mu         sync.Mutex
	state      state
	hasNews    bool              // state.Values differ from the file
	recalls    bool              // see StartOffline
	images     map[string]*entry // by keyOf
	byLocation map[int64]*entry
	bytes      int64           // of images
	changed    map[string]bool // ids that were invalidated since the follower began its step
	files      map[string]bool // names of current files, from the start of their write
	obsolete   map[string]bool // names of files that must go

	lastManifest manifestFile
}

// state is the content of the state file.
type state struct {
	Generation string // part of the names of all other files, so that a new generation disowns them
	Epoch      uint32
	Database   []byte // see SetDatabase
	Confirmed  confirmation
	Values     map[string]json.RawMessage // see Remember
	// Informed is missing in old files. With a short lease, their node has received no invalidations.
	Informed bool
}

// entry is one image. Only firstPins changes, under Records.mu.
type entry struct {
	registry.ImageFacts
	stamp     string
	firstPins map[int64]registry.Pin // of locations whose first read came during an outage
}

// keyOf ignores the case of an id, as MySQL does.
func keyOf(id string) string { return strings.ToLower(id) }

// Open reads the files of the previous start, and writes nothing. Without usable files, the result is empty.
func Open(c Config) *Records { return openWithClock(c, currentMoment) }

func openWithClock(c Config, now func() moment) *Records {
	r := &Records{
		config: c, now: now, gate: gate.New(gate.Config{Calls: 1, Timeout: folderTimeout}),
		state:  state{Generation: rand.Text(), Informed: true, Values: map[string]json.RawMessage{}},
		images: map[string]*entry{}, byLocation: map[int64]*entry{},
		changed: map[string]bool{}, files: map[string]bool{}, obsolete: map[string]bool{},
	}
	r.key.Store(new(sync.OnceValues(c.newCipher)))
	if err := r.readFolder(); err != nil {
		c.Log.Info("the image records in data_dir are not used, and the node will save them again", "reason", err)
	}
	return r
}

// IsWithinGrace reports whether StartOffline would succeed now.
func (r *Records) IsWithinGrace() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, ok := r.ageLocked()
	return ok
}

// StartOffline reports whether the node can start without its database, and how old the records are. Remember then returns
// saved values until the first comparison.
func (r *Records) StartOffline() (age time.Duration, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	age, r.recalls = r.ageLocked()
	return age, r.recalls
}

// SetDatabase receives a value that only this database has. It discards the records of another database.
func (r *Records) SetDatabase(ctx context.Context, id []byte) {
	r.mu.Lock()
	isOther := string(r.state.Database) != string(id)
	r.state.Database = id
	r.mu.Unlock()
	//mutate:false TestFilesOfOthersAreNotTrusted
	if isOther {
		r.discard(ctx)
	}
}

// SetLogin replaces Config.Login. The node then saves all images again, so that a start with the new login can read them.
func (r *Records) SetLogin(ctx context.Context, login secret.Text) {
	c := r.config
	c.Login = login
	r.key.Store(new(sync.OnceValues(c.newCipher)))
	r.mu.Lock()
	for name := range r.files {
		//mutate:delete TestNewLoginKeepsRecordsForNextStart
		r.retireLocked(name)
	}
	r.mu.Unlock()
	_ = r.gate.Do(ctx, r.writeState, nil) // Run tries again, and logs the error
}

func (r *Records) cipher() (cipher.AEAD, error) { return (*r.key.Load())() }

// SetEpoch lets the next start trust the files. It comes before Run, and before the first invalidation.
func (r *Records) SetEpoch(ctx context.Context, epoch uint32) {
	r.mu.Lock()
	r.state.Epoch = epoch
	r.mu.Unlock()
	_ = r.gate.Do(ctx, r.writeState, nil) // Run tries again, and logs the error
}

// discard forgets all images, and removes all files.
func (r *Records) discard(ctx context.Context) {
	r.mu.Lock()
	for id := range r.images {
		r.removeLocked(id)
	}
	for name := range r.files {
		r.retireLocked(name)
	}
	r.state.Generation, r.state.Confirmed = rand.Text(), confirmation{}
	hasFiles := len(r.obsolete) > 0
	r.mu.Unlock()
	if hasFiles {
		_ = r.gate.Do(ctx, r.removeObsolete, nil) // Run tries again
	}
}

func (r *Records) ageLocked() (age time.Duration, withinGrace bool) {
	c := r.state.Confirmed.advance(r.now())
	//mutate:replace TestNothingExtendsTheGrace && c.Age < r.config.Grace =>
	return c.Age, c.exists() && c.Age < r.config.Grace
}

// find returns nil unless the image is saved and within the grace.
func (r *Records) find(id string) (*entry, time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if age, ok := r.ageLocked(); ok {
		return r.images[keyOf(id)], age
	}
	return nil, 0
}

// Record implements registry.SavedRecords.
func (r *Records) Record(id string) (image.Image, time.Duration, bool) {
	e, age := r.find(id)
	if e == nil {
		return image.Image{}, 0, false
	}
	return e.Record.Clone(), age, true
}

// Compare implements registry.SavedRecords. So an outage does not undo a change that a client has seen.
func (r *Records) Compare(id string, current image.Image) {
	e, _ := r.find(id)
	if e == nil {
		return
	}
	m := e.Record
	sameAccess := m.Status == current.Status && m.Visibility == current.Visibility && m.OwnerID() == current.OwnerID()
	//mutate:false TestOutageUndoesNoChangeThatWasRead
	if !sameAccess || m.Version != current.Version || !m.UpdatedAt.Equal(current.UpdatedAt) {
		r.forget(id)
	}
}

// Invalidate implements registry.SavedRecords.
func (r *Records) Invalidate(ctx context.Context, id string) error {
	//mutate:true TestAcknowledgedInvalidationSurvivesCrash
	if !r.forget(id) {
		return nil
	}
	if r.gate.Silence() > maxSilence {
		return gate.ErrSilent
	}
	return r.gate.Do(ctx, r.removeObsolete, nil)
}

// forget removes an image from the memory, and makes Run read the image again.
func (r *Records) forget(id string) (hasFile bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.changed[keyOf(id)] = true
	r.removeLocked(id)
	return r.obsolete[r.nameLocked(imagePrefix, id)]
}

func (r *Records) addLocked(e *entry) {
	r.images[keyOf(e.Record.ID)] = e
	r.bytes += e.size()
	for id := range e.Locations {
		r.byLocation[id] = e
	}
}

func (r *Records) removeLocked(id string) {
	e := r.images[keyOf(id)]
	if e == nil {
		return
	}
	delete(r.images, keyOf(id))
	r.bytes -= e.size()
	for location := range e.Locations {
		delete(r.byLocation, location)
	}
	r.retireLocked(r.nameLocked(imagePrefix, id))
}

// retireLocked marks a file for removeObsolete, if the file may exist.
func (r *Records) retireLocked(name string) {
	if r.files[name] {
		delete(r.files, name)
		r.obsolete[name] = true
	}
}

// size estimates the memory of the entry.
func (e *entry) size() int64 {
	return e.Record.MemorySize() + int64(200*len(e.Members)+500*len(e.Locations))
}
