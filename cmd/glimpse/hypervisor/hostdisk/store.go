package hostdisk

import (
	"context"
	"crypto/sha1"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/registry/base/pause"

	"github.com/gofrs/flock"
	"github.com/google/renameio/v2"
	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/sync/singleflight"
	"golang.org/x/time/rate"
)

const (
	// format is the version of the folder's layout.
	format = "glimpse disks 1\n"
	// findTimeout limits the search for an unknown disk. The caller then gets the image in another
	// way.
	findTimeout = 4 * time.Second
	// openTimeout is the same for callers that can't. After findTimeout, they wait only for nodes that are silent, because
	// these can be busy.
	openTimeout = time.Minute
	// maxTriesAfterFailure limits the attempts of a search after another one has failed. Nodes can answer questions but place
	// no holds, for example while their database is read-only. Each search would then take findTimeout.
	maxTriesAfterFailure = 2
	// lockTimeout is the time for a previous process to end.
	lockTimeout = 10 * time.Second
	// maxDiskSize is the largest file of ext4.
	maxDiskSize = 16 << 40
	// maxUnstored limits the blocks in memory that can't be stored.
	maxUnstored = 256
	// outageRetry is the longest pause between two questions whether a node answers again.
	outageRetry = 4 * time.Second
	// unusedName is a valid name that no disk has.
	unusedName = "0000000000000000000000000000000000000000"
)

// Config configures a Store.
type Config struct {
	Folder string // for the data; Open creates it
	Source Source
	// MaxSize limits the space for the data, in bytes. 0 means no limit.
	MaxSize int64
	// CompletionRate limits the background completion, in bytes per second. 0 means no limit.
	CompletionRate int64
	// CompleteUnheld completes each disk whose image the user may not hold, because a deletion would end its guests.
	CompleteUnheld bool
	Log            *slog.Logger
}

// Store has the disks of a host. It is safe for concurrent use.
type Store struct {
	config   Config
	lock     *flock.Flock
	ctx      context.Context // ends when the store closes
	cancel   context.CancelFunc
	searches singleflight.Group
	unstored *lru.Cache[blockKey, []byte]
	reads    activity           // of blocks for guests, from nodes
	link     imageapi.LinkSpeed // as the requests of guests find it
	tasks    sync.WaitGroup

	size        atomic.Int64 // space that the files need, in bytes
	writeFailed moment
	nearlyFull  chan struct{}

	completion     chan struct{} // full while a disk is being completed
	completionRate *rate.Limiter

	holdsChanged chan struct{}

	mu     sync.Mutex
	closed bool
	disks  map[string]*Disk
	unheld []Image // their holds are not released yet
	outage error   // of searches, while no node answers
	sent   sentReport

	searchFailed atomic.Bool // a search has failed since the last one that has found a disk
}

type blockKey struct {
	disk  *Disk // its name is not enough: after its removal, the image can have other data
	block uint32
}

// Open opens the disks in a folder. It sends no request. If another process uses the folder, Open
// waits for some seconds and then fails.
func Open(c Config) (_ *Store, err error) {
	s := &Store{
		config: c, disks: map[string]*Disk{}, lock: flock.New(filepath.Join(c.Folder, "lock")),
		nearlyFull: make(chan struct{}, 1), holdsChanged: make(chan struct{}, 1),
		completion: make(chan struct{}, 1), completionRate: rate.NewLimiter(rate.Inf, imageapi.BlockSize),
	}
	if c.CompletionRate > 0 {
		s.completionRate.SetLimit(rate.Limit(c.CompletionRate))
	}
	if s.unstored, err = lru.New[blockKey, []byte](maxUnstored); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(c.Folder, 0o700); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), lockTimeout)
	defer cancel()
	if _, err := s.lock.TryLockContext(ctx, 20*time.Millisecond); errors.Is(err, context.DeadlineExceeded) {
		return nil, fmt.Errorf("another process uses the folder %s; stop it, or choose another folder", c.Folder)
	} else if err != nil {
		return nil, err
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	if err := s.load(); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	s.tasks.Go(s.keepHolds)
	s.tasks.Go(s.keepLimit)
	return s, nil
}

// load checks the format of the folder and opens its disks.
func (s *Store) load() error {
	name := filepath.Join(s.config.Folder, "format")
	b, err := os.ReadFile(name)
	switch {
	case errors.Is(err, os.ErrNotExist):
		if err := renameio.WriteFile(name, []byte(format), 0o600); err != nil {
			return err
		}
	case err != nil:
		return err
	case string(b) != format:
		return fmt.Errorf("%s has the format %q, but this version of Glimpse needs %q; use the other version, or an empty folder", s.config.Folder, strings.TrimSpace(string(b)), strings.TrimSpace(format))
	}
	entries, err := os.ReadDir(s.config.Folder)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if !IsName(e.Name()) {
			continue
		}
		image, err := readInfo(s.folder(e.Name()))
		var d *Disk
		if err == nil {
			d, err = s.open(e.Name(), image, false)
		}
		if err != nil { // the disk was being created or deleted, or its files are damaged. Guests need the others
			s.config.Log.Warn("delete an incomplete disk", "name", e.Name(), "error", err)
			if err := os.RemoveAll(s.folder(e.Name())); err != nil {
				return err
			}
			continue
		}
		s.size.Add(d.file.allocated())
		d.loadCompletion()
	}
	return nil
}

func (s *Store) folder(name string) string { return filepath.Join(s.config.Folder, name) }

// IsName reports whether a disk can have this name.
func IsName(name string) bool {
	return len(name) == 2*sha1.Size && strings.Trim(name, "0123456789abcdef") == ""
}

func nameOf(imageID string) string {
	sum := sha1.Sum([]byte(imageID))
	return hex.EncodeToString(sum[:])
}

const infoFile = "disk.json"

func readInfo(folder string) (image Image, err error) {
	b, err := os.ReadFile(filepath.Join(folder, infoFile))
	if err != nil {
		return image, err
	}
	if err := json.Unmarshal(b, &image); err != nil {
		return image, err
	}
	if !image.hasDisk(filepath.Base(folder)) {
		return image, errors.New("invalid description of a disk")
	}
	return image, nil
}

// hasDisk reports whether an image can have a disk with this name.
func (m Image) hasDisk(name string) bool {
	return nameOf(m.ID) == name && m.Size > 0 && m.Size <= maxDiskSize
}

// open opens the files of a disk and adds it to the store.
func (s *Store) open(name string, image Image, created bool) (*Disk, error) {
	f, err := openBlockFile(s.folder(name), image.Size)
	if err != nil {
		return nil, err
	}
	d := &Disk{store: s, name: name, image: image, file: f, created: created, used: time.Now(), arrivals: map[uint32]*arrival{}, incomplete: make(chan struct{}, 1), question: &question{ended: closedChannel}}
	d.ctx, d.cancel = context.WithCancel(s.ctx)
	d.retries = newRetries()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		f.close()
		return nil, ErrClosed
	}
	s.disks[name] = d
	d.tasks.Go(d.keepComplete)
	d.tasks.Go(d.keepRechecking)
	if !image.Checked && !image.Damaged {
		d.tasks.Go(d.awaitVerdict)
	}
	return d, nil
}

// Names returns the names of the disks in the folder.
func (s *Store) Names() (names []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range s.listLocked() {
		names = append(names, d.name)
	}
	return names
}

// OpenImage does the same as Find, but waits for busy nodes up to a minute.
func (s *Store) OpenImage(ctx context.Context, imageID string) (*Disk, error) {
	return s.find(ctx, nameOf(imageID), openTimeout)
}

// Find opens the disk of an image. The name is the SHA-1 sum of the image's id. A disk in the folder needs no
// request. For others, Find asks the nodes. It returns ErrNoDisk if they offer no such disk, and another
// error after some seconds if no node answers. The caller must close the disk.
func (s *Store) Find(ctx context.Context, name string) (*Disk, error) {
	return s.find(ctx, name, findTimeout)
}

func (s *Store) find(ctx context.Context, name string, timeout time.Duration) (*Disk, error) {
	// Nova often looks for the kernel of servers whose image has none. Its id is "".
	if !IsName(name) || name == nameOf("") {
		return nil, ErrNoDisk
	}
	for {
		d, deleted := s.acquire(name)
		if d != nil {
			return d, nil
		}
		if deleted != nil {
			_ = pause.Until(ctx, deleted) // the next line handles the end of ctx
		}
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if _, err, _ := s.searches.Do(name, func() (any, error) { return nil, s.search(name, timeout) }); err != nil {
			return nil, err
		}
	}
}

// acquire adds a user to a disk in the folder. If the disk is being deleted, it returns a channel
// that is closed afterwards.
func (s *Store) acquire(name string) (_ *Disk, deleted chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := s.disks[name]
	if d == nil {
		return nil, nil
	}
	if d.deleted != nil {
		return nil, d.deleted
	}
	d.users++
	d.removed = false
	d.used = time.Now()
	return d, nil
}

// search asks the nodes for a disk, holds its image, and creates its files. Without the hold, a user could
// delete the image before all data has arrived.
func (s *Store) search(name string, timeout time.Duration) error {
	s.mu.Lock()
	known, outage := s.disks[name] != nil, s.outage
	s.mu.Unlock()
	if known {
		return nil
	}
	if outage != nil {
		return outage
	}
	image, hold, err := s.findHeld(name, timeout)
	if err == nil {
		err = s.create(name, image, hold)
	}
	if err != nil && image.ID != "" { // a node may have placed the hold
		s.mu.Lock()
		s.endHoldLocked(image)
		s.mu.Unlock()
	}
	return err
}

// findHeld finds an image and holds it. If that fails, it can return the image, too.
func (s *Store) findHeld(name string, timeout time.Duration) (image Image, h Hold, err error) {
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	begin := time.Now()
	for tries := 1; ; tries++ {
		attempt, end := context.WithTimeout(ctx, patience<<min(2*(tries-1), 6)) // another node may answer
		found, err := s.config.Source.FindDisk(attempt, name)
		if err == nil && !found.hasDisk(name) {
			err = fmt.Errorf("%w: a node describes it incorrectly", ErrNoDisk)
		}
		if err == nil {
			image = found
			h, err = s.config.Source.Hold(attempt, image)
		}
		end()
		if err == nil {
			s.searchFailed.Store(false)
		}
		if err == nil || errors.Is(err, ErrNoDisk) {
			return image, h, err
		}
		isSilent := errors.Is(err, context.DeadlineExceeded)
		if s.searchFailed.Load() && tries == maxTriesAfterFailure || !isSilent && time.Since(begin) > findTimeout || pause.For(ctx, jitter(200*time.Millisecond)) != nil {
			if s.ctx.Err() != nil {
				return image, h, ErrClosed
			}
			s.searchFailed.Store(true)
			err = fmt.Errorf("can't ask the nodes: %w", err)
			s.beginOutage(err)
			return image, h, err
		}
	}
}

// beginOutage lets searches fail at once until a node answers, at first with err. The question to the nodes concerns
// no image: if only the data of one image is unavailable, the other images must be found.
func (s *Store) beginOutage(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || s.outage != nil {
		return
	}
	s.outage = err
	s.tasks.Go(func() {
		for {
			cause := s.probeNodes()
			s.mu.Lock()
			s.outage = cause // the first error may be only the time limit of its search
			s.mu.Unlock()
			if cause == nil || pause.For(s.ctx, jitter(outageRetry)) != nil {
				return
			}
		}
	})
}

// probeNodes returns why no node answers, or nil.
func (s *Store) probeNodes() error {
	ctx, cancel := context.WithTimeout(s.ctx, findTimeout)
	defer cancel()
	_, err := s.config.Source.FindDisk(ctx, unusedName)
	switch {
	case err == nil || errors.Is(err, ErrNoDisk):
		return nil
	case s.ctx.Err() != nil:
		return ErrClosed
	}
	return fmt.Errorf("can't ask the nodes: %w", err)
}

func (s *Store) create(name string, image Image, h Hold) (err error) {
	folder := s.folder(name)
	if err := os.RemoveAll(folder); err != nil { // the rest of an interrupted creation
		return err
	}
	defer func() {
		if err != nil { // the next process would take the files for a disk in use
			err = errors.Join(err, os.RemoveAll(folder))
		}
	}()
	if err := os.Mkdir(folder, 0o700); err != nil {
		return err
	}
	if err := writeInfo(folder, image); err != nil {
		return err
	}
	d, err := s.open(name, image, true)
	if err == nil {
		s.setHold(d, h)
		pause.Wake(s.holdsChanged) // it has another time for the next renewal
	}
	return err
}

// Remove removes a disk. If it is open, its data stays until the last Close. Find opens it again, if
// nodes still have the image.
func (s *Store) Remove(name string) error {
	s.mu.Lock()
	d := s.disks[name]
	if d == nil || d.removed {
		s.mu.Unlock()
		return ErrNoDisk
	}
	d.removed = true
	return s.deleteUnused(d)
}

// Close ends the use of the disk. Each successful Find needs one Close.
func (d *Disk) Close() error {
	d.store.mu.Lock()
	d.users--
	d.used = time.Now()
	if d.users == 0 {
		d.endBoot()
	}
	return d.store.deleteUnused(d)
}

// deleteUnused deletes the files of a disk that is removed and has no users. The caller holds s.mu,
// and deleteUnused releases it.
func (s *Store) deleteUnused(d *Disk) error {
	if !d.removed || d.users > 0 || d.deleted != nil || s.closed {
		s.mu.Unlock()
		return nil
	}
	d.deleted = make(chan struct{})
	s.mu.Unlock()
	d.shut()
	err := os.RemoveAll(s.folder(d.name))
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.disks, d.name)
	s.endHoldLocked(d.image)
	close(d.deleted)
	return err
}

// listLocked returns all disks, except for those that are being deleted.
func (s *Store) listLocked() (list []*Disk) {
	for _, d := range s.disks {
		if d.deleted == nil {
			list = append(list, d)
		}
	}
	return list
}

// shut ends the tasks of a disk and closes its files.
func (d *Disk) shut() {
	d.cancel()
	d.tasks.Wait()
	d.file.close()
}

// Close ends all reads and tasks. The disks can't be used afterwards.
func (s *Store) Close() error {
	s.mu.Lock()
	s.closed = true
	open := s.listLocked()
	s.mu.Unlock()
	s.cancel()
	for _, d := range open {
		d.shut()
	}
	s.tasks.Wait()
	return s.lock.Close()
}
