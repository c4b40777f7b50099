package cachestore

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/cachestore/disk"
	"glimpse/registry/base/vfs"
	"glimpse/registry/base/vfs/faultfs"
	"glimpse/registry/base/vfs/memfs"
)

const mib = 1 << 20

// diskFault describes a sick disk, and what the store must report.
type diskFault struct {
	ops  []faultfs.Op // nil: all
	only string       // a part of the affected paths
	err  error
	hang bool
	rate int // bytes per second, for all calls together
	want disk.Fault
}

var (
	reads  = []faultfs.Op{faultfs.Read}
	writes = []faultfs.Op{faultfs.Write}

	diskFaults = map[string]diskFault{
		"all calls hang": {hang: true, want: disk.Silent},
		"reads hang":     {ops: reads, hang: true, want: disk.Silent},
		"writes hang":    {ops: writes, hang: true, want: disk.SlowWrites},
		"removals hang":  {ops: []faultfs.Op{faultfs.Remove}, hang: true, want: disk.Silent},
		"all calls fail": {err: syscall.ESTALE, want: disk.Unreadable},
		"reads fail":     {ops: reads, err: syscall.EIO, want: disk.Unreadable},
		"writes fail":    {ops: writes, err: syscall.EIO, want: disk.Unwritable},
		"full":           {ops: writes, err: syscall.ENOSPC, want: disk.Full},
		"read-only":      {ops: []faultfs.Op{faultfs.Create, faultfs.Append, faultfs.Rename, faultfs.Remove}, err: syscall.EROFS, want: disk.ReadOnly},
		"slow reads":     {ops: reads, rate: 3 * mib, want: disk.Slow},
		"slow writes":    {ops: writes, rate: 3 * mib, want: disk.SlowWrites},
	}
)

// sickDisk is a file system whose hanging calls take effect after the end of the fault.
type sickDisk struct {
	*faultfs.FS
	fault atomic.Pointer[diskFault]
	head  chan struct{} // one transfer at a time
}

func newSickDisk(t *testing.T) *sickDisk {
	d := &sickDisk{FS: faultfs.New(memfs.New(0)), head: make(chan struct{}, 1)}
	d.set(diskFault{})
	d.SetRule(func(op faultfs.Op, name string) error {
		for d.faultFor(op, name).hang {
			time.Sleep(100 * time.Millisecond)
		}
		return d.faultFor(op, name).err
	})
	t.Cleanup(d.heal)
	return d
}

func (d *sickDisk) set(f diskFault) { d.fault.Store(&f) }

func (d *sickDisk) heal() {
	d.set(diskFault{})
	time.Sleep(time.Minute)
}

func (d *sickDisk) faultFor(op faultfs.Op, name string) diskFault {
	if f := d.fault.Load(); (f.ops == nil || slices.Contains(f.ops, op)) && strings.Contains(name, f.only) {
		return *f
	}
	return diskFault{}
}

func (d *sickDisk) Open(name string) (vfs.File, error) {
	f, err := d.FS.Open(name)
	return slowFile{f, d}, err
}

func (d *sickDisk) Create(name string) (vfs.File, error) {
	f, err := d.FS.Create(name)
	return slowFile{f, d}, err
}

func (d *sickDisk) transfer(op faultfs.Op, n int) {
	if rate := d.faultFor(op, "").rate; rate > 0 {
		d.head <- struct{}{}
		time.Sleep(time.Duration(n) * time.Second / time.Duration(rate))
		<-d.head
	}
}

type slowFile struct {
	vfs.File
	disk *sickDisk
}

func (f slowFile) ReadAt(p []byte, off int64) (int, error) {
	f.disk.transfer(faultfs.Read, len(p))
	return f.File.ReadAt(p, off)
}

func (f slowFile) Write(p []byte) (int, error) {
	f.disk.transfer(faultfs.Write, len(p))
	return f.File.Write(p)
}

// diskLab is a store with 16 buffers of 1 MiB. All its images have the same bytes, and its source needs no time.
type diskLab struct {
	*Store
	t       *testing.T
	level   *Level
	fetched atomic.Int64 // chunks
}

var (
	labGeometry = chunk.Geometry{ChunkSize: mib, ChunksPerExtent: 16}
	labChunk    = randomImage(mib)
)

func openDiskLab(t *testing.T, d *sickDisk) *diskLab {
	l := &diskLab{t: t}
	l.Store = openStoreOnDisk(t, Config{Geometry: labGeometry, Memory: 16 * mib, ReadAhead: 4, Disk: disk.Config{Path: "/cache", Size: 1 << 30, FS: d}})
	l.level = l.NewLevel("client", l.NewLevel("home", l))
	return l
}

func (l *diskLab) OpenRange(_ context.Context, _ chunk.Object, off, n int64) (chunk.Stream, error) {
	return &labStream{l, off, off + n}, nil
}

type labStream struct {
	lab      *diskLab
	off, end int64
}

func (s *labStream) Close() error { return nil }

func (s *labStream) Next() (chunk.Piece, error) {
	if s.off == s.end {
		return chunk.Piece{}, io.EOF
	}
	p := chunk.Piece{Index: int(s.off / mib), Off: s.off, Len: mib, Data: labChunk}
	s.off += mib
	s.lab.fetched.Add(1)
	return p, nil
}

// labClient compares the bytes that it gets.
type labClient struct{ got int }

func (c *labClient) Write(p []byte) (int, error) {
	if !bytes.HasPrefix(labChunk[c.got%mib:], p) {
		return 0, chunk.ErrCorrupt
	}
	c.got += len(p)
	return len(p), nil
}

func labObject(key chunk.Key, chunks int64) chunk.Object {
	return chunk.Object{Key: key, Size: chunks * mib}
}

func (l *diskLab) download(key chunk.Key, chunks int64) time.Duration {
	began := time.Now()
	body, err := l.level.Open(l.t.Context(), labObject(key, chunks), 0, -1)
	if err == nil {
		_, err = body.WriteTo(&labClient{})
		body.Close()
	}
	if err != nil {
		l.t.Errorf("download of %s: %v", key, err)
	}
	return time.Since(began)
}

// putOnDisk leaves an image only on the disk.
func (l *diskLab) putOnDisk(key chunk.Key, chunks int64) {
	l.download(key, chunks)
	synctest.Wait()
	for _, id := range l.memory.chunksOf(key) {
		l.memory.remove(id)
	}
}

func (l *diskLab) expectHits(key chunk.Key, chunks int64) {
	l.t.Helper()
	before := l.fetched.Load()
	l.download(key, chunks)
	if n := l.fetched.Load() - before; n > 0 {
		l.t.Errorf("the cache lacks %d chunks of %s", n, key)
	}
}

func (l *diskLab) expectFault(want disk.Fault) {
	l.t.Helper()
	if st := l.Stats(); st.DiskFault != want || st.DiskFailing != (want != disk.Healthy) {
		l.t.Errorf("the fault is %q, want %q", st.DiskFault, want)
	}
}

func forEachDiskFault(t *testing.T, test func(*testing.T, *sickDisk, diskFault)) {
	for name, f := range diskFaults {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, newSickDisk(t), f) })
		})
	}
}

func expectQuick(t *testing.T, what string, fn func()) {
	t.Helper()
	began := time.Now()
	fn()
	if took := time.Since(began); took > 15*time.Second {
		t.Errorf("%s took %s", what, took)
	}
}

func TestSickDiskCostsOnlyItsHits(t *testing.T) {
	forEachDiskFault(t, func(t *testing.T, d *sickDisk, f diskFault) {
		l, chunks := openDiskLab(t, d), int64(12)
		if f.rate > 0 {
			chunks = 60
		}
		l.putOnDisk("p:warm", chunks)
		l.putOnDisk("p:kept", 2)
		l.putOnDisk("p:dropped", 2)
		d.set(f)
		var all sync.WaitGroup
		all.Go(func() { l.download("p:warm", chunks) })
		all.Go(func() { l.download("p:cold", chunks) })
		all.Go(func() { l.Drop("p:dropped") })
		all.Go(func() { l.VerifyCopies(t.Context(), labObject("p:warm", chunks), 1) })
		all.Go(func() { l.SetDiskLimits(disk.Limits{Size: 1 << 30}) })
		expectQuick(t, "the first use", all.Wait)
		for range 2 {
			time.Sleep(17 * time.Second)
			l.expectFault(f.want)
			if f.want == disk.SlowWrites || f.want.AllowsReads() {
				l.expectHits("p:kept", 2)
			}
			if took := l.download("p:warm", chunks) + l.download("p:later", 12); took > 0 {
				t.Errorf("later downloads wait for %s", took)
			}
		}
		if n := l.Stats().VerifyFailures["disk"]; n > 0 && f.err == nil {
			t.Errorf("%d chunks count as corrupt", n)
		}
		d.heal()
		l.expectFault(disk.Healthy)
		l.expectHits("p:kept", 2)
		l.putOnDisk("p:new", 12)
		l.expectHits("p:new", 12)
	})
}

func TestDiskThatIsLittleTooSlowLeavesSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSickDisk(t)
		l := openDiskLab(t, d)
		d.set(diskFault{rate: 6 * mib})
		expectQuick(t, "the download", func() { l.download("p:a", 120) })
		time.Sleep(time.Minute)
		l.expectFault(disk.Slow)
	})
}

func TestDownloadContinuesWhenDiskFailsInsideChunk(t *testing.T) {
	forEachDiskFault(t, func(t *testing.T, d *sickDisk, f diskFault) {
		l, client := openDiskLab(t, d), &labClient{}
		l.putOnDisk("p:a", 1)
		body, err := l.level.Open(t.Context(), labObject("p:a", 1), 0, -1)
		testkit.Must(t, err)
		defer body.Close()
		_, err = io.CopyN(client, body, 100*kib)
		testkit.Must(t, err)
		d.set(f)
		_, err = body.WriteTo(client)
		testkit.Must(t, err)
	})
}

func TestStoreStopsWithSickDisk(t *testing.T) {
	forEachDiskFault(t, func(t *testing.T, d *sickDisk, f diskFault) {
		l := openDiskLab(t, d)
		l.putOnDisk("p:a", 1)
		d.set(f)
		l.download("p:a", 4)
		expectQuick(t, "the stop", func() { closeStore(t, l.Store) })
	})
}

func TestStoreStartsWithSickDisk(t *testing.T) {
	forEachDiskFault(t, func(t *testing.T, d *sickDisk, f diskFault) {
		l := openDiskLab(t, d)
		l.putOnDisk("p:kept", 2)
		l.putOnDisk("p:dropped", 2)
		closeStore(t, l.Store)
		d.set(f)
		expectQuick(t, "the start", func() { l = openDiskLab(t, d) })
		time.Sleep(15 * time.Second)
		if f.rate == 0 && !l.Stats().DiskFailing {
			t.Error("the idle store reports no fault")
		}
		l.download("p:cold", 2)
		l.Drop("p:dropped")
		d.heal()
		l.expectFault(disk.Healthy)
		l.expectHits("p:kept", 2)
		if l.IsResident(labObject("p:dropped", 2), 0) {
			t.Error("a dropped chunk is back")
		}
		l.putOnDisk("p:new", 2)
		l.expectHits("p:new", 2)
	})
}

func TestLateCallsBringNoDroppedDataBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSickDisk(t)
		l := openDiskLab(t, d)
		l.putOnDisk("p:a", 1)
		d.set(diskFault{ops: []faultfs.Op{faultfs.Rename}, hang: true})
		l.download("p:a", 2)
		synctest.Wait()
		expectQuick(t, "Drop", func() { l.Drop("p:a") })
		time.Sleep(time.Minute)
		l.expectFault(disk.Silent)
		d.heal()
		closeStore(t, l.Store)
		if n := openDiskLab(t, d).Stats().DiskChunks; n > 0 {
			t.Errorf("%d dropped chunks are back after a restart", n)
		}
	})
}

func TestAbandonedWritesKeepFewBuffers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSickDisk(t)
		l := openDiskLab(t, d)
		d.set(diskFault{ops: writes, hang: true})
		l.download("p:a", 20)
		for _, want := range []int{14, 16} {
			time.Sleep(time.Minute)
			if n := l.pool.availableCount(); n != want {
				t.Errorf("%d buffers are available, want %d", n, want)
			}
			d.heal()
		}
	})
}

// The disk passes each probe, and hangs at the next download.
func TestDiskThatComesAndGoesCostsLittleTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSickDisk(t)
		l := openDiskLab(t, d)
		l.putOnDisk("p:a", 1)
		var lost time.Duration
		for range 100 {
			d.set(diskFault{hang: true})
			lost += l.download("p:a", 1)
			l.memory.remove(chunkID{"p:a", 0})
			d.set(diskFault{})
			time.Sleep(2 * time.Second)
		}
		if lost == 0 || lost > 30*time.Second {
			t.Errorf("downloads have waited for %s in 200 s", lost)
		}
		d.heal()
		l.expectFault(disk.Healthy)
	})
}

func TestBusyDiskIsNotSickAndKeepsEveryChunk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSickDisk(t)
		l := openDiskLab(t, d)
		const images = 100
		for i := range images {
			l.putOnDisk(chunk.Key(fmt.Sprint("p:", i)), 2)
		}
		d.set(diskFault{rate: 12 * mib})
		var all sync.WaitGroup
		for i := range images {
			all.Go(func() { l.download(chunk.Key(fmt.Sprint("p:", i)), 2) })
		}
		l.download("p:cold", 40)
		all.Wait()
		d.heal()
		if st := l.Stats(); st.DiskChunks != 2*images+40 || l.fetched.Load() != st.DiskChunks {
			t.Errorf("%d chunks were fetched: %+v", l.fetched.Load(), st)
		}
	})
}
