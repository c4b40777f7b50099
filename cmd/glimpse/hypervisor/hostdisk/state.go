package hostdisk

import (
	"container/list"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
)

// State describes a disk for operators. Its JSON form is an interface for scripts: fields may be added.
type State struct {
	Name  string `json:"name"`  // in Nova's image cache
	Image string `json:"image"` // id; "" if the host has lost the files of the disk
	Size  int64  `json:"size_bytes"`
	// Arrived and Missing don't include the holes of the disk.
	Arrived  int64 `json:"arrived_bytes"`
	Missing  int64 `json:"missing_bytes"`
	Complete bool  `json:"complete"`
	Activity
}

// Activity is the part of a State that only the running process knows.
type Activity struct {
	Open        bool   `json:"open"`
	Waiting     int    `json:"waiting_reads"`
	LongestWait int64  `json:"longest_wait_seconds"`
	Obstacle    string `json:"obstacle,omitempty"` // what stops the transfer
}

// notStarted is the obstacle of a disk without a background transfer.
const notStarted = "not requested, or its guests have left"

// The reasons for which a background transfer pauses.
var (
	errNoSpace   = errors.New("less than 5 % of the file system is free")
	errNearLimit = errors.New("the data is near the limit of --max-size")
	errCantWrite = errors.New("blocks can't be written; see the log")
)

// waitList has the reads that wait for blocks, the oldest first.
type waitList struct {
	mu    sync.Mutex
	began list.List // of time.Time
}

// begin adds a read. The caller must call end.
func (w *waitList) begin() (end func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	e := w.began.PushBack(time.Now())
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.began.Remove(e)
	}
}

func (w *waitList) measure() (reads int, longest time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if oldest := w.began.Front(); oldest != nil {
		longest = time.Since(oldest.Value.(time.Time))
	}
	return w.began.Len(), longest
}

// lastError is the result of the latest attempt.
type lastError struct {
	mu  sync.Mutex
	err error
}

func (e *lastError) set(err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.err = err
}

func (e *lastError) text() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.err == nil {
		return ""
	}
	return e.err.Error()
}

// Activities returns the activity of each disk, by its name.
func (s *Store) Activities() map[string]Activity {
	s.mu.Lock()
	disks := s.listLocked()
	s.mu.Unlock()
	all := map[string]Activity{}
	for _, d := range disks {
		reads, longest := d.waiting.measure()
		all[d.name] = Activity{
			Open: d.isOpen(), Waiting: reads, LongestWait: int64(longest.Seconds()), Obstacle: d.obstacle(),
		}
	}
	return all
}

func (d *Disk) isOpen() bool {
	d.store.mu.Lock()
	defer d.store.mu.Unlock()
	return d.users > 0
}

// obstacle returns what stops the transfer, or "". The cause of waiting reads comes first.
func (d *Disk) obstacle() string {
	if reads, _ := d.waiting.measure(); reads > 0 && d.readError.text() != "" {
		return d.readError.text()
	}
	switch {
	case d.complete.Load():
		return ""
	case !d.isCompleting():
		return notStarted
	}
	return d.completionError.text()
}

// ReadStates describes the disks in a folder from their files alone, so that the answer does not depend on the process
// that uses the folder. It changes nothing, and does not compare the data with its checksums.
func ReadStates(folder string) (all []State, err error) {
	if b, err := os.ReadFile(filepath.Join(folder, "format")); err != nil {
		return nil, err
	} else if string(b) != format {
		return nil, errors.New(folder + " has the format of another version of Glimpse")
	}
	entries, err := os.ReadDir(folder)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if !IsName(e.Name()) {
			continue
		}
		s, err := readState(filepath.Join(folder, e.Name()))
		if err != nil {
			s.Obstacle = "the files of the disk can't be read: " + err.Error()
		}
		all = append(all, s)
	}
	return all, nil
}

func readState(folder string) (s State, err error) {
	s.Name = filepath.Base(folder)
	image, err := readInfo(folder)
	if err != nil {
		return s, err
	}
	s.Image, s.Size, s.Missing = image.ID, image.Size, image.Size
	f := &blockFile{size: image.Size}
	defer f.close()
	if f.data, err = os.Open(filepath.Join(folder, "data")); err != nil {
		return s, err
	}
	if f.sums, err = os.Open(filepath.Join(folder, "checksums")); err != nil {
		return s, err
	}
	f.holes.Store(loadHoles(folder, f.blocks()))
	s.Arrived, s.Missing = f.measure()
	s.Complete = s.Missing == 0
	switch _, err := os.Stat(filepath.Join(folder, completionFile)); {
	case s.Complete:
	case errors.Is(err, os.ErrNotExist):
		s.Obstacle = notStarted
	case isNearlyFull(folder):
		s.Obstacle = errNoSpace.Error()
	}
	return s, nil
}

// measure returns the bytes of the blocks outside the holes.
func (f *blockFile) measure() (stored, missing int64) {
	for first, end := uint32(0), uint32(0); first < f.blocks(); first = end {
		var isHole bool
		if end, isHole = f.holes.Load().Find(first); isHole {
			continue
		}
		end = min(end, first+scanBlocks, f.blocks())
		stored += min(int64(end)*imageapi.BlockSize, f.size) - int64(first)*imageapi.BlockSize
		for _, b := range f.listMissing(first, end) {
			missing += int64(f.blockLength(b))
		}
	}
	return stored - missing, missing
}
