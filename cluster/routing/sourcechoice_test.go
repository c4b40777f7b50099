package routing

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore"
	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
	"glimpse/registry/base/pause"
)

// farSites is a reader in the zone "west". Each other zone has one node and one store, both with the name of the zone.
type farSites struct {
	*node
	t       *testing.T
	stores  []string
	links   map[string]*siteLink
	lighter bool
	images  int
	lookups atomic.Int64
}

type siteLink struct {
	mbit           int64 // 0: a firewall drops all packets
	failAfter      int64 // bytes; 0: never
	turn           chan struct{}
	sent, requests atomic.Int64
}

var sitePiece = make([]byte, 64<<10)

// simulateSites runs a test with stores a, b and so on, which have these rates.
func simulateSites(t *testing.T, mbits []int64, test func(*farSites)) {
	synctest.Test(t, func(t *testing.T) {
		member := func(id string) placement.Node {
			n := members(1, id)[0]
			n.ID = id
			return n
		}
		s := &farSites{node: &node{self: member("west")}, t: t, links: map[string]*siteLink{}}
		all := []placement.Node{s.self}
		for i, mbit := range mbits {
			id := string(rune('a' + i))
			all, s.stores = append(all, member(id)), append(s.stores, id)
			s.links[id] = &siteLink{mbit: mbit, turn: make(chan struct{}, 1)}
		}
		s.ring.Store(placement.New(all, nil))
		s.r = New(Config{Members: s, Peers: s, Geometry: chunk.DefaultGeometry, HedgeInZoneOnly: true, Origin: siteStores{sites: s}})
		s.r.Bind(new(cachestore.Level), new(cachestore.Level))
		test(s)
	})
}

type siteStores struct {
	chunk.Source
	sites *farSites
}

func (st siteStores) OtherCopies(_ context.Context, first chunk.Object) (copies []chunk.StoredCopy, _ error) {
	s := st.sites
	s.lookups.Add(1)
	for _, id := range s.stores[1:] {
		o := first
		o.OriginStore, o.OriginZone = id, id
		copies = append(copies, chunk.StoredCopy{Store: id, IsLighter: s.lighter, Resolve: func(context.Context) (chunk.Object, error) { return o, nil }})
	}
	return copies, nil
}

func (s *farSites) Stat(ctx context.Context, n placement.Node, o chunk.Object) (chunk.Object, error) {
	if s.links[n.ID].requests.Add(1); s.links[n.ID].mbit == 0 {
		pause.For(ctx, 5*time.Second)
		return o, cluster.ErrUnreachable
	}
	if o.Ref == "" {
		return o, cluster.ErrUnresolved
	}
	return o, pause.For(ctx, 150*time.Millisecond)
}

func (s *farSites) OpenRange(ctx context.Context, n placement.Node, q cluster.Request, off, length int64) (chunk.Stream, error) {
	if _, err := s.Stat(ctx, n, q.Object); err != nil {
		return nil, err
	}
	return &siteStream{ctx: ctx, link: s.links[n.ID], pos: off, end: off + length}, nil
}

type siteStream struct {
	closedStream
	ctx      context.Context
	link     *siteLink
	pos, end int64
}

func (s *siteStream) Next() (chunk.Piece, error) {
	l, n := s.link, int64(len(sitePiece))
	if s.pos == s.end || l.failAfter > 0 && l.sent.Load() >= l.failAfter {
		return chunk.Piece{}, chunk.ErrNotFound
	}
	l.turn <- struct{}{}
	defer func() { <-l.turn }()
	if err := pause.For(s.ctx, time.Duration(n*8/l.mbit)*time.Microsecond); err != nil {
		return chunk.Piece{}, err
	}
	l.sent.Add(n)
	s.pos += n
	return chunk.Piece{Off: s.pos - n, Len: n, Data: sitePiece}, nil
}

// read fetches a new image whose first copy is in store a, with two streams. Each byte must cross the links once.
func (s *farSites) read(mib int64, within time.Duration) {
	s.t.Helper()
	const batch = 8 << 20
	for _, l := range s.links {
		l.sent.Store(0)
	}
	s.images++
	o := chunk.Object{Key: chunk.ContentKey("sha512", fmt.Sprint(s.images), mib<<20, ""), Size: mib << 20, Ref: "image/1"}
	o.OriginZone, o.OriginStore = "a", "a"
	fetch := func(off int64) error {
		st, err := s.r.ToHome().OpenRange(s.t.Context(), o, off, batch)
		if err != nil {
			return err
		}
		defer st.Close()
		for got := 0; got < batch && err == nil; got += len(sitePiece) {
			_, err = st.Next() // the outer stream checks the offsets
		}
		return err
	}
	began, sent := time.Now(), int64(0)
	for off := int64(0); off < o.Size; off += 2 * batch {
		second := make(chan error, 1)
		go func() { second <- fetch(off + batch) }()
		testkit.Must(s.t, fetch(off))
		testkit.Must(s.t, <-second)
	}
	for _, l := range s.links {
		sent += l.sent.Load()
	}
	if took := time.Since(began); took > within || sent != o.Size {
		s.t.Errorf("image %d: %d of %d bytes in %v", s.images, sent, o.Size, took)
	}
}

func (s *farSites) wantUnused(store string) {
	s.t.Helper()
	if n := s.links[store].sent.Load(); n > 0 {
		s.t.Errorf("image %d: store %s has sent %d bytes", s.images, store, n)
	}
}

func TestReadLeavesCrawlingSource(t *testing.T) {
	for _, mbits := range [][]int64{{2, 100}, {2, 2, 1, 100}, {2, 0, 100}} {
		simulateSites(t, mbits, func(s *farSites) {
			s.read(16, time.Duration(len(mbits)-1)*6*time.Second)
			s.read(16, 2*time.Second)
			s.wantUnused("a")
			if s.r.Stats().CopyChanges == 0 {
				s.t.Error("no change was counted")
			}
		})
	}
}

func TestEqualSourcesCostNothing(t *testing.T) {
	simulateSites(t, []int64{20, 20}, func(s *farSites) {
		s.read(48, 21*time.Second)
		if n := s.r.Stats().CopyChanges; n > 0 {
			s.t.Errorf("%d changes were counted", n)
		}
		if lookups, requests := s.lookups.Load(), s.links["b"].requests.Load(); lookups+requests > 0 {
			s.t.Errorf("%d questions to the registry, and %d to the other site", lookups, requests)
		}
	})
}

// The node can't tell equally slow stores from its own slow link.
func TestSlowLinkOfReaderCausesFewTrials(t *testing.T) {
	simulateSites(t, []int64{3, 3, 3, 3, 3, 3, 3, 3}, func(s *farSites) {
		s.read(16, 47*time.Second)
		s.wantUnused("f")
	})
}

func TestSourceChangesAgainAfterRecovery(t *testing.T) {
	simulateSites(t, []int64{2, 100}, func(s *farSites) {
		a, b := s.links["a"], s.links["b"]
		for range 5 {
			s.read(16, 7*time.Second)
			a.mbit, b.mbit = b.mbit, a.mbit
		}
		b.mbit = 100
		time.Sleep(minValidity)
		s.read(16, 2*time.Second)
		s.wantUnused("b")
	})
}

func TestLongTransferFindsMuchFasterSource(t *testing.T) {
	simulateSites(t, []int64{10, 200}, func(s *farSites) { s.read(128, 50*time.Second) })
}

func TestLighterStoreReplacesOnlyCrawlingOne(t *testing.T) {
	simulateSites(t, []int64{10, 200}, func(s *farSites) {
		s.lighter = true
		s.read(64, time.Minute)
		s.wantUnused("b")
		s.links["a"].mbit = 2
		s.read(16, 8*time.Second)
	})
}

func TestFailingSourceFailsNoRead(t *testing.T) {
	simulateSites(t, []int64{2, 100}, func(s *farSites) {
		s.links["b"].failAfter = 1 << 20
		s.read(16, 68*time.Second)
	})
}

func TestUnreachableSourceDelaysNoRead(t *testing.T) {
	simulateSites(t, []int64{2, 0}, func(s *farSites) { s.read(16, 68*time.Second) })
}
