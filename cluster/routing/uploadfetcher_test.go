package routing

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lukechampine.com/blake3"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/cluster"

	"golang.org/x/time/rate"
)

func (w *simulation) whoUploaded(context.Context, chunk.Object) (string, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.uploader, nil
}

// upload stores an image in the cache of a node. keep selects the chunks.
func (w *simulation) upload(id string, keep func(index int) bool) (kept int64) {
	u := w.nodes[id].store.NewWriter("token", false)
	for i := range small.ChunkCount(imageSize) {
		if !keep(i) {
			continue
		}
		b, err := u.AcquireBuffers(context.Background(), 1)
		testkit.Must(w.t, err)
		n := small.ChunkLen(i, imageSize)
		copy(b[0].Bytes(), w.data[small.ChunkOffset(i):][:n])
		u.AddChunk(i, b[0], int(n), blake3.Sum256(w.data[small.ChunkOffset(i):][:n]), false)
		kept += n
	}
	u.Publish(w.object())
	w.mu.Lock()
	defer w.mu.Unlock()
	w.uploader = id
	return kept
}

// Downloads after an upload read from the origin only the chunks that the uploading node did
// not keep.
func TestNewUploadIsReadFromUploadingNode(t *testing.T) {
	for name, nodes := range clustersOfAllSizes() {
		for what, keep := range map[string]func(int) bool{"all": func(int) bool { return true }, "some": func(i int) bool { return i%3 > 0 }} {
			if len(nodes) == testkit.ManyNodes && what == "all" {
				continue // takes long and tests nothing new
			}
			t.Run(what+" chunks, "+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					w := settle(t, imageSize, nodes...)
					kept := w.upload(nodes[len(nodes)/2].ID, keep)
					if failed := w.storm(2*len(nodes), ids(nodes)...); failed > 0 {
						t.Errorf("%d clients failed", failed)
					}
					if w.read != imageSize-kept {
						t.Errorf("the origin sent %d bytes, although the uploading node had %d of %d: %v", w.read, kept, imageSize, w.readBy)
					}
					w.close()
				})
			})
		}
	}
}

// A slow or busy uploading node gets more time than other nodes, because it is known to have
// the data.
func TestUploadingNodeGetsMoreTime(t *testing.T) {
	for name, trouble := range map[string]func(w *simulation) (times *int){
		"slow": func(w *simulation) *int {
			w.lag = 300 * time.Millisecond
			return new(1)
		},
		"busy": func(w *simulation) *int {
			var mu sync.Mutex
			times := new(0)
			w.busy = func(at string, q cluster.Request) bool {
				mu.Lock()
				defer mu.Unlock()
				busy := at == w.uploader && q.ResidentOnly && *times%5 < 4
				if busy || at == w.uploader {
					*times++
				}
				return busy
			}
			return times
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				nodes := members(8, "a", "b")
				w := settle(t, imageSize, nodes...)
				w.upload(nodes[3].ID, func(int) bool { return true })
				times := trouble(w)
				if failed := w.storm(8, ids(nodes)...); failed > 0 {
					t.Errorf("%d clients failed", failed)
				}
				if *times == 0 {
					t.Error("the uploading node was not slow or busy: the test proves nothing")
				}
				if w.read > 0 {
					t.Errorf("the origin sent %d bytes", w.read)
				}
				w.close()
			})
		})
	}
}

// A peer query without a result counts against the uploading node only if that node was
// asked. It is not asked again in the same query.
func TestMissesCountOnlyIfUploadingNodeWasAsked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := members(4, "a", "b")
		w := settle(t, imageSize, nodes...)
		r, o, uploader := w.nodes[nodes[0].ID].r, w.object(), nodes[1].ID
		w.uploader = uploader
		r.rememberUploader(o.Key, uploader)
		for range maxUploaderMisses {
			p := extentKey{cluster.ZoneOwner, o.Key, 0}
			if _, err := r.queryInOrder(t.Context(), p, nodes[2:3], o, 0, small.ChunkSize); !errors.Is(err, cluster.ErrNotResident) {
				t.Fatal(err)
			}
		}
		if !r.uploaderMayHelp(o.Key) {
			t.Error("queries that did not ask the uploading node were counted")
		}
		p := extentKey{cluster.HomeOwner, o.Key, 0}
		w.busy = func(at string, q cluster.Request) bool {
			if at == uploader {
				r.rememberRequester(p, nodes[2].ID, "") // this node does not answer
			}
			return false
		}
		go w.halt(nodes[2].ID, 5*time.Second)
		synctest.Wait()
		began := time.Now()
		if _, err := r.queryInOrder(t.Context(), p, nil, o, 0, small.ChunkSize); !errors.Is(err, cluster.ErrNotResident) {
			t.Fatal(err)
		}
		if took := time.Since(began); took < r.cfg.QueryTimeout || took > 2*r.cfg.QueryTimeout {
			t.Errorf("the query took %v; the limit for a node that does not answer is %v", took, r.cfg.QueryTimeout)
		}
		time.Sleep(5 * time.Second)
		w.close()
	})
}

// startUploadFetchers runs a fetcher on every node.
func (w *simulation) startUploadFetchers(ctx context.Context, bytes int64) (all map[string]*UploadFetcher) {
	all = map[string]*UploadFetcher{}
	limit := rate.Limit(bytes)
	if bytes == 0 {
		limit = rate.Inf
	}
	for id, n := range w.nodes {
		f := NewUploadFetcher(UploadFetcherConfig{
			Router: n.r, Source: n.fresh, IsResident: n.store.IsResident, Rate: rate.NewLimiter(limit, int(max(bytes, int64(small.ChunkSize)))), Log: slog.New(slog.DiscardHandler),
			FindObject: func(context.Context, string) (chunk.Object, error) { return w.object(), nil },
		})
		all[id] = f
		go f.Run(ctx)
	}
	return all
}

// announce informs all nodes except one about an upload.
func announce(all map[string]*UploadFetcher, by, image string) {
	for id, f := range all {
		if id != by {
			f.Add(image)
		}
	}
}

// The owners fetch an upload at the configured rate before a client reads it. After
// that they don't need the uploading node. The announcement arrives before the
// uploading node has published its chunks.
func TestNewUploadIsCopiedToItsOwners(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := members(8, "a", "b")
		w := settle(t, imageSize, nodes...)
		ctx, stop := context.WithCancel(t.Context())
		const pace = 8 * 64 << 10
		all := w.startUploadFetchers(ctx, pace)
		by := nodes[5].ID
		w.uploader = by
		announce(all, by, "image")
		time.Sleep(uploadRetryDelay / 2)
		w.upload(by, func(int) bool { return true })
		time.Sleep(time.Minute)
		most := int64(0)
		for id, f := range all {
			c := f.Stats()
			most = max(most, c.Bytes)
			own := int64(0)
			for i := range small.ChunkCount(imageSize) {
				if w.nodes[id].r.OwnsHome(w.object(), small.ExtentOf(i)) {
					own += small.ChunkLen(i, imageSize)
				}
			}
			if id != by && (c.Bytes != own || c.MissedChunks+c.DroppedUploads > 0) {
				t.Errorf("node %s owns %d bytes and has fetched %+v", id, own, c)
			}
		}
		if most == 0 {
			t.Error("no node owns an extent: the test proves nothing")
		}
		if w.read > 0 {
			t.Errorf("the origin sent %d bytes", w.read)
		}
		w.kill(by)
		if failed := w.storm(7, ids(append(nodes[:5:5], nodes[6:]...))...); failed > 0 {
			t.Errorf("%d clients failed", failed)
		}
		owned := int64(0) // owned by the uploading node, which has left
		for i := range small.ChunkCount(imageSize) {
			if w.nodes[by].r.OwnsHome(w.object(), small.ExtentOf(i)) {
				owned += small.ChunkLen(i, imageSize)
			}
		}
		if w.read != owned {
			t.Errorf("the origin sent %d bytes, want the %d bytes that only the failed node had", w.read, owned)
		}
		stop()
		synctest.Wait()
		w.close()
	})
}

// An announcement is a hint. Wrong and repeated ones read no origin and fill no memory.
func TestWrongUploadAnnouncementsAreHarmless(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := members(3, "a")
		w := settle(t, imageSize, nodes...)
		ctx, stop := context.WithCancel(t.Context())
		all := w.startUploadFetchers(ctx, 0)
		w.uploader = nodes[0].ID // this node has kept no chunk
		for range 2 * maxQueuedUploads {
			announce(all, w.uploader, "x")
		}
		time.Sleep(time.Minute)
		c := all[nodes[1].ID].Stats()
		if c.DroppedUploads == 0 || c.MissedChunks == 0 || c.Bytes > 0 {
			t.Errorf("%+v", c)
		}
		if w.read > 0 {
			t.Errorf("the origin sent %d bytes", w.read)
		}
		stop()
		synctest.Wait()
		w.close()
	})
}
