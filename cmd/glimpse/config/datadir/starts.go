package datadir

import (
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// startsFile has the times of the starts since the last regular stop. A regular stop removes the file.
	startsFile = "node-starts"
	maxStarts  = 100
)

// Starts notices that earlier starts of a node have ended without a regular stop. It ignores all errors: a node must also start
// with a full disk, and Health reports the faults of the folder.
type Starts struct {
	file   string
	all    []time.Time // the last one is this start
	served atomic.Bool
}

// RecordStart adds this start. The caller has locked the folder, and calls End.
func RecordStart(dataDir string) *Starts {
	former := readStarts(dataDir)
	s := &Starts{file: filepath.Join(dataDir, startsFile), all: append(former[max(len(former)-maxStarts, 0):], time.Now())}
	s.write(s.all)
	return s
}

// Crashes returns the time of the start after each crash. It does no I/O.
func (s *Starts) Crashes() []time.Time { return s.all[1:] }

// MarkServing says that the start has succeeded.
func (s *Starts) MarkServing() { s.served.Store(true) }

// End records a regular stop, which forgets the crashes. A start that has failed with an error is no crash, and forgets none.
func (s *Starts) End() {
	if s.served.Load() {
		s.write(nil)
	} else {
		s.write(s.all[:len(s.all)-1])
	}
}

// CrashesOfStoppedNode is Starts.Crashes for a command. The time of the last crash is that of its start.
func CrashesOfStoppedNode(dataDir string) []time.Time {
	all := readStarts(dataDir)
	if len(all) == 0 || IsLocked(dataDir) {
		return nil
	}
	return append(all[1:], all[len(all)-1])
}

func readStarts(dataDir string) (all []time.Time) {
	text, _ := os.ReadFile(filepath.Join(dataDir, startsFile))
	for line := range strings.FieldsSeq(string(text)) {
		if at, err := time.Parse(time.RFC3339, line); err == nil {
			all = append(all, at)
		}
	}
	return all
}

func (s *Starts) write(all []time.Time) {
	if len(all) == 0 {
		_ = os.Remove(s.file)
		return
	}
	var text []byte
	for _, at := range all {
		text = append(at.UTC().AppendFormat(text, time.RFC3339), '\n')
	}
	_ = os.WriteFile(s.file, text, 0o640)
}
