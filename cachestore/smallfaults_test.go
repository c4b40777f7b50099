package cachestore

import (
	"context"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/cachestore/disk"
)

func TestBadFilesOfOneImageLeaveDiskHealthy(t *testing.T) {
	dir := chunk.Key("p:bad").DirName()
	for name, f := range map[string]diskFault{
		"reads of a file hang": {only: dir + "/00000001-", ops: reads, hang: true},
		"a file hangs":         {only: dir + "/00000001-", hang: true},
		"a file fails":         {only: dir + "/00000001-", err: syscall.EIO},
		"a directory hangs":    {only: dir, hang: true},
		"a directory fails":    {only: dir, err: syscall.EACCES},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newSickDisk(t)
				l := openDiskLab(t, d)
				l.putOnDisk("p:bad", 6)
				l.putOnDisk("p:good", 2)
				d.set(f)
				for range 3 {
					var all sync.WaitGroup
					for range 5 {
						all.Go(func() { l.download("p:bad", 6) })
					}
					expectQuick(t, "the downloads", all.Wait)
					l.putOnDisk("p:bad", 6)
					l.expectFault(disk.Healthy)
					time.Sleep(31 * time.Second)
				}
				l.putOnDisk("p:new", 2)
				l.expectHits("p:new", 2)
				l.expectHits("p:good", 2)
				d.heal()
				l.putOnDisk("p:bad", 6)
				l.expectHits("p:bad", 6)
			})
		})
	}
}

func TestDiskIsSickIfChunksOfManyImagesHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, keys := newSickDisk(t), []chunk.Key{"p:a", "p:b", "p:c"}
		l := openDiskLab(t, d)
		for _, key := range keys {
			l.putOnDisk(key, 1)
		}
		d.set(diskFault{only: "/00000000-", hang: true})
		for _, key := range keys {
			expectQuick(t, "the download", func() { l.download(key, 1) })
		}
		l.expectFault(disk.Silent)
	})
}

func TestDiskIsSickIfChunksOfTwoImagesFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSickDisk(t)
		l := openDiskLab(t, d)
		d.set(diskFault{only: "/00000000-", err: syscall.EACCES})
		l.putOnDisk("p:a", 1)
		l.putOnDisk("p:b", 1)
		l.expectFault(disk.Unwritable)
	})
}

func TestShortPauseOfDiskCostsNoHit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSickDisk(t)
		l := openDiskLab(t, d)
		l.putOnDisk("p:a", 2)
		d.set(diskFault{hang: true})
		time.AfterFunc(5*time.Second, func() { d.set(diskFault{}) })
		l.expectHits("p:a", 1)
		time.Sleep(3 * time.Second)
		l.expectHits("p:a", 2)
	})
}

// stuckSource never answers for the image "p:stuck".
type stuckSource struct{ chunk.Source }

func (s stuckSource) OpenRange(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error) {
	if o.Key == "p:stuck" {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return s.Source.OpenRange(ctx, o, off, n)
}

func TestImageThatHangsLeavesBuffersToOtherImages(t *testing.T) {
	for _, o := range []chunk.Object{{}, {OriginStore: "one of several"}, {MemoryOnly: true}} {
		synctest.Test(t, func(t *testing.T) {
			l := openDiskLab(t, newSickDisk(t))
			level := l.NewLevel("home", stuckSource{l})
			var readers sync.WaitGroup
			defer readers.Wait()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			stuck := o
			stuck.Key, stuck.Size, o.Key, o.Size = "p:stuck", 400*mib, "p:good", 20*mib
			for i := range int64(40) {
				readers.Go(func() { level.Open(ctx, stuck, 10*i*mib, -1) })
			}
			synctest.Wait()
			body, err := level.Open(ctx, o, 0, -1)
			testkit.Must(t, err)
			defer body.Close()
			_, err = body.WriteTo(&labClient{})
			testkit.Must(t, err)
		})
	}
}
