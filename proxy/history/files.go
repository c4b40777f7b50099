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
	"time"

	"glimpse/cachestore/vfs"
	"glimpse/cachestore/vfs/gate"
	"glimpse/registry/pause"
)

const (
	writeInterval, summaryInterval = time.Second, 5 * time.Minute
	folderTimeout, stopTimeout     = 5 * time.Second, 2 * time.Second
	// A file takes lines for at most fileTime, and up to a sixteenth of Config.Size.
	fileTime, maxFileSize = 24 * time.Hour, 4 << 20
	// The history leaves reservedSpace to the database and the other files of the folder.
	reservedSpace = 64 << 20

	fileFormat            = "transfers-%d.tsv"
	summaryFile, tempFile = "summary.json", "summary.new"
)

// file has the lines that were written from its start until the start of the next file.
type file struct {
	start time.Time
	size  int64
}

func (l *Log) path(f file) string {
	return filepath.Join(l.cfg.Dir, fmt.Sprintf(fileFormat, f.start.UnixMilli()))
}

// writer is the state of Run.
type writer struct {
	*Log
	isLoaded bool
	appends  bool // the last file ends with a complete line of this run
	savedAt  time.Time
	warned   bool
}

// Run writes the history until ctx ends.
func (l *Log) Run(ctx context.Context) {
	w := &writer{Log: l}
	for w.step(ctx, false); pause.For(ctx, writeInterval) == nil; {
		w.step(ctx, false)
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
	if err == nil && w.cfg.Size > 0 && (isLast || time.Since(w.savedAt) >= summaryInterval) {
		err = w.saveSummary(ctx)
	}
	if err != nil && ctx.Err() == nil && !w.warned {
		w.cfg.Log.InfoContext(ctx, "data_dir does not take the history of transfers, so the newest ones stay in memory", "error", err)
	}
	w.warned = err != nil
}

// load reads the files of earlier starts. If the history is turned off, it removes them.
func (w *writer) load(ctx context.Context) error {
	if w.isLoaded {
		return nil
	}
	files, err := gate.Get(ctx, w.gate, w.listFiles, nil)
	saved := newSummary()
	switch {
	case err != nil:
	case w.cfg.Size == 0:
		err = w.remove(ctx, filepath.Join(w.cfg.Dir, summaryFile))
	default:
		saved, err = w.readSummary(ctx, files)
	}
	if err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.summary.merge(saved)
	w.files, w.isLoaded = files, true
	close(w.loaded)
	return nil
}

func (l *Log) listFiles() (all []file, err error) {
	names, err := l.cfg.FS.ReadDir(l.cfg.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, name := range names {
		var start int64
		if _, err := fmt.Sscanf(name, fileFormat, &start); err != nil || name != fmt.Sprintf(fileFormat, start) {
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
	text, err := gate.Get(ctx, l.gate, func() ([]byte, error) {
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

// readSummary also adds the lines that a crash has kept out of the summary. After the loss of the summary, these are all lines.
func (l *Log) readSummary(ctx context.Context, files []file) (summary, error) {
	s := newSummary()
	text, err := gate.Get(ctx, l.gate, func() ([]byte, error) {
		return vfs.ReadFile(l.cfg.FS, filepath.Join(l.cfg.Dir, summaryFile), maxSummarySize)
	}, nil)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return s, err
	}
	if json.Unmarshal(text, &s) != nil || s.Periods == nil || s.LastDownloads == nil {
		s = newSummary()
		if len(files) > 0 {
			s.Since = files[0].start
		}
	}
	for i, f := range files {
		if i+1 < len(files) && files[i+1].start.Before(s.Saved) {
			continue
		}
		if text, err = l.readFile(ctx, f); err != nil {
			return s, err
		}
		forEachLine(text, func(l *line) {
			//mutate:true TestSummarySurvivesStopAndCrash
			//mutate:false TestSummarySurvivesStopAndCrash
			if l.start().Add(l.duration()).After(s.Saved) {
				s.add(l.transfer())
			}
		})
	}
	return s, nil
}

func (w *writer) saveSummary(ctx context.Context) error {
	w.mu.Lock()
	w.summary.prune(w.cfg.Age)
	s := w.summary.clone()
	w.mu.Unlock()
	s.Saved = time.Now()
	text, err := json.Marshal(s)
	if err != nil {
		return err
	}
	temp := filepath.Join(w.cfg.Dir, tempFile)
	err = w.gate.Do(ctx, func() error {
		if err := w.writeFile(w.cfg.FS.Create, temp, text); err != nil {
			return err
		}
		return w.cfg.FS.Rename(temp, filepath.Join(w.cfg.Dir, summaryFile))
	}, nil)
	if err == nil {
		w.savedAt = s.Saved
	}
	return err
}

var errNoSpace = errors.New("the file system is nearly full")

func (l *Log) writeFile(open func(string) (vfs.File, error), path string, text []byte) error {
	if err := l.cfg.FS.MkdirAll(l.cfg.Dir); err != nil {
		return err
	}
	//mutate:false TestHistoryLeavesLastSpaceToOthers
	if free, total, err := l.cfg.FS.FreeSpace(l.cfg.Dir); err == nil && free < min(reservedSpace, total/10) {
		return errNoSpace
	}
	f, err := open(path)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	return errors.Join(err, f.Close())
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
		err := w.writeFile(w.cfg.FS.OpenForAppend, w.path(last), text)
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
