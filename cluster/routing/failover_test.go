package routing

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/cluster"
)

// part returns data up to an offset, and then the error that no more data is resident.
func part(upTo int64, calls *int) func(context.Context, chunk.Object, int64, int64) (chunk.Stream, error) {
	return func(_ context.Context, _ chunk.Object, off, n int64) (chunk.Stream, error) {
		*calls++
		if off >= upTo {
			return nil, cluster.ErrNotResident
		}
		return &parted{off: off, end: off + n, upTo: upTo}, nil
	}
}

type parted struct{ off, end, upTo int64 }

func (p *parted) Next() (chunk.Piece, error) {
	switch p.off {
	case p.end:
		return chunk.Piece{}, io.EOF
	case p.upTo:
		return chunk.Piece{}, cluster.ErrNotResident
	}
	to := min(p.end, small.ChunkOffset(small.ChunkIndex(p.off)+1))
	piece := chunk.Piece{Index: small.ChunkIndex(p.off), Off: p.off, Len: to - p.off, Data: make([]byte, to-p.off)}
	p.off = to
	return piece, nil
}

func (*parted) Close() error { return nil }

// If a node has only a part of a range, the other nodes are queried again before the next
// level is read. A query that brings data does not count for the limit of rounds.
func TestPartialCopyIsContinuedByAnotherNode(t *testing.T) {
	const parts = 2 * maxQueryRounds
	synctest.Test(t, func(t *testing.T) {
		w := settle(t, 1, members(1, "a")...)
		r := w.nodes["node-00"].r
		var looks, origins int
		upTo := small.ChunkOffset(1)
		look := step{residentOnly: true, open: func(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error) {
			st, err := part(upTo, &looks)(ctx, o, off, n)
			upTo += small.ChunkSize // more data arrives in the meantime
			return st, err
		}}
		origin := step{open: part(1<<40, &origins)}
		o := chunk.Object{Key: "p:test", Size: parts * small.ChunkSize}
		st, err := openFailoverStream(t.Context(), r, cluster.HomeOwner, o, 0, -1, []step{look, origin})
		var n int64
		for err == nil {
			var p chunk.Piece
			p, err = st.Next()
			n += p.Len
		}
		if !errors.Is(err, io.EOF) || n != o.Size || looks != parts || origins != 0 {
			t.Errorf("%d of %d bytes and %v; others were asked %d times, and the origin %d times", n, o.Size, err, looks, origins)
		}
		_ = st.Close()
		w.close()
	})
}

// A node finds damage in the first block of its copy only after it has won the peer query.
func TestQueryIsRepeatedAfterAnswerWithoutData(t *testing.T) {
	for damaged, wantOrigins := range map[int]int{1: 0, maxQueryRounds: 0, 1000: 1} {
		synctest.Test(t, func(t *testing.T) {
			w := settle(t, 1, members(1, "a")...)
			defer w.close()
			var queries, origins int
			query := step{residentOnly: true, open: func(_ context.Context, _ chunk.Object, off, n int64) (chunk.Stream, error) {
				if queries++; queries <= damaged {
					return &parted{off: off, end: off + n, upTo: off}, nil
				}
				return &parted{off: off, end: off + n, upTo: off + n}, nil
			}}
			o := chunk.Object{Key: "p:test", Size: small.ChunkSize}
			st, err := openFailoverStream(t.Context(), w.nodes["node-00"].r, cluster.HomeOwner, o, 0, -1, []step{query, {open: part(o.Size, &origins)}})
			testkit.Must(t, err)
			defer st.Close()
			if p, err := st.Next(); err != nil || p.Len != o.Size || origins != wantOrigins {
				t.Errorf("%d damaged copies: %d bytes and %v, after %d queries and %d reads of the origin", damaged, p.Len, err, queries, origins)
			}
		})
	}
}

// trickle returns a little data at a time.
type trickle struct{ off, end int64 }

func (s *trickle) Next() (chunk.Piece, error) {
	if s.off == s.end {
		return chunk.Piece{}, io.EOF
	}
	time.Sleep(defaultStallAfter + 10*time.Millisecond)
	p := chunk.Piece{Index: small.ChunkIndex(s.off), Off: s.off, Len: 1 << 10, Data: make([]byte, 1<<10)}
	s.off += p.Len
	return p, nil
}

func (*trickle) Close() error { return nil }

// An owner that waits for a slow origin does not cause a backup request for every piece.
func TestSlowOriginCausesFewBackups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := members(3, "a")
		w := settle(t, 1, nodes...)
		r := w.nodes[nodes[0].ID].r
		owner := step{node: nodes[1], owner: cluster.ZoneOwner, open: func(_ context.Context, _ chunk.Object, off, n int64) (chunk.Stream, error) {
			return &trickle{off, off + n}, nil
		}}
		st, err := openFailoverStream(t.Context(), r, 0, chunk.Object{Key: "p:test", Size: small.ChunkSize}, 0, -1, []step{owner})
		pieces := 0
		for ; err == nil; pieces++ {
			_, err = st.Next()
		}
		_ = st.Close()
		if c := r.Stats(); !errors.Is(err, io.EOF) || pieces < 60 || c.Hedged+c.Stalled == 0 || c.Hedged+c.Stalled > 4 {
			t.Errorf("others were asked %d times in %d pieces, %v", c.Hedged+c.Stalled, pieces, err)
		}
		w.close()
	})
}

// If no owner in the zone is reachable, the node reads from the home owners.
func TestHomeOwnersReplaceUnreachableZoneOwners(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := members(6, "a")
		w := settle(t, imageSize, nodes...)
		owners := w.nodes[nodes[0].ID].Placement().Candidates("a", "p:test", 0, 1+standbyNodes)
		for _, n := range owners {
			w.kill(n.ID)
		}
		for _, n := range nodes {
			if w.isDead(n.ID) {
				continue
			}
			if err := w.fetch(n.ID); err != nil {
				t.Errorf("node %s: %v", n.ID, err)
			}
		}
		w.once()
		w.close()
	})
}
