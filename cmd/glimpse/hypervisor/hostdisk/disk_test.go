package hostdisk_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/hypervisor/hostdisk"
	"glimpse/cmd/glimpse/hypervisor/hostdisk/disktest"
)

func TestConcurrentReadsFetchEachBlockOnce(t *testing.T) {
	content := newContent(80)
	source := newSource(content)
	_, d := openDisk(t, t.TempDir(), source)
	var all sync.WaitGroup
	for i := range 8 {
		all.Go(func() {
			r := rand.New(rand.NewPCG(uint64(i), 0))
			for range 200 {
				off := r.IntN(len(content))
				checkRead(t, d, content, off, r.IntN(min(5*block, len(content)-off+1)))
			}
		})
	}
	all.Wait()
	for b, n := range countRequested(source) {
		if n > 1 {
			t.Errorf("block %d was requested %d times", b, n)
		}
	}
}

func TestLargeReadFetchesEachBlockOnce(t *testing.T) {
	content := newContent(60)
	synctest.Test(t, func(t *testing.T) {
		source := newSource(content)
		source.Each = func(uint32) error { time.Sleep(time.Millisecond); return nil }
		s, d := openDisk(t, t.TempDir(), source)
		checkRead(t, d, content, 0, len(content))
		testkit.Must(t, s.Close())
		if n := len(source.Requests()); n != 1 {
			t.Errorf("%d requests were sent, not one", n)
		}
	})
}

func TestReadAtEndReturnsEOF(t *testing.T) {
	content := newContent(2)
	_, d := openDisk(t, t.TempDir(), newSource(content))
	got := make([]byte, 1000)
	if n, err := d.ReadAt(t.Context(), got, d.Size()-10); n != 10 || !errors.Is(err, io.EOF) || !bytes.Equal(got[:10], content[len(content)-10:]) {
		t.Errorf("read %d bytes, %v", n, err)
	}
	if n, err := d.ReadAt(t.Context(), got, d.Size()+5); n != 0 || !errors.Is(err, io.EOF) {
		t.Errorf("read %d bytes, %v", n, err)
	}
}

func TestReadContinuesAfterBrokenTransfers(t *testing.T) {
	content := newContent(40)
	source := newSource(content)
	var sent atomic.Int32
	source.Each = func(uint32) error {
		if sent.Add(1)%5 == 0 {
			return disktest.ErrDown
		}
		return nil
	}
	_, d := openDisk(t, t.TempDir(), source)
	checkRead(t, d, content, 0, len(content))
}

// A page of the disk, of its checksums, and the rest of both files are damaged.
func TestDamagedBlockIsFetchedAgain(t *testing.T) {
	content := newContent(20)
	source := newSource(content)
	folder := t.TempDir()
	_, d := openDisk(t, folder, source)
	checkRead(t, d, content, 0, len(content))
	for file, off := range map[string]int64{"data": 70_000, "checksums": 5 * 128} {
		f, err := os.OpenFile(filepath.Join(folder, diskName, file), os.O_RDWR, 0)
		testkit.Must(t, err)
		_, err = f.WriteAt([]byte("damaged"), off)
		testkit.Must(t, err)
		testkit.Must(t, f.Close())
	}
	before := len(source.Requests())
	checkRead(t, d, content, 0, len(content))
	if len(source.Requests()) == before {
		t.Error("the damaged blocks were not requested")
	}
	before = len(source.Requests())
	checkRead(t, d, content, 0, len(content))
	if len(source.Requests()) != before {
		t.Error("the repaired blocks were not stored")
	}
	testkit.Must(t, os.Truncate(filepath.Join(folder, diskName, "data"), 0))
	checkRead(t, d, content, 0, len(content))
}

func TestStoredDiskNeedsNoNode(t *testing.T) {
	content := newContent(30)
	source, folder := newSource(content), t.TempDir()
	s, d := openDisk(t, folder, source)
	checkRead(t, d, content, 0, len(content))
	testkit.Must(t, s.Close())
	if _, err := d.ReadAt(t.Context(), make([]byte, 1), 0); err == nil {
		t.Error("a closed store can be read")
	}
	source.SetDown(true)
	_, d = openDisk(t, folder, source)
	checkRead(t, d, content, 0, len(content))
}

func TestReadWaitsDuringOutage(t *testing.T) {
	content := newContent(10)
	synctest.Test(t, func(t *testing.T) {
		source := newSource(content)
		s, d := openDisk(t, t.TempDir(), source)
		source.SetDown(true)
		start := time.Now()
		time.AfterFunc(10*time.Minute, func() { source.SetDown(false) })
		checkRead(t, d, content, 0, 3*block)
		if took := time.Since(start); took < 10*time.Minute || took > 10*time.Minute+3*time.Second {
			t.Errorf("the read took %v", took)
		}
		source.SetDown(true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := d.ReadAt(ctx, make([]byte, 1), 5*block); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("read: %v", err)
		}
		testkit.Must(t, s.Close())
	})
}

// silent is a source that does not answer the first request of each kind.
type silent struct {
	*disktest.Source
	searches, requests atomic.Int32
}

func (s *silent) FindDisk(ctx context.Context, name string) (hostdisk.Image, error) {
	if s.searches.Add(1) == 1 {
		<-ctx.Done()
		return hostdisk.Image{}, context.Cause(ctx)
	}
	return s.Source.FindDisk(ctx, name)
}

func (s *silent) ReadBlocks(ctx context.Context, image hostdisk.Image, blocks []uint32, link *imageapi.LinkSpeed, each func(uint32, []byte) error) error {
	if s.requests.Add(1) == 1 {
		<-ctx.Done()
		return context.Cause(ctx)
	}
	return s.Source.ReadBlocks(ctx, image, blocks, link, each)
}

func TestOnlyReadsOfDamagedBlockFail(t *testing.T) {
	content := newContent(300)
	synctest.Test(t, func(t *testing.T) {
		source := newSource(content)
		source.Each = func(b uint32) error {
			if b == 50 {
				time.Sleep(100 * time.Millisecond) // others then wait for the next blocks of the same transfer
				return hostdisk.ErrDamaged
			}
			return nil
		}
		s, d := openDisk(t, t.TempDir(), source)
		checkRead(t, d, content, 45*block, 5*block)
		time.Sleep(time.Second) // the read-ahead has ended
		var all sync.WaitGroup
		for range 10 {
			all.Go(func() {
				for range 10 {
					if _, err := d.ReadAt(t.Context(), make([]byte, 10*block), 48*block); !errors.Is(err, hostdisk.ErrDamaged) {
						t.Errorf("the read of a damaged block returns %v", err)
					}
				}
			})
		}
		time.Sleep(time.Millisecond)
		checkRead(t, d, content, 51*block, 9*block)
		all.Wait()
		d.Complete()
		time.Sleep(time.Minute)
		before := len(source.Requests())
		time.Sleep(time.Hour)
		if n := len(source.Requests()); n > before {
			t.Errorf("the completion has sent %d requests in an hour", n-before)
		}
		testkit.Must(t, s.Close())
	})
}

func TestReadAsksAgainWhenNodeIsSilent(t *testing.T) {
	content := newContent(4)
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		s, d := openDisk(t, t.TempDir(), &silent{Source: newSource(content)})
		checkRead(t, d, content, 0, 2*block)
		if took := time.Since(start); took > 4*time.Second {
			t.Errorf("the search and the read took %v", took)
		}
		testkit.Must(t, s.Close())
	})
}

func TestUnknownDiskIsReportedQuickly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := newSource(newContent(1))
		s := openStore(t, t.TempDir(), source)
		start := time.Now()
		for _, name := range []string{"", "../" + imageID, "0123456789012345678901234567890123456789"} {
			if _, err := s.Find(t.Context(), name); !errors.Is(err, hostdisk.ErrNoDisk) {
				t.Errorf("Find(%q): %v", name, err)
			}
		}
		source.SetDown(true)
		if _, err := s.OpenImage(t.Context(), ""); !errors.Is(err, hostdisk.ErrNoDisk) {
			t.Errorf("the empty id caused a request: %v", err)
		}
		if _, err := s.OpenImage(t.Context(), imageID); !errors.Is(err, disktest.ErrDown) {
			t.Errorf("OpenImage during an outage: %v", err)
		}
		if took := time.Since(start); took > 5*time.Second {
			t.Errorf("it took %v", took)
		}
		testkit.Must(t, s.Close())
	})
}

func TestSearchesFailAtOnceUntilNodesAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := newSource(newContent(1))
		s, d := openDisk(t, t.TempDir(), source)
		source.SetDown(true)
		source.Add(otherID, newContent(1))
		var took time.Duration
		for range 20 {
			start := time.Now()
			if _, err := s.OpenImage(t.Context(), otherID); !errors.Is(err, disktest.ErrDown) {
				t.Errorf("OpenImage during an outage: %v", err)
			}
			took += time.Since(start)
		}
		if took > 5*time.Second {
			t.Errorf("20 searches took %v", took)
		}
		again, err := s.OpenImage(t.Context(), imageID)
		testkit.Must(t, err)
		testkit.Must(t, errors.Join(again.Close(), d.Close()))
		source.SetDown(false)
		time.Sleep(5 * time.Second)
		_, err = s.OpenImage(t.Context(), otherID)
		testkit.Must(t, err)
		testkit.Must(t, s.Close())
	})
}

// The first search reaches its time limit during a request, which hides why all requests fail.
func TestSearchesNameCurrentCauseOfOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := newSource(newContent(1))
		source.Delay = 2 * time.Second
		source.SetDown(true)
		s := openStore(t, t.TempDir(), source)
		if _, err := s.Find(t.Context(), diskName); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the first search: %v", err)
		}
		time.Sleep(10 * time.Second)
		if _, err := s.Find(t.Context(), diskName); !errors.Is(err, disktest.ErrDown) {
			t.Errorf("a later search: %v", err)
		}
		testkit.Must(t, s.Close())
	})
}

// The store of one image does not answer.
func TestUnavailableImageIsNoOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := newSource(newContent(1))
		s := openStore(t, t.TempDir(), source)
		source.HoldError = disktest.ErrDown
		if _, err := s.OpenImage(t.Context(), imageID); !errors.Is(err, disktest.ErrDown) {
			t.Errorf("got %v", err)
		}
		source.HoldError = nil
		synctest.Wait()
		_, err := s.OpenImage(t.Context(), imageID)
		testkit.Must(t, err)
		testkit.Must(t, s.Close())
	})
}

// The database of the nodes is read-only.
func TestRefusedHoldsDelayOneSearch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := newSource(newContent(1))
		s := openStore(t, t.TempDir(), source)
		source.HoldError = disktest.ErrDown
		start := time.Now()
		for range 10 {
			if _, err := s.OpenImage(t.Context(), imageID); !errors.Is(err, disktest.ErrDown) {
				t.Errorf("got %v", err)
			}
			synctest.Wait()
			if _, err := s.OpenImage(t.Context(), otherID); !errors.Is(err, hostdisk.ErrNoDisk) { // the nodes answer
				t.Errorf("got %v", err)
			}
		}
		if took := time.Since(start); took > 7*time.Second {
			t.Errorf("10 searches took %v", took)
		}
		source.HoldError = nil
		_, err := s.OpenImage(t.Context(), imageID)
		testkit.Must(t, err)
		testkit.Must(t, s.Close())
	})
}

func TestRemovedDiskServesItsUsers(t *testing.T) {
	content := newContent(4)
	folder := t.TempDir()
	s, d := openDisk(t, folder, newSource(content))
	checkRead(t, d, content, 0, block)
	testkit.Must(t, s.Remove(diskName))
	checkRead(t, d, content, 0, len(content))
	testkit.Must(t, d.Close())
	if _, err := os.Stat(filepath.Join(folder, diskName)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the files still exist: %v", err)
	}
	if err := s.Remove(diskName); !errors.Is(err, hostdisk.ErrNoDisk) {
		t.Errorf("second Remove: %v", err)
	}
	d, err := s.Find(t.Context(), diskName)
	testkit.Must(t, err)
	checkRead(t, d, content, 0, len(content))
	testkit.Must(t, d.Close())
	testkit.Must(t, s.Remove(diskName))
}

func TestCompletedDiskNeedsNoNode(t *testing.T) {
	content := newContent(300)
	synctest.Test(t, func(t *testing.T) {
		source := newSource(content)
		s, d := openDisk(t, t.TempDir(), source)
		checkRead(t, d, content, 0, 5*block)
		d.Complete()
		time.Sleep(time.Minute)
		source.SetDown(true)
		checkRead(t, d, content, 0, len(content))
		for b, n := range countRequested(source) {
			if n > 1 {
				t.Errorf("block %d was requested %d times", b, n)
			}
		}
		testkit.Must(t, s.Close())
	})
}

func TestFolderHasOneProcessAndOneFormat(t *testing.T) {
	folder := t.TempDir()
	s := openStore(t, folder, newSource(nil))
	synctest.Test(t, func(t *testing.T) {
		if _, err := hostdisk.Open(hostdisk.Config{Folder: folder}); err == nil {
			t.Error("two stores use a folder")
		}
	})
	testkit.Must(t, s.Close())
	testkit.Must(t, os.WriteFile(filepath.Join(folder, "format"), []byte("glimpse disks 2\n"), 0o600))
	if _, err := hostdisk.Open(hostdisk.Config{Folder: folder}); err == nil {
		t.Error("a folder with another format is opened")
	}
}

// A file that can't be opened, for example after a failure of the disk, concerns only its image.
func TestOtherDisksWorkBesideUnreadableOne(t *testing.T) {
	content, folder := newContent(4), t.TempDir()
	source := newSource(content)
	s, d := openDisk(t, folder, source)
	checkRead(t, d, content, 0, len(content))
	testkit.Must(t, s.Close())
	data := filepath.Join(folder, diskName, "data")
	testkit.Must(t, errors.Join(os.Remove(data), os.Mkdir(data, 0o700)))
	_, d = openDisk(t, folder, source)
	checkRead(t, d, content, 0, len(content))
}

func TestFullFileSystemDoesNotDisturbReads(t *testing.T) {
	content := newContent(40)
	source := newSource(content)
	_, d := openDisk(t, t.TempDir(), source)
	testkit.Must(t, d.FailWrites())
	for off := 0; off+4096 <= len(content); off += 4096 {
		checkRead(t, d, content, off, 4096)
	}
	if n := len(source.Requests()); n > 40 {
		t.Errorf("%d requests for 40 blocks", n)
	}
}

// An operator can replace the data of an image. The new disk must not contain blocks of the old one.
func TestNewDiskHasNoBlocksOfRemovedOne(t *testing.T) {
	content := newContent(4)
	source := newSource(content)
	s, d := openDisk(t, t.TempDir(), source)
	testkit.Must(t, d.FailWrites()) // the blocks stay in memory
	checkRead(t, d, content, 0, len(content))
	testkit.Must(t, errors.Join(d.Close(), s.Remove(diskName)))
	replaced := bytes.Repeat([]byte("new"), len(content)/3)
	source.Add(imageID, replaced)
	d, err := s.OpenImage(t.Context(), imageID)
	testkit.Must(t, err)
	checkRead(t, d, replaced, 0, len(replaced))
}
