package cachestore

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/registry/base/pause"
)

// Each of these chunks stands for one of 4 MiB.
var tinyGeometry = chunk.Geometry{ChunkSize: minChunkSize, ChunksPerExtent: 16}

const chunkTime = 200 * time.Millisecond // of one request to a lateStore

// lateStore answers late, and sends slowly. Its data has only ones.
type lateStore struct {
	latency  time.Duration
	jitter   *rand.Rand // nil: all answers are equally late
	capacity int        // more requests share the rate of so many; 0: no limit
	streams  int        // the answer of Config.SpareStreams
	hanging  chunk.Key

	mu            sync.Mutex
	isThrottled   bool
	running, most int
	busy          time.Duration // of all requests
	sent          []int         // chunks
}

func newLateStore() *lateStore { return &lateStore{latency: chunkTime, streams: chunk.MaxWidth} }

func (s *lateStore) locked(fn func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fn()
}

func (s *lateStore) sentChunks() (n int) {
	s.locked(func() { n = len(s.sent) })
	return n
}

func (s *lateStore) OpenRange(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error) {
	st, latency := &lateStream{store: s, ctx: ctx, off: off, end: off + n, began: time.Now()}, s.latency
	s.locked(func() {
		s.running++
		if s.most = max(s.most, s.running); s.jitter != nil {
			latency = time.Duration(s.jitter.ExpFloat64() * float64(latency))
		}
		if o.Key == s.hanging {
			latency = time.Hour
		}
	})
	_ = pause.For(ctx, latency) // Next returns the error
	return st, nil
}

type lateStream struct {
	store    *lateStore
	ctx      context.Context
	began    time.Time
	off, end int64
}

func (st *lateStream) Next() (chunk.Piece, error) {
	const pieces = 4
	if st.off == st.end {
		return chunk.Piece{}, io.EOF
	}
	s, took := st.store, chunkTime/pieces
	s.locked(func() {
		if s.capacity > 0 && s.running > s.capacity {
			took = took * time.Duration(s.running) / time.Duration(s.capacity)
		}
	})
	if err := pause.For(st.ctx, took); err != nil {
		return chunk.Piece{}, err
	}
	p := chunk.Piece{Index: tinyGeometry.ChunkIndex(st.off), Off: st.off, Len: minChunkSize / pieces}
	for range p.Len {
		p.Data = append(p.Data, 1)
	}
	if st.off += p.Len; p.Off%minChunkSize == 0 {
		s.locked(func() { s.sent = append(s.sent, p.Index) })
	}
	return p, nil
}

func (st *lateStream) Close() error {
	st.store.locked(func() { st.store.running--; st.store.busy += time.Since(st.began) })
	return nil
}

// owners are the home levels of a cluster, which own the extents in turn.
type owners []*Level

func (all owners) OpenRange(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error) {
	return all[tinyGeometry.ExtentOf(tinyGeometry.ChunkIndex(off))%len(all)].OpenRange(ctx, o, off, n)
}

func (all owners) ReadAhead(ctx context.Context, o chunk.Object, first, count int) (chunk.Ahead, error) {
	return all[tinyGeometry.ExtentOf(first)%len(all)].ReadAhead(ctx, o, first, count)
}

// startNodes returns the client levels of nodes without disks.
func (s *lateStore) startNodes(t *testing.T, count, buffers int) (clients []*Level) {
	homes := make(owners, count)
	for i := range homes {
		store := openStore(t, Config{
			Geometry: tinyGeometry, Memory: int64(buffers) * minChunkSize, ReadAhead: 8, FetchStreams: 4,
			SpareStreams: func(context.Context, chunk.Object) (streams int, isThrottled bool) {
				s.locked(func() { streams, isThrottled = s.streams, s.isThrottled })
				return streams, isThrottled
			},
		}, nil)
		homes[i] = store.NewLevel("home", s)
		owns := func(_ chunk.Object, extent int) bool { return extent%count == i }
		clients = append(clients, store.NewLevelWithRemote("client", homes[i], Remote{Source: homes, Owns: owns}))
	}
	return clients
}

func tinyObject(name string, chunks int) chunk.Object {
	return chunk.Object{Key: chunk.Key("p:" + name), Size: int64(chunks) * minChunkSize, OriginStore: "main"}
}

// readChunks downloads the first chunks of an object, and returns the time. It calls after at the end of each chunk.
func readChunks(t *testing.T, l *Level, o chunk.Object, chunks int, after func(index int)) time.Duration {
	began := time.Now()
	body, err := l.Open(t.Context(), o, 0, o.Size)
	if err != nil {
		t.Error(err)
		return 0
	}
	defer body.Close()
	for i := range chunks {
		if _, err := io.CopyN(io.Discard, body, minChunkSize); err != nil {
			t.Error(err)
			break
		}
		if after != nil {
			after(i)
		}
	}
	return time.Since(began)
}

// readOnAll returns the rate of a storm as a number of requests that send all the time.
func readOnAll(t *testing.T, nodes []*Level, chunks int) float64 {
	var clients sync.WaitGroup
	began := time.Now()
	for _, l := range nodes {
		clients.Go(func() { readChunks(t, l, tinyObject("storm", chunks), chunks, nil) })
	}
	clients.Wait()
	return float64(chunks) * chunkTime.Seconds() / time.Since(began).Seconds()
}

// The window of a download alone reaches the rate 2.7.
func TestUncachedObjectArrivesAtRateOfStore(t *testing.T) {
	for _, c := range []struct {
		nodes, clients, buffers, chunks int
		hasJitter                       bool
		rate                            float64
	}{
		{1, 1, 512, 256, false, 11},
		{4, 4, 512, 256, false, 11},
		{16, 1, 128, 256, false, 11},
		{16, 16, 128, 256, false, 11},
		{1, 1, 512, 1024, true, 6},
		{1, 1, 128, 512, false, 6},
		{4, 4, 256, 1024, false, 11},
		{1, 1, 16, 256, false, 1},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newLateStore()
				if c.hasJitter {
					s.jitter = rand.New(rand.NewPCG(1, 2))
				}
				rate := readOnAll(t, s.startNodes(t, c.nodes, c.buffers)[:c.clients], c.chunks)
				if rate < c.rate || s.sentChunks() != c.chunks {
					t.Errorf("the rate is %.1f, and the store has sent %d chunks", rate, s.sentChunks())
				}
			})
		})
	}
}

func TestStoreWithLimitGetsOnlyRequestsThatHelp(t *testing.T) {
	for _, nodes := range []int{1, 8} {
		for _, capacity := range []int{1, 4, 12} {
			synctest.Test(t, func(t *testing.T) {
				s, began := newLateStore(), time.Now()
				s.capacity, s.latency = capacity, time.Millisecond
				rate := readOnAll(t, s.startNodes(t, nodes, 512)[:1], 512)
				synctest.Wait() // the last stream closes after the download
				mean, helpful := s.busy.Seconds()/time.Since(began).Seconds(), max(capacity, chunk.MinWidth)
				if rate < 0.85*float64(capacity) || mean > 2*float64(helpful) {
					t.Errorf("%d nodes, capacity %d: rate %.1f with %.1f requests", nodes, capacity, rate, mean)
				}
			})
		}
	}
}

func TestStoreLimitsReadsAhead(t *testing.T) {
	for streams, most := range map[int]int{0: 4, 12: 12, chunk.MaxWidth: 4} {
		synctest.Test(t, func(t *testing.T) {
			s := newLateStore()
			s.streams = streams
			readChunks(t, s.startNodes(t, 1, 512)[0], tinyObject("a", 512), 512, func(index int) {
				s.locked(func() {
					if s.isThrottled = streams == chunk.MaxWidth && index >= 100; index == 300 {
						s.most = 0
					}
				})
			})
			synctest.Wait()
			if s.most < most || s.most > most+chunk.MinWidth { // the window of the download may add its own
				t.Errorf("%d spare streams: %d requests at once", streams, s.most)
			}
		})
	}
}

func TestClientThatLeavesCostsLittle(t *testing.T) {
	for _, read := range []int{1, 10, 50} {
		synctest.Test(t, func(t *testing.T) {
			s := newLateStore()
			l := s.startNodes(t, 2, 512)[0]
			readChunks(t, l, tinyObject("opens the window", 256), 256, nil)
			readChunks(t, l, tinyObject("a", 1024), read, func(index int) {
				if index == read-1 {
					time.Sleep(time.Minute)
				}
			})
			_, err := readRange(t.Context(), l, tinyObject("range", 1024), 5, 100)
			time.Sleep(time.Minute)
			if sent := s.sentChunks() - 256 - 1; err != nil || sent > 2*read+firstDistance {
				t.Errorf("%d chunks for a client that has read %d: %v", sent, read, err)
			}
		})
	}
}

func TestUnreadChunksSurviveOtherDownloads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLateStore()
		l := s.startNodes(t, 1, 128)[0]
		readChunks(t, l, tinyObject("a", 256), 256, func(index int) {
			if index == 101 {
				readChunks(t, l, tinyObject("b", 300), 300, nil)
			}
		})
		if got := l.store.Stats().SentOrigin / minChunkSize; s.sentChunks() != 556 || got < 400 {
			t.Errorf("the store has sent %d chunks, and %d count as misses", s.sentChunks(), got)
		}
	})
}

// forgetfulOwner evicts each chunk when it begins to send it.
type forgetfulOwner struct {
	*lateStore
	t *testing.T
}

func (s forgetfulOwner) ReadAhead(_ context.Context, _ chunk.Object, first, _ int) (chunk.Ahead, error) {
	s.locked(func() {
		if slices.Contains(s.sent, first) {
			s.t.Errorf("the origin sends chunk %d again", first)
		}
	})
	time.Sleep(chunkTime * 8 / 7)
	return chunk.Ahead{HasMore: true}, nil
}

func TestScoutAsksForNoChunkThatIsArriving(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLateStore()
		l := s.startNodes(t, 1, 128)[0].store.NewLevel("client", forgetfulOwner{s, t})
		readChunks(t, l, tinyObject("a", 64), 64, nil)
	})
}

func TestLargeReadDelaysNoOtherObject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLateStore()
		l := s.startNodes(t, 1, 128)[0]
		alone := readChunks(t, l, tinyObject("alone", 8), 8, nil)
		ctx, cancel := context.WithCancel(t.Context())
		var large sync.WaitGroup
		defer large.Wait()
		defer cancel()
		large.Go(func() { readRange(ctx, l, tinyObject("large", 4096), 0, -1) })
		for _, hanging := range []chunk.Key{"", "p:large"} {
			s.locked(func() { s.hanging = hanging })
			time.Sleep(5 * time.Second)
			if took := readChunks(t, l, tinyObject("small"+string(hanging), 8), 8, nil); took > 2*alone {
				t.Errorf("%q hangs: %v instead of %v", hanging, took, alone)
			}
		}
	})
}

func TestGuestsStartReadOfWholeObject(t *testing.T) {
	for name, c := range map[string]struct{ buffers, seconds, capacity, least, most int }{
		"half of the cache": {128, 30, 0, 40, 65},
		"the guest stays":   {4096, 30, 0, 1024, 1024},
		"the guest leaves":  {4096, 1, 0, 100, 800},
		"a narrow store":    {4096, 30, 1, 1, 40},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, o := newLateStore(), tinyObject("a", 1024)
			if s.capacity = c.capacity; s.capacity > 0 {
				s.latency = 0
			}
			l := s.startNodes(t, 1, c.buffers)[0]
			ctx := chunk.WithGuest(t.Context(), func(context.Context) []int64 { return []int64{1000 * minChunkSize} })
			for range c.seconds {
				_, err := readRange(ctx, l, o, 900*minChunkSize, 1)
				testkit.Must(t, err)
				time.Sleep(time.Second)
				if s.capacity == 0 && (!l.store.IsResident(o, 1000) || !l.store.IsResident(o, 903)) {
					t.Fatalf("%s: the known order and the neighbours are late", name)
				}
			}
			time.Sleep(time.Hour)
			if sent := s.sentChunks(); sent < c.least || sent > c.most {
				t.Errorf("%s: the store has sent %d chunks", name, sent)
			}
		})
	}
}

// The requests to a wide store become slow for some time, as on a node with a busy CPU.
func TestGuestsKeepTheirPlanWhenWideStoreSlowsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, o := newLateStore(), tinyObject("a", 1024)
		l := s.startNodes(t, 1, 4096)[0]
		ctx := chunk.WithGuest(t.Context(), func(context.Context) []int64 { return nil })
		for began := time.Now(); time.Since(began) < 1000*chunkTime; time.Sleep(chunkTime) {
			_, err := readRange(ctx, l, o, 0, 1)
			testkit.Must(t, err)
			s.locked(func() {
				s.capacity = 0
				if len(s.sent) > 200 && len(s.sent) < 600 {
					s.capacity = 2
				}
			})
		}
		time.Sleep(time.Hour)
		if sent := s.sentChunks(); sent != 1024 {
			t.Errorf("the store has sent %d chunks", sent)
		}
	})
}

// bootTime returns the time for 50 scattered reads without a pause.
func bootTime(t *testing.T, s *lateStore, seed uint64) (took time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		l, began := s.startNodes(t, 1, 1024)[0], time.Now()
		ctx := chunk.WithGuest(t.Context(), func(context.Context) []int64 { return nil })
		for _, index := range rand.New(rand.NewPCG(seed, 1)).Perm(300)[:50] {
			_, err := readRange(ctx, l, tinyObject("a", 300), int64(index)*minChunkSize, 1)
			testkit.Must(t, err)
		}
		took = time.Since(began)
		time.Sleep(time.Hour)
	})
	return took
}

func TestGuestsGainInWideStoreAndLoseLittleInNarrowOne(t *testing.T) {
	for capacity, most := range map[int]float64{0: 0.3, 1: 1.5} {
		for seed := range uint64(4) {
			with := bootTime(t, &lateStore{latency: chunkTime, capacity: capacity, streams: chunk.MaxWidth}, seed)
			without := bootTime(t, &lateStore{latency: chunkTime, capacity: capacity}, seed)
			if with.Seconds() > most*without.Seconds() {
				t.Errorf("capacity %d: the guest waits %v, and %v without wide reads", capacity, with, without)
			}
		}
	}
}

// askAtOnce returns the answers of an owner to calls for these chunks.
func askAtOnce(t *testing.T, chunks ...int) []chunk.Ahead {
	answers := make([]chunk.Ahead, len(chunks))
	synctest.Test(t, func(t *testing.T) {
		l := newLateStore().startNodes(t, 1, 512)[0]
		var calls sync.WaitGroup
		for i, first := range chunks {
			calls.Go(func() {
				var err error
				if answers[i], err = l.ReadAhead(t.Context(), tinyObject("a", 16), first, 2); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
		}
		calls.Wait()
	})
	return answers
}

func TestOwnerReportsRequestsOfAllReaders(t *testing.T) {
	for i, a := range askAtOnce(t, 0, 2, 4, 6, 8) {
		if a.Parallel != 5 {
			t.Errorf("call %d: %+v", i, a)
		}
	}
}

func TestOnlyThreeScoutsWaitForOneFetch(t *testing.T) {
	for i, a := range askAtOnce(t, 0, 0, 0, 0, 0) {
		if (a.Took > 0) != (i < 3) {
			t.Errorf("call %d: %+v", i, a)
		}
	}
}
