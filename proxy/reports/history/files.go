package history

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"glimpse/registry/base/pause"
	"glimpse/registry/base/vfs"
)

const (
	writeInterval, summaryInterval = time.Second, 5 * time.Minute
	urgentInterval                 = 100 * time.Millisecond
	folderTimeout, stopTimeout     = 5 * time.Second, 2 * time.Second
	// A file takes lines for at most fileTime, and up to a sixteenth of Config.Size.
	fileTime, maxFileSize = 24 * time.Hour, 4 << 20
	// The history leaves reservedSpace to the database and the other files of the folder.
	reservedSpace = 64 << 20

	summaryFile, eventsFile, checkpointFile = "summary.json", "events.json", "running.tsv"
)

// fileNames has the format for the files with lines, and the name of the summary.
type fileNames struct{ lines, summary string }

// file has the lines that were written from its start until the start of the next file.
type file struct {
	start time.Time
	size  int64
}

func (l *Log) path(f file) string {
	return filepath.Join(l.cfg.Dir, fmt.Sprintf(l.names.lines, f.start.UnixMilli()))
}

// writer is the state of Run.
type writer struct {
	*Log
	isLoaded bool
	appends  bool // the last file ends with a complete line of this run
	savedAt  time.Time
	warned   bool

	savedChanges int // see Log.eventChanges
	checkpointAt time.Time
	wasIdle      bool // the last checkpoint has no transfer
}

// Run writes the history until ctx ends.
func (l *Log) Run(ctx context.Context) {
	var changes sync.WaitGroup
	changes.Go(func() { l.changes.run(ctx) })
	l.run(ctx)
	changes.Wait()
}

func (l *Log) run(ctx context.Context) {
	w := &writer{Log: l}
	for w.step(ctx, false); pause.For(ctx, urgentInterval) == nil; {
		select {
		case <-time.After(writeInterval - urgentInterval):
		case <-l.urgent:
		case <-ctx.Done():
			continue
		}
		w.step(ctx, false)
	}
	if l.hasStarted.Load() {
		l.AddEvent(Event{Kind: Stopped, Text: "the node stops"})
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	w.step(ctx, true)
}

func (w *writer) step(ctx context.Context, isLast bool) {
	w.closeParts(isLast)
	err := w.load(ctx)
	if err == nil {
		err = errors.Join(w.prune(ctx), w.write(ctx))
	}
	if w.isLoaded && w.cfg.Size > 0 && w.changes != nil {
		err = errors.Join(err, w.saveCheckpoint(ctx, isLast), w.saveEvents(ctx))
	}
	if err == nil && w.cfg.Size > 0 && (isLast || time.Since(w.savedAt) >= summaryInterval) {
		err = w.saveSummary(ctx)
	}
	if err != nil && ctx.Err() == nil && !w.warned {
		w.cfg.Log.InfoContext(ctx, "data_dir does not take the history, so new lines stay in memory", "error", err)
	}
	w.warned = err != nil
}

// load reads the files of earlier starts. If the history is turned off, it removes them.
func (w *writer) load(ctx context.Context) error {
	if w.isLoaded {
		return nil
	}
	files, err := w.gate.Get(ctx, w.listFiles, nil)
	saved := savedState{summary: newSummary()}
	switch {
	case err != nil:
	case w.cfg.Size == 0:
		for _, name := range []string{w.names.summary, eventsFile, checkpointFile} {
			err = errors.Join(err, w.remove(ctx, filepath.Join(w.cfg.Dir, name)))
		}
	default:
		saved, err = w.readState(ctx, files)
	}
	if err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.summary.merge(saved.summary)
	w.setEventsLocked(append(saved.events, w.events...))
	for _, t := range saved.lost {
		w.recoverLocked(t)
	}
	w.files, w.lastAlive, w.isLoaded = files, saved.lastAlive, true
	close(w.loaded)
	return nil
}

// savedState is what earlier starts have left beside their lines.
type savedState struct {
	summary   summary
	events    []Event
	lastAlive time.Time
	lost      []Transfer
}

func (l *Log) readState(ctx context.Context, files []file) (s savedState, err error) {
	if s.summary, err = l.readSummary(ctx, files); err != nil || l.changes == nil {
		return s, err
	}
	if s.events, err = l.readEvents(ctx); err != nil {
		return s, err
	}
	s.lastAlive, s.lost, err = l.readCheckpoint(ctx, files)
	return s, err
}

func (l *Log) listFiles() (all []file, err error) {
	names, err := l.cfg.FS.ReadDir(l.cfg.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, name := range names {
		var start int64
		if _, err := fmt.Sscanf(name, l.names.lines, &start); err != nil || name != fmt.Sprintf(l.names.lines, start) {
			continue
		}
		f := file{start: time.UnixMilli(start)}
		opened, err := l.cfg.FS.Open(l.path(f))
		if err != nil {
			return nil, err
		}
		f.size, err = opened.Size()
		if err := errors.Join(err, opened.Close()); err != nil {
			return nil, err
		}
		all = append(all, f)
	}
	slices.SortFunc(all, func(a, b file) int { return a.start.Compare(b.start) })
	return all, err
}

// readFile returns nothing for a file that has been removed meanwhile.
func (l *Log) readFile(ctx context.Context, f file) ([]byte, error) {
	text, err := l.gate.Get(ctx, func() ([]byte, error) {
		opened, err := l.cfg.FS.Open(l.path(f))
		if err != nil {
			return nil, err
		}
		defer opened.Close()
		text := make([]byte, min(f.size, maxFileSize+2*maxUnwritten))
		n, err := opened.ReadAt(text, 0)
		if errors.Is(err, io.EOF) {
			err = nil
		}
		return text[:n], err
	}, nil)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return text, err
}

// readWhole returns nothing for a missing file.
func (l *Log) readWhole(ctx context.Context, name string) ([]byte, error) {
	text, err := l.gate.Get(ctx, func() ([]byte, error) {
		return vfs.ReadFile(l.cfg.FS, filepath.Join(l.cfg.Dir, name), maxSummarySize)
	}, nil)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return text, err
}

// readLinesSince visits the lines that were written since a time, and some earlier ones.
func (l *Log) readLinesSince(ctx context.Context, files []file, since time.Time, visit func(*line)) error {
	for i, f := range files {
		if i+1 < len(files) && files[i+1].start.Before(since) {
			continue
		}
		text, err := l.readFile(ctx, f)
		if err != nil {
			return err
		}
		forEachLine(text, visit)
	}
	return nil
}

// readSummary also adds the lines that a crash has kept out of the summary. After the loss of the summary, these are all lines.
func (l *Log) readSummary(ctx context.Context, files []file) (summary, error) {
	s := newSummary()
	text, err := l.readWhole(ctx, l.names.summary)
	if err != nil {
		return s, err
	}
	if json.Unmarshal(text, &s) != nil || s.Periods == nil || s.LastDownloads == nil {
		s = newSummary()
		if len(files) > 0 {
			s.Since = files[0].start
		}
	}
	err = l.readLinesSince(ctx, files, s.Saved, func(l *line) {
		//mutate:true TestSummarySurvivesStopAndCrash
		//mutate:false TestSummarySurvivesStopAndCrash
		if l.start().Add(l.duration()).After(s.Saved) {
			s.add(l.transfer())
		}
	})
	return s, err
}

func (w *writer) saveSummary(ctx context.Context) error {
	w.mu.Lock()
	w.summary.prune(w.cfg.Age)
	s := w.summary.clone()
	w.mu.Unlock()
	s.Saved = time.Now()
	err := w.replaceWithJSON(ctx, w.names.summary, s)
	if err == nil {
		w.savedAt = s.Saved
	}
	return err
}

func (l *Log) replaceWithJSON(ctx context.Context, name string, content any) error {
	text, err := json.Marshal(content)
	if err != nil {
		return err
	}
	return l.replace(ctx, name, text)
}

func (l *Log) replace(ctx context.Context, name string, text []byte) error {
	path := filepath.Join(l.cfg.Dir, name)
	temp := strings.TrimSuffix(path, filepath.Ext(path)) + ".new"
	return l.gate.Do(ctx, func() error {
		if err := l.prepareFolder(); err != nil {
			return err
		}
		return vfs.Replace(l.cfg.FS, temp, path, false, text)
	}, nil)
}

var errNoSpace = errors.New("the file system is nearly full")

// prepareFolder returns nil if the folder exists and has space for a write.
func (l *Log) prepareFolder() error {
	if err := l.cfg.FS.MkdirAll(l.cfg.Dir); err != nil {
		return err
	}
	//mutate:false TestHistoryLeavesLastSpaceToOthers
	if free, total, err := l.cfg.FS.FreeSpace(l.cfg.Dir); err == nil && free < min(reservedSpace, total/10) {
		return errNoSpace
	}
	return nil
}

func (l *Log) appendTo(path string, text []byte) error {
	if err := l.prepareFolder(); err != nil {
		return err
	}
	f, err := l.cfg.FS.OpenForAppend(path)
	if err != nil {
		return err
	}
	return vfs.WriteAndClose(f, false, text)
}

// write appends the new lines. A failed write may have left a part of a line, or may still happen. So its file is removed or
// ends with its last known size, and a new file follows.
func (w *writer) write(ctx context.Context) error {
	w.mu.Lock()
	text, last := w.unwritten, file{}
	if w.writing = len(text); len(w.files) > 0 {
		last = w.files[len(w.files)-1]
	}
	w.mu.Unlock()
	if len(text) == 0 {
		return nil
	}
	isNew := !w.appends || time.Since(last.start) >= min(fileTime, w.cfg.Age/16) || last.size >= min(maxFileSize, int64(w.cfg.Size)/16)
	if isNew {
		last = file{start: time.UnixMilli(max(time.Now().UnixMilli(), last.start.UnixMilli()+1))} // the clock can go back
	}
	undo := func() {
		if isNew {
			_ = w.cfg.FS.Remove(w.path(last)) // otherwise the next start finds the file
		}
	}
	err := w.gate.Do(ctx, func() error {
		err := w.appendTo(w.path(last), text)
		if err != nil {
			undo()
		}
		return err
	}, undo)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.writing, w.appends = 0, err == nil; err != nil {
		return err
	}
	if isNew {
		w.files = append(w.files, last)
	}
	w.files[len(w.files)-1].size += int64(len(text))
	w.unwritten = slices.Clone(w.unwritten[len(text):])
	return nil
}

// prune removes the oldest files.
func (w *writer) prune(ctx context.Context) error {
	for {
		w.mu.Lock()
		oldest, isDue := w.findDueLocked()
		w.mu.Unlock()
		if !isDue {
			return nil
		}
		if err := w.remove(ctx, w.path(oldest)); err != nil {
			return err
		}
		w.mu.Lock()
		if w.files = w.files[1:]; len(w.files) == 0 {
			w.appends, w.summary.Pruned = false, oldest.start.Add(min(fileTime, w.cfg.Age/16))
		} else {
			w.summary.Pruned = w.files[0].start
		}
		w.mu.Unlock()
	}
}

func (w *writer) findDueLocked() (oldest file, isDue bool) {
	if len(w.files) == 0 {
		return file{}, false
	}
	size := int64(len(w.unwritten))
	for _, f := range w.files {
		size += f.size
	}
	//mutate:replace TestFilesStayWithinSizeAndAge size >= int64(w.cfg.Size) => size < 0
	//mutate:replace TestFilesStayWithinSizeAndAge time.Since(w.files[0].start) > w.cfg.Age => false
	return w.files[0], size >= int64(w.cfg.Size) || time.Since(w.files[0].start) > w.cfg.Age
}

func (l *Log) remove(ctx context.Context, path string) error {
	if err := l.gate.Do(ctx, func() error { return l.cfg.FS.Remove(path) }, nil); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
