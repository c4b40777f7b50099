package hostdisk_test

import (
	"context"
	"crypto/sha1"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/hypervisor/hostdisk"
	"glimpse/cmd/glimpse/hypervisor/hostdisk/disktest"
	"glimpse/registry/base/pause"
)

// awaySource is a node whose store is away for all images except healthyID. The node has cached the first blocks.
type awaySource struct {
	*disktest.Source
	failAfter time.Duration
	isBack    atomic.Bool
	isDown    atomic.Bool // the node itself
	failures  atomic.Int64
}

const (
	healthyID    = "healthy"
	cachedBlocks = 32
)

func (s *awaySource) ReadBlocks(
	ctx context.Context, m hostdisk.Image, blocks []uint32, link *imageapi.LinkSpeed, each func(uint32, []byte) error,
) error {
	for _, b := range blocks {
		if b >= cachedBlocks && m.ID != healthyID && !s.isBack.Load() || s.isDown.Load() {
			s.failures.Add(1)
			_ = pause.For(ctx, s.failAfter)
			return disktest.ErrDown
		}
	}
	return s.Source.ReadBlocks(ctx, m, blocks, link, each)
}

func TestWaitingReadsShareRetries(t *testing.T) {
	content := newContent(512)
	faults := map[string]time.Duration{"refusal": 30 * time.Millisecond, "silence": 20 * time.Second}
	for name, failAfter := range faults {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				source := &awaySource{Source: newSource(content), failAfter: failAfter}
				source.Add(healthyID, content[:300*block])
				s, d := openDisk(t, t.TempDir(), source)
				var reads sync.WaitGroup
				for b := cachedBlocks; b < 511; b++ {
					reads.Go(func() { checkRead(t, d, content, b*block, 4096) })
				}
				time.Sleep(time.Minute)
				d.Complete()
				before := source.failures.Load()
				time.Sleep(time.Minute)
				if n := source.failures.Load() - before; n < 30 || n > 6*60 {
					t.Errorf("%d requests in a minute", n)
				}

				began := time.Now()
				healthy, err := s.OpenImage(t.Context(), healthyID)
				testkit.Must(t, err)
				healthy.Complete()
				for s.StoredSize(nameOf(healthyID)) < 240*block && time.Since(began) < time.Minute {
					time.Sleep(10 * time.Millisecond)
				}
				if took := time.Since(began); took > time.Second {
					t.Errorf("the transfer of another image takes %v", took)
				}
				for b := range cachedBlocks { // some are in a request of the completion, which fails as a whole
					checkRead(t, d, content, b*block, block)
				}
				if took := time.Since(began); took > time.Second+2*failAfter {
					t.Errorf("the blocks that the node has take %v", took)
				}

				source.isBack.Store(true)
				began = time.Now()
				reads.Wait()
				if took := time.Since(began); took > 2*time.Second+failAfter {
					t.Errorf("the reads end %v after the outage", took)
				}
			})
		})
	}
}

func TestCachedBlockDoesNotQueueBehindWaitingReads(t *testing.T) {
	content := newContent(512)
	synctest.Test(t, func(t *testing.T) {
		source := &awaySource{Source: newSource(content), failAfter: 30 * time.Millisecond}
		_, d := openDisk(t, t.TempDir(), source)
		var reads sync.WaitGroup
		defer reads.Wait()
		defer source.isBack.Store(true)
		for b := cachedBlocks; b < 511; b++ {
			reads.Go(func() { checkRead(t, d, content, b*block, 4096) })
		}
		time.Sleep(time.Minute)
		const restart = 3 * time.Second
		source.isDown.Store(true)
		time.AfterFunc(restart, func() { source.isDown.Store(false) })
		began := time.Now()
		checkRead(t, d, content, 0, block)
		if took := time.Since(began); took > restart+5*time.Second {
			t.Errorf("the read takes %v", took)
		}
	})
}

// wideSource is an awaySource whose image has thousands of regions. All its blocks have the same content.
type wideSource struct {
	*awaySource
	members func(isDown bool) []string
}

func (s wideSource) ListNodeStates(context.Context) []string {
	return s.members(s.isDown.Load())
}

// These functions answer the question for the nodes while the node with the cached blocks is down or up.
func onlyNode(isDown bool) []string {
	if isDown {
		return nil
	}
	return []string{"a"}
}

func otherNode(isDown bool) []string {
	if isDown {
		return []string{"a"}
	}
	return []string{"a", "b"}
}

func unawareNode(bool) []string { return []string{"a", "b"} }

func changingNodes(bool) []string { return []string{time.Now().String()} }

func (wideSource) FindDisk(context.Context, string) (hostdisk.Image, error) {
	return hostdisk.Image{ID: imageID, Size: 4 << 30}, nil
}

func (s wideSource) ReadBlocks(
	ctx context.Context, _ hostdisk.Image, blocks []uint32, _ *imageapi.LinkSpeed, each func(uint32, []byte) error,
) error {
	for _, b := range blocks {
		if b >= 1024 || s.isDown.Load() {
			s.failures.Add(1)
			_ = pause.For(ctx, s.failAfter)
			return disktest.ErrDown
		}
		if err := each(b, make([]byte, block)); err != nil {
			return err
		}
	}
	return nil
}

func TestCachedBlockPassesReadsOfManyRegions(t *testing.T) {
	for name, c := range map[string]struct {
		regions                  int
		failAfter, restart, want time.Duration
		members                  func(isDown bool) []string
	}{
		"the store hangs":              {1000, 20 * time.Second, 0, time.Second, onlyNode},
		"the node restarts":            {256, 30 * time.Millisecond, 10 * time.Second, time.Second, onlyNode},
		"the node is away for minutes": {1000, 30 * time.Millisecond, 5 * time.Minute, time.Second, onlyNode},
		"another node restarts":        {256, 30 * time.Millisecond, 10 * time.Second, time.Second, otherNode},
		"no node notices the restart":  {256, 30 * time.Millisecond, 10 * time.Second, time.Minute, unawareNode},
		"the nodes change for ever":    {1000, 30 * time.Millisecond, 0, time.Second, changingNodes},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				source := wideSource{&awaySource{Source: newSource(newContent(4)), failAfter: c.failAfter}, c.members}
				_, d := openDisk(t, t.TempDir(), source)
				source.isDown.Store(c.restart > 0)
				time.AfterFunc(c.restart, func() { source.isDown.Store(false) })
				ctx, cancel := context.WithCancel(t.Context())
				var reads sync.WaitGroup
				defer reads.Wait()
				defer cancel()
				for i := range c.regions {
					reads.Go(func() {
						time.Sleep(time.Duration(i) * 10 * time.Millisecond)
						_, _ = d.ReadAt(ctx, make([]byte, 4096), int64(2048+i*16)*block)
					})
				}
				began := time.Now()
				// The read has neither the first turn nor the newest region.
				time.Sleep(time.Duration(c.regions) * 7 * time.Millisecond)
				asked := time.Now()
				_, err := d.ReadAt(ctx, make([]byte, 4096), 0)
				testkit.Must(t, err)
				if took := min(time.Since(asked), time.Since(began)-c.restart); took > c.want {
					t.Errorf("the read ends %v after the node has its block", took)
				}

				time.Sleep(time.Minute)
				before := source.failures.Load()
				time.Sleep(time.Minute)
				if n := source.failures.Load() - before; n > 60*60 {
					t.Errorf("%d requests in a minute", n)
				}
			})
		})
	}
}

// The restart is over before the first question for the nodes.
func TestCachedBlockPassesWaitingReadsAfterShortRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := wideSource{&awaySource{Source: newSource(newContent(4)), failAfter: time.Millisecond}, unawareNode}
		_, d := openDisk(t, t.TempDir(), source)
		ctx, cancel := context.WithCancel(t.Context())
		var reads sync.WaitGroup
		defer reads.Wait()
		defer cancel()
		source.isDown.Store(true)
		time.AfterFunc(10*time.Millisecond, func() { source.isDown.Store(false) })
		for i := range 256 {
			reads.Go(func() { // half of the regions are newer than the cached one
				time.Sleep(time.Duration(i%2) * 8 * time.Millisecond)
				_, _ = d.ReadAt(ctx, make([]byte, 4096), int64(2048+i*16)*block)
			})
		}
		time.Sleep(5 * time.Millisecond)
		began := time.Now()
		_, err := d.ReadAt(ctx, make([]byte, 4096), 0)
		if took := time.Since(began); err != nil || took > time.Second {
			t.Errorf("the read takes %v: %v", took, err)
		}
	})
}

func nameOf(id string) string { return fmt.Sprintf("%x", sha1.Sum([]byte(id))) }
