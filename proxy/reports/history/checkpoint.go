package history

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"
)

// A checkpoint has its own time in the first line, and then the transfers that have no line in the history yet. A
// regular stop removes the checkpoint.
const (
	// With these times, the last checkpoint has each transfer that is older than 5 s.
	checkpointInterval, checkpointAge = 1500 * time.Millisecond, 2 * time.Second
	// Without such transfers, a checkpoint only tells the time of a crash.
	idleCheckpointInterval = 5 * time.Second

	crashText = "the node has crashed or was killed during the transfer"
)

func (w *writer) saveCheckpoint(ctx context.Context, isLast bool) error {
	path := filepath.Join(w.cfg.Dir, checkpointFile)
	if isLast {
		return w.remove(ctx, path)
	}
	now := time.Now()
	if now.Sub(w.checkpointAt) < checkpointInterval {
		return nil
	}
	all := w.unfinished()
	if len(all) == 0 && w.wasIdle && now.Sub(w.checkpointAt) < idleCheckpointInterval {
		return nil
	}
	text := fmt.Appendln(nil, now.UnixMilli())
	for _, t := range all {
		if int64(len(text)) < min(maxUnwritten, int64(w.cfg.Size)/16) {
			text = appendLine(text, t)
		}
	}
	if err := w.replace(ctx, checkpointFile, text); err != nil {
		return errors.Join(err, w.remove(ctx, path)) // the transfers of an outdated checkpoint may have succeeded
	}
	w.checkpointAt, w.wasIdle = now, len(all) == 0
	return nil
}

// unfinished returns the transfers for a checkpoint. A running part is as old as the first part of its transfer.
func (l *Log) unfinished() (all []Transfer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	isDue := func(t *Transfer) bool { return t.Kind != Fetch && time.Since(t.Start) >= checkpointAge }
	keyOf := func(t *Transfer) partKey { return partKey{kind: t.Kind, image: t.Image, client: t.Client} }
	hasParts := map[partKey]bool{}
	for _, t := range l.open {
		if isDue(t) {
			all, hasParts[keyOf(t)] = append(all, *t), true
		}
	}
	for e := range l.running {
		if isDue(&e.t) || hasParts[keyOf(&e.t)] {
			all, e.isInCheckpoint = append(all, e.currentLocked()), true
		}
	}
	return all
}

// readCheckpoint returns the transfers that a crash has kept out of the files.
func (l *Log) readCheckpoint(ctx context.Context, files []file) (at time.Time, lost []Transfer, err error) {
	text, err := l.readWhole(ctx, checkpointFile)
	first, text, _ := bytes.Cut(text, []byte{'\n'})
	if number(first) <= 0 {
		return at, nil, err
	}
	at = time.UnixMilli(number(first))
	keyOf := func(l *line) string {
		return string(bytes.Join([][]byte{l[fieldStart], l[fieldImage], l[fieldClient], l[fieldRequestID]}, nil))
	}
	ended := map[string]int{}
	err = l.readLinesSince(ctx, files, at, func(l *line) { ended[keyOf(l)]++ })
	forEachLine(text, func(l *line) {
		if ended[keyOf(l)]--; ended[keyOf(l)] < 0 {
			lost = append(lost, l.transfer())
		}
	})
	return at, lost, err
}

// recoverLocked adds a transfer of a checkpoint. The crash explains its failure, so Failing ignores it.
func (l *Log) recoverLocked(t Transfer) {
	if t.Outcome == Running {
		t.Outcome, t.Error = Failed, crashText
		l.summary.add(t)
		l.failures.add(failure{Transfer: t, isExplained: true})
	}
	l.appendLocked(t)
}
