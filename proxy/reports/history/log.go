package history

import (
	"bytes"
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"glimpse/registry/base/meter"
	"glimpse/registry/base/settings"
	"glimpse/registry/base/vfs"
	"glimpse/registry/base/vfs/gate"
)

// Options are the keys in the section history of the configuration.
type Options struct {
	// space for the transfers in data_dir; 256MiB hold about a million. The history of changes to images can take a
	// quarter of this size in addition. 0: the node removes its history, and keeps none
	Size settings.Size `yaml:"size" default:"256MiB" max:"16GiB" rare:"true"`
	// older transfers and changes are removed, and older downloads no longer count as the last use of an image
	Age time.Duration `yaml:"age" default:"2160h" min:"1h" max:"87600h" rare:"true"`
}

// Config configures a Log.
type Config struct {
	Options
	FS  vfs.FS
	Dir string
	Log *slog.Logger
}

const (
	// Parts belong to one transfer while they follow each other within partGap, for at most partsTime.
	partGap, partsTime = 5 * time.Second, 10 * time.Minute
	// maxOpen transfers wait for further parts. Beyond that, each part gets its own line.
	maxOpen = 10_000
	// maxUnwritten limits the bytes of lines in memory.
	maxUnwritten = 4 << 20
	// Anybody can cause refusals. With this limit for each second, they don't push the other transfers out at once.
	refusalRate, refusalBurst = 5, 500
	// Reads of records are more frequent than transfers. The refused ones and the others have this limit each.
	recordRate = 2
)

// Log is the history of one node. Several goroutines may use it. With a nil Log, Begin returns nil.
type Log struct {
	cfg        Config
	changes    *Log // nil in the log of the changes, which has no events and no checkpoint
	names      fileNames
	gate       *gate.Gate
	created    time.Time
	loaded     chan struct{} // closed when the files of earlier starts count
	lastAlive  time.Time     // of the former start, if it has crashed; valid after loaded
	urgent     chan struct{} // a transfer of the checkpoint has ended: after a crash, only its line shows that
	hasStarted atomic.Bool

	refusals, refusedRecords, otherRecords *rate.Limiter

	mu        sync.Mutex
	running   map[*Entry]struct{}
	open      map[partKey]*Transfer
	unwritten []byte
	writing   int // the first bytes of unwritten, which must stay while Run writes them
	files     []file
	summary   summary
	failures  failures
	uploads   uploads
	timeouts  recordTimeouts
	forwards  forwards

	events       []Event // the oldest first
	eventChanges int
}

// partKey is equal for the parts of one transfer.
type partKey struct {
	kind, image, project, user, client, requestID, target string
	isRefetch                                             bool
}

// New returns a Log, whose owner calls Run.
func New(c Config) *Log {
	l := newLog(c, fileNames{"transfers-%d.tsv", summaryFile})
	c.Size = (c.Size + changesShare - 1) / changesShare
	l.changes = newLog(c, fileNames{"changes-%d.tsv", "changes.json"})
	return l
}

func newLog(c Config, names fileNames) *Log {
	return &Log{
		cfg: c, gate: gate.New(gate.Config{Calls: 4, Timeout: folderTimeout}), refusals: rate.NewLimiter(refusalRate, refusalBurst),
		loaded: make(chan struct{}), running: map[*Entry]struct{}{}, open: map[partKey]*Transfer{}, summary: newSummary(),
		refusedRecords: rate.NewLimiter(recordRate, refusalBurst),
		otherRecords:   rate.NewLimiter(recordRate, refusalBurst),
		created:        time.Now(), urgent: make(chan struct{}, 1), names: names,
	}
}

// Entry is a running transfer. A nil Entry records nothing.
type Entry struct {
	log      *Log
	meter    meter.Meter
	isRecord bool

	// log.mu guards these fields.
	t              Transfer
	bytes          *atomic.Int64 // may be nil
	isInCheckpoint bool
}

// Begin records the start of a transfer. The caller calls End or Discard.
func (l *Log) Begin(t Transfer) *Entry {
	if l == nil {
		return nil
	}
	t.Start, t.Outcome, t.Parts = time.Now(), Running, 1
	e := &Entry{log: l, t: t, isRecord: t.Kind == Record}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.running[e] = struct{}{}
	return e
}

// Meter returns the meter of the transfer.
func (e *Entry) Meter() *meter.Meter {
	if e == nil {
		return nil
	}
	return &e.meter
}

// Attach returns a context whose waits count for the transfer.
func (e *Entry) Attach(ctx context.Context) context.Context {
	if e == nil {
		return ctx
	}
	return meter.With(ctx, &e.meter)
}

// Update changes the description of a transfer. change must not block.
func (e *Entry) Update(change func(*Transfer)) {
	if e != nil {
		e.log.mu.Lock()
		defer e.log.mu.Unlock()
		change(&e.t)
	}
}

// NameImage sets Transfer.ImageName. nil is allowed.
func (e *Entry) NameImage(name *string) {
	if name != nil {
		e.Update(func(t *Transfer) { t.ImageName = *name })
	}
}

// CountWith names the counter of the bytes so far, for data that the meter does not see.
func (e *Entry) CountWith(bytes *atomic.Int64) { e.Update(func(*Transfer) { e.bytes = bytes }) }

func (e *Entry) currentLocked() Transfer {
	t := e.t
	t.Duration, t.Refetched = time.Since(t.Start), e.meter.Refetched()
	for c := range meter.Causes {
		t.Waited[c] = e.meter.Waited(c)
	}
	for s := range meter.Sources {
		t.From[s] = e.meter.Bytes(s)
		t.Bytes += t.From[s]
	}
	if e.bytes != nil {
		t.Bytes = cmp.Or(e.bytes.Load(), t.Bytes)
	}
	return t
}

// Discard ends a request that has turned out to be no transfer.
func (e *Entry) Discard() {
	if e != nil {
		e.log.mu.Lock()
		defer e.log.mu.Unlock()
		delete(e.log.running, e)
	}
}

// Result is the end of a transfer.
type Result struct {
	Outcome string
	Bytes   int64 // 0: those of CountWith, or of the meter
	Err     error
	// IsPart says that further requests may continue the transfer. They must have the same request id, unless HasOwnID says
	// that the node has made the id.
	IsPart, HasOwnID bool
	// Stored is the size of the whole upload that this request has completed, with the bytes of all its parts.
	Stored int64
}

// End records the end of a transfer.
func (e *Entry) End(r Result) {
	if e == nil {
		return
	}
	if r.Outcome != Refused && r.Outcome != Failed && e.isRecord && time.Since(e.t.Start) < slowStep {
		e.Discard()
		return
	}
	l, text := e.log, errorText(r.Err)
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.running, e)
	t := e.currentLocked()
	t.Outcome, t.Bytes, t.Error = r.Outcome, cmp.Or(r.Bytes, t.Bytes), text
	//mutate:delete TestOnlyLastingFaultsOfServiceAreFailing
	l.failures.add(failure{Transfer: t})
	l.uploads.add(t, r)
	l.timeouts.add(t)
	l.forwards.add(t)
	//mutate:replace TestRefusalsPushNothingOut !l.isWithinRate(t) => false
	if l.cfg.Size == 0 || !l.isWithinRate(t) {
		return
	}
	l.summary.add(t)
	if !r.IsPart || t.Outcome != Complete || !l.mergeLocked(t, r.HasOwnID) {
		l.appendLocked(t)
	}
	if e.isInCheckpoint && len(l.urgent) == 0 { // all senders hold l.mu
		l.urgent <- struct{}{}
	}
}

func (l *Log) isWithinRate(t Transfer) bool {
	switch {
	case t.Kind != Record:
		return t.Outcome != Refused || l.refusals.Allow()
	case t.Outcome == Refused:
		return l.refusedRecords.Allow()
	}
	return l.otherRecords.Allow()
}

// mergeLocked returns false if there is no room for a further open transfer.
func (l *Log) mergeLocked(t Transfer, hasOwnID bool) bool {
	key := partKey{t.Kind, t.Image, t.Project, t.User, t.Client, t.RequestID, t.Target, t.Refetched > 0}
	if hasOwnID {
		key.requestID = ""
	}
	switch first := l.open[key]; {
	case first != nil:
		first.addPart(t)
	case len(l.open) < maxOpen:
		l.open[key] = new(t)
	default:
		return false
	}
	return true
}

// closeParts ends the transfers that expect no further part.
func (l *Log) closeParts(all bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, t := range l.open {
		if all || time.Since(t.End()) >= partGap || t.Duration >= partsTime {
			l.appendLocked(*t)
			delete(l.open, key)
		}
	}
}

// appendLocked drops the older half of the lines that the folder has not taken.
func (l *Log) appendLocked(t Transfer) {
	l.unwritten = appendLine(l.unwritten, t)
	//mutate:false TestSickFolderDelaysNoTransfer
	if rest := l.unwritten[l.writing:]; len(rest) > maxUnwritten {
		half := len(rest) / 2
		half += slices.Index(rest[half:], '\n') + 1
		l.unwritten = slices.Concat(l.unwritten[:l.writing], rest[half:]) // searches may still read the former bytes
		l.summary.Lost = time.Now()
		l.summary.Dropped += bytes.Count(rest[:half], []byte{'\n'})
	}
}
