package hostdisk_test

import (
	"context"
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/hypervisor/hostdisk"
	"glimpse/cmd/glimpse/hypervisor/hostdisk/disktest"
)

// bootOrder returns the blocks that a guest reads during a boot, in runs of three.
func bootOrder(blocks int) (order []uint32) {
	for _, i := range rand.New(rand.NewPCG(1, 1)).Perm(blocks / 6) {
		first := uint32(6 * i)
		order = append(order, first, first+1, first+2)
	}
	return order
}

func TestSecondHostFollowsReadOrder(t *testing.T) {
	content := newContent(400)
	order := bootOrder(400)
	synctest.Test(t, func(t *testing.T) {
		source := newSource(content)
		s, d := openDisk(t, t.TempDir(), source)
		for _, b := range order {
			checkRead(t, d, content, int(b)*block, 100)
		}
		testkit.Must(t, d.Close())
		testkit.Must(t, s.Close())

		second := newSource(content)
		known, err := source.ReadOrder(t.Context(), hostdisk.Image{ID: imageID})
		testkit.Must(t, err)
		if !slices.Equal(known, order) {
			t.Fatalf("the reported order has %d blocks", len(known))
		}
		testkit.Must(t, second.SaveReadOrder(t.Context(), hostdisk.Image{ID: imageID}, known))
		s, d = openDisk(t, t.TempDir(), second)
		checkRead(t, d, content, int(order[0])*block, 100)
		time.Sleep(time.Second)
		second.SetDown(true)
		for _, b := range order {
			checkRead(t, d, content, int(b)*block, 100)
		}
		if n := len(countRequested(second)); n != len(order) {
			t.Errorf("%d blocks were fetched, the guest has read %d", n, len(order))
		}
		testkit.Must(t, s.Close())
	})
}

func TestCopyOfDiskIsNotReadOrder(t *testing.T) {
	content := newContent(300)
	for _, thin := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			source := newSource(content)
			source.SetHoles(thin)
			s, d := openDisk(t, t.TempDir(), source)
			for off := 0; off+block/2 <= len(content); off += block / 2 {
				if _, isHole := d.FindExtent(t.Context(), int64(off)); !isHole || !thin {
					checkRead(t, d, content, off, block/2)
				}
			}
			testkit.Must(t, d.Close())
			time.Sleep(time.Hour)
			if order, _ := source.ReadOrder(t.Context(), hostdisk.Image{ID: imageID}); order != nil {
				t.Errorf("thin %v: an order with %d blocks is reported", thin, len(order))
			}
			if n := len(source.Requests()); n > 80 {
				t.Errorf("thin %v: the sequential reads caused %d requests", thin, n)
			}
			testkit.Must(t, s.Close())
		})
	}
}

func TestReadOrderHasNoHoles(t *testing.T) {
	content := newContent(400)
	synctest.Test(t, func(t *testing.T) {
		source := newSource(content)
		source.SetHoles(true)
		s, d := openDisk(t, t.TempDir(), source)
		for _, b := range bootOrder(400) {
			checkRead(t, d, content, int(b)*block, 100)
		}
		synctest.Wait() // the disk learns its holes in the background
		testkit.Must(t, d.Close())
		testkit.Must(t, s.Close())
		order, err := source.ReadOrder(t.Context(), hostdisk.Image{ID: imageID})
		testkit.Must(t, err)
		for _, b := range order {
			if b%10 == 3 || b%10 == 4 {
				t.Errorf("block %d has only zeros", b)
			}
		}
		if len(order) < 128 {
			t.Errorf("the order has %d blocks", len(order))
		}
	})
}

// The source sends 10 blocks per second.
func TestReadOvertakesBackgroundTransfers(t *testing.T) {
	content := newContent(300)
	synctest.Test(t, func(t *testing.T) {
		source := newSource(content)
		source.Each = func(uint32) error { time.Sleep(100 * time.Millisecond); return nil }
		s, d := openDisk(t, t.TempDir(), source)
		d.Complete()
		time.Sleep(time.Second)
		start := time.Now()
		checkRead(t, d, content, 100*block, 100)
		if took := time.Since(start); took > time.Second {
			t.Errorf("the read took %v", took)
		}
		testkit.Must(t, s.Close())
	})
}

func TestHoldLastsUntilRemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source, folder := newSource(newContent(1)), t.TempDir()
		s, d := openDisk(t, folder, source)
		if holds := source.Holds(); len(holds) != 1 {
			t.Errorf("holds: %v", holds)
		}
		testkit.Must(t, d.Close())
		testkit.Must(t, s.Close())
		s = openStore(t, folder, source)
		testkit.Must(t, s.Remove(diskName))
		synctest.Wait()
		if holds := source.Holds(); len(holds) != 0 {
			t.Errorf("holds after the removal: %v", holds)
		}
		testkit.Must(t, s.Close())
	})
}

func TestDiskNeedsHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, want := range []error{hostdisk.ErrNoDisk, disktest.ErrDown} {
			source, folder := newSource(newContent(1)), t.TempDir()
			source.HoldError = want
			s := openStore(t, folder, source)
			if _, err := s.OpenImage(t.Context(), imageID); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
			if _, err := os.Stat(filepath.Join(folder, diskName)); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("the disk has files: %v", err)
			}
			testkit.Must(t, s.Close())
		}
	})
}

func TestHoldEndsWhenDiskCannotBeCreated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source, folder := newSource(newContent(1)), t.TempDir()
		s := openStore(t, folder, source)
		testkit.Must(t, os.RemoveAll(folder))
		if _, err := s.OpenImage(t.Context(), imageID); err == nil {
			t.Error("the disk was created")
		}
		synctest.Wait()
		if holds := source.Holds(); len(holds) != 0 {
			t.Errorf("holds: %v", holds)
		}
		testkit.Must(t, s.Close())
	})
}

// slowRelease is a source that needs long to end a hold.
type slowRelease struct{ *disktest.Source }

func (s slowRelease) Release(ctx context.Context, image hostdisk.Image) error {
	time.Sleep(time.Second)
	return s.Source.Release(ctx, image)
}

func TestNewDiskKeepsHoldWhileOldOneEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := newSource(newContent(1))
		s := openStore(t, t.TempDir(), slowRelease{source})
		for range 2 {
			d, err := s.OpenImage(t.Context(), imageID)
			testkit.Must(t, err)
			time.Sleep(time.Minute)
			if holds := source.Holds(); len(holds) != 1 {
				t.Errorf("holds: %v", holds)
			}
			testkit.Must(t, d.Close())
			testkit.Must(t, s.Remove(diskName))
			synctest.Wait()
		}
		testkit.Must(t, s.Close())
	})
}

// folderSize returns the allocated space of all files, in bytes.
func folderSize(t *testing.T, folder string) (n int64) {
	t.Helper()
	testkit.Must(t, filepath.WalkDir(folder, func(_ string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := e.Info()
		if err == nil {
			n += info.Sys().(*syscall.Stat_t).Blocks * 512
		}
		return err
	}))
	return n
}

const (
	limit   = 100 * block
	otherID = "11111111-2222-3333-4444-555555555555"
)

func openLimited(t *testing.T, folder string, source hostdisk.Source) *hostdisk.Store {
	t.Helper()
	c := newConfig(folder, source)
	c.MaxSize = limit
	s, err := hostdisk.Open(c)
	testkit.Must(t, err)
	return s
}

func TestFolderStaysWithinLimit(t *testing.T) {
	content := newContent(400)
	synctest.Test(t, func(t *testing.T) {
		source, folder := newSource(content), t.TempDir()
		s := openLimited(t, folder, source)
		d, err := s.OpenImage(t.Context(), imageID)
		testkit.Must(t, err)
		for range 2 {
			for off := 0; off+5*block <= len(content); off += 5 * block {
				checkRead(t, d, content, off, 5*block)
				time.Sleep(100 * time.Millisecond)
			}
		}
		d.Complete()
		time.Sleep(time.Hour)
		// A disk loses up to 64 blocks at a time.
		if size := folderSize(t, folder); size > limit+limit/10 || size < limit/4 {
			t.Errorf("the folder needs %d bytes, the limit is %d", size, limit)
		}
		testkit.Must(t, s.Close())
	})
}

// checkComplete reads the whole disk while no node answers.
func checkComplete(t *testing.T, source *disktest.Source, d *hostdisk.Disk) {
	t.Helper()
	source.SetDown(true)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if n, err := d.ReadAt(ctx, make([]byte, d.Size()), 0); err != nil {
		t.Errorf("block %d is missing in the completed disk: %v", n/block, err)
	}
}

// A disk that is being completed can lose blocks when another guest needs their space.
func TestDiskIsCompletedAfterItHasLostBlocks(t *testing.T) {
	content := newContent(300)
	synctest.Test(t, func(t *testing.T) {
		source := newSource(content)
		source.Add(otherID, content)
		c := newConfig(t.TempDir(), source)
		c.MaxSize = 360 * block
		s, err := hostdisk.Open(c)
		testkit.Must(t, err)
		d, err := s.OpenImage(t.Context(), imageID)
		testkit.Must(t, err)
		time.Sleep(time.Minute)
		other, err := s.OpenImage(t.Context(), otherID)
		testkit.Must(t, err)
		checkRead(t, other, content, 0, 200*block)
		d.Complete()
		time.Sleep(time.Hour)
		testkit.Must(t, other.Close())
		sum := sha1.Sum([]byte(otherID))
		testkit.Must(t, s.Remove(hex.EncodeToString(sum[:])))
		time.Sleep(time.Hour)
		checkComplete(t, source, d)
		testkit.Must(t, s.Close())
	})
}

func TestDiskIsCompletedIfGuestStartsWhileItIsDropped(t *testing.T) {
	content := newContent(60)
	synctest.Test(t, func(t *testing.T) {
		source := newSource(content)
		s, d := openDisk(t, t.TempDir(), source)
		d.Complete()
		time.Sleep(time.Minute)
		testkit.Must(t, d.Close())
		s.DropUnused(d, func() {
			_, err := s.OpenImage(t.Context(), imageID)
			testkit.Must(t, err)
			d.Complete()
			time.Sleep(time.Minute)
		})
		time.Sleep(time.Minute)
		checkComplete(t, source, d)
		testkit.Must(t, s.Close())
	})
}

func TestCompletionStopsOnlyForClosedDisk(t *testing.T) {
	content := newContent(300)
	synctest.Test(t, func(t *testing.T) {
		source := newSource(content)
		source.Each = func(uint32) error { time.Sleep(time.Second); return nil }
		s, d := openDisk(t, t.TempDir(), source)
		d.Complete()
		time.Sleep(time.Second)
		if s.StopCompletion(diskName) {
			t.Error("the transfer stops although a guest has the disk open")
		}
		testkit.Must(t, d.Close())
		if !s.StopCompletion(diskName) {
			t.Error("the transfer continues without a guest")
		}
		time.Sleep(time.Hour)
		if n := len(countRequested(source)); n > 130 {
			t.Errorf("%d blocks were requested", n)
		}
		d, err := s.OpenImage(t.Context(), imageID)
		testkit.Must(t, err)
		d.Complete()
		time.Sleep(time.Hour)
		checkComplete(t, source, d)
		testkit.Must(t, s.Close())
	})
}

// fillFolder reads a disk that no guest uses afterwards, and then another one that needs its space. It
// returns whether the first disk still has all blocks.
func fillFolder(t *testing.T, deleted bool) (kept bool) {
	t.Helper()
	content := newContent(60)
	synctest.Test(t, func(t *testing.T) {
		source := &disktest.Source{Withdrawn: deleted}
		s := openLimited(t, t.TempDir(), source)
		for _, id := range []string{imageID, otherID} {
			source.Add(id, content)
			d, err := s.OpenImage(t.Context(), id)
			testkit.Must(t, err)
			time.Sleep(time.Second)
			checkRead(t, d, content, 0, len(content))
			testkit.Must(t, d.Close())
		}
		time.Sleep(time.Minute)
		before := len(source.Requests())
		d, err := s.OpenImage(t.Context(), imageID)
		testkit.Must(t, err)
		checkRead(t, d, content, 0, len(content))
		kept = len(source.Requests()) == before
		testkit.Must(t, s.Close())
	})
	return kept
}

func TestUnusedDiskIsDroppedFirst(t *testing.T) {
	if fillFolder(t, false) {
		t.Error("the unused disk still has its blocks")
	}
}

func TestBlocksOfDeletedImageAreKept(t *testing.T) {
	if !fillFolder(t, true) {
		t.Error("blocks of a deleted image were dropped")
	}
}

// emptyDisk is a disk of 100 GiB that has only zeros.
type emptyDisk struct {
	disktest.Source
	sent atomic.Int32
}

func (*emptyDisk) FindDisk(context.Context, string) (hostdisk.Image, error) {
	return hostdisk.Image{ID: imageID, Size: 100 << 30}, nil
}

func (e *emptyDisk) ReadBlocks(_ context.Context, _ hostdisk.Image, blocks []uint32, _ *imageapi.LinkSpeed, each func(uint32, []byte) error) error {
	for _, b := range blocks {
		e.sent.Add(1)
		if err := each(b, make([]byte, block)); err != nil {
			return err
		}
	}
	return nil
}

func TestLargeDiskNeedsFewBlocks(t *testing.T) {
	source, folder := &emptyDisk{}, t.TempDir()
	_, d := openDisk(t, folder, source)
	p := make([]byte, 256<<10)
	for _, off := range []int64{0, d.Size() / 2, d.Size() - int64(len(p))} { // as qemu-img info
		if _, err := d.ReadAt(t.Context(), p, off); err != nil {
			t.Error(err)
		}
	}
	if n := source.sent.Load(); n > 32 {
		t.Errorf("%d blocks were fetched", n)
	}
	if size := folderSize(t, folder); size > 1<<20 {
		t.Errorf("the folder needs %d bytes", size)
	}
}
