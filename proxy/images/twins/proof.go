package twins

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"glimpse/registry/base/pause"
)

const (
	// timeGrain is the difference that two protocols can show for the time of one file.
	timeGrain = 2 * time.Second
	// lagTime is the time that a test object gets to appear, in a store that can show new objects late.
	lagTime      = 22 * time.Second
	lookInterval = time.Second
	// After such a wait, the proofs for the same two places don't wait for waitLifetime.
	waitLifetime = 5 * time.Minute
	maxPairs     = 1000
)

var errNotShown = errors.New("a store does not show its own test object")

// isSame reports whether two copies share data. The error says why the stores prove neither.
func (g *Guard) isSame(ctx context.Context, a, b Copy) (bool, error) {
	x, y := a.Facts(), b.Facts()
	if x.ID != "" && y.ID != "" {
		return x.ID == y.ID, nil
	}
	if !x.Modified.IsZero() && !y.Modified.IsZero() && x.Modified.Sub(y.Modified).Abs() > timeGrain {
		return false, nil
	}
	name, err := a.Mark(ctx)
	if err != nil { // stores are often full or read-only when their images leave
		a, b = b, a
		if name, err = a.Mark(ctx); err != nil {
			return false, fmt.Errorf("neither store has taken a test object (%s)", err.Error())
		}
	}
	pair := [2]string{x.Place, y.Place}
	waited, _ := g.waits.Get(pair)
	versionsDiffer := x.Version != "" && y.Version != "" && x.Version != y.Version
	//mutate:replace TestTestObjectHasTimeToAppear (x.Lags || y.Lags) => false
	mustWait := (x.Lags || y.Lags) && !versionsDiffer && time.Since(waited) > waitLifetime
	seen, err := awaitMark(ctx, a, b, name, mustWait)
	if mustWait && err == nil && !seen {
		g.waits.Add(pair, time.Now())
	}
	return seen, err
}

// awaitMark reports whether the reader sees a test object. Its absence counts only while the writer sees it.
func awaitMark(ctx context.Context, writer, reader Copy, name string, mustWait bool) (seen bool, err error) {
	for end, written := time.Now().Add(lagTime), false; ; {
		isLast := !time.Now().Before(end)
		if !written {
			if written, err = writer.Sees(ctx, name); err != nil {
				return false, err
			}
		}
		switch seen, err := reader.Sees(ctx, name); {
		case seen || err != nil:
			return seen, err
		case written && (isLast || !mustWait):
			// A node removes its test object when its link breaks.
			//mutate:replace TestLostTestObjectIsNoProof !stays => !stays && false
			if stays, err := writer.Sees(ctx, name); !stays || err != nil {
				return false, cmp.Or(err, errNotShown)
			}
			return false, nil
		case isLast:
			return false, errNotShown
		}
		if err := pause.For(ctx, lookInterval); err != nil {
			return false, err
		}
	}
}
