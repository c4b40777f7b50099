package history

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"time"
)

// MaxResults limits the transfers of a search.
const MaxResults = 10_000

// slowStep is the duration from which a redirect or a read of records is worth a line in each answer.
const slowStep = time.Second

// Query selects transfers. An empty field selects all.
type Query struct {
	// A transfer must have run at some moment from Since to Until.
	Since, Until time.Time
	Slower       time.Duration
	// Without a Kind or a RequestID, the result omits fast redirects and the fetches that have not failed.
	Kind, Outcome              string
	Project, Client, RequestID string
	Images                     []string // ids
	Limit                      int      // from 1 to MaxResults
	// Names selects the changes of images with these names, in addition to those of Images.
	Names []string `json:",omitzero"`
	// SumBy asks for the sums of all matches instead of the latest ones.
	SumBy string `json:",omitzero"`
}

// Answer is the result of a search.
type Answer struct {
	Transfers []Transfer // the latest start first
	Sums      Sums       `json:",omitempty"`
	HasMore   bool
	Since     time.Time // the node knows no earlier transfers
	Lost      time.Time // some earlier transfers are missing, because the folder has not taken them; zero: none
	Dropped   int       `json:",omitzero"` // the number of these transfers
	// FolderFails says that the answer lacks some files.
	FolderFails bool
}

// Errors of the methods that read the history.
var (
	ErrOff    = errors.New("its history is turned off")
	errFolder = errors.New("its data_dir does not work")
)

func (l *Log) awaitFiles(ctx context.Context) error {
	if l.cfg.Size == 0 {
		return ErrOff
	}
	select {
	case <-l.loaded:
		return nil
	case <-time.After(folderTimeout):
		return errFolder
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Search returns the latest transfers that match, also running ones.
func (l *Log) Search(ctx context.Context, q Query) (Answer, error) {
	err := l.awaitFiles(ctx)
	if err != nil && !errors.Is(err, errFolder) {
		return Answer{}, err
	}
	s := search{Query: q, FolderFails: err != nil, Sums: Sums{}}
	s.Limit = min(max(s.Limit, 1), MaxResults)
	for _, name := range q.Names {
		s.patterns = append(s.patterns, namePattern(name))
	}
	l.mu.Lock()
	var current []byte
	for e := range l.running {
		if !e.isRecord || time.Since(e.t.Start) >= slowStep {
			current = appendLine(current, e.currentLocked())
		}
	}
	for _, t := range l.open {
		current = appendLine(current, *t)
	}
	files, unwritten := slices.Clone(l.files), l.unwritten
	s.Answer.Since, s.Lost, s.Dropped = later(l.summary.Since, l.summary.Pruned), l.summary.Lost, l.summary.Dropped
	l.mu.Unlock()
	s.scan(current)
	s.scan(unwritten)
	for i, f := range slices.Backward(files) {
		// The lines of a file have ended before the start of the next one.
		if i+1 < len(files) && files[i+1].start.Before(later(q.Since, s.cutOff)) {
			break
		}
		text, err := l.readFile(ctx, f)
		if err != nil {
			s.FolderFails = true
			break
		}
		s.scan(text)
	}
	return s.Answer, ctx.Err()
}

type search struct {
	Query
	Answer
	cutOff   time.Time // a transfer with an earlier start is beyond the limit
	patterns [][]byte  // of Names
}

func (s *search) scan(text []byte) {
	if word := cmp.Or(s.RequestID, s.Client, s.Project, s.Outcome); !bytes.Contains(text, []byte(word)) {
		return
	}
	forEachLine(text, func(l *line) {
		switch {
		case !s.matches(l):
		case s.SumBy != "":
			s.Sums.AddTransfer(l.transfer(), s.Query)
		default:
			s.Transfers = append(s.Transfers, l.transfer())
		}
	})
	slices.SortStableFunc(s.Transfers, func(a, b Transfer) int { return b.Start.Compare(a.Start) })
	if len(s.Transfers) > s.Limit {
		s.Transfers, s.HasMore, s.cutOff = s.Transfers[:s.Limit], true, s.Transfers[s.Limit-1].Start
	}
}

func (s *search) matches(l *line) bool {
	is := func(field int, want string) bool { return want == "" || string(l[field]) == want }
	if !is(fieldKind, s.Kind) || !is(fieldOutcome, s.Outcome) || !is(fieldProject, s.Project) || !is(fieldClient, s.Client) ||
		!is(fieldRequestID, s.RequestID) {
		return false
	}
	hasID := func(id string) bool { return bytes.EqualFold(l[fieldImage], []byte(id)) }
	hasName := func(pattern []byte) bool { return bytes.Contains(l[fieldEdit], pattern) }
	if len(s.Images)+len(s.Names) > 0 && !slices.ContainsFunc(s.Images, hasID) &&
		!slices.ContainsFunc(s.patterns, hasName) {
		return false
	}
	start, took := l.start(), l.duration()
	if took < s.Slower || start.Before(s.cutOff) || start.Add(took).Before(s.Query.Since) || !s.Until.IsZero() && start.After(s.Until) {
		return false
	}
	// Nova and Horizon ask for deleted images all day.
	if is(fieldKind, Record) && is(fieldStatus, "404") && took < slowStep {
		return len(s.Images) > 0 || cmp.Or(s.Kind, s.Outcome, s.Project, s.Client, s.RequestID) != ""
	}
	isRoutine := is(fieldKind, Redirect) && took < slowStep || is(fieldKind, Fetch) && !is(fieldOutcome, Failed)
	return !isRoutine || s.Kind != "" || s.RequestID != ""
}
