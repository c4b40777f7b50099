package hostdisk_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/hypervisor/hostdisk"
	"glimpse/cmd/glimpse/hypervisor/hostdisk/disktest"
	"glimpse/proxy/reports/hostreport"
)

func readState(t *testing.T, folder string) hostdisk.State {
	t.Helper()
	all, err := hostdisk.ReadStates(folder)
	if err != nil || len(all) != 1 {
		t.Fatalf("%+v, %v", all, err)
	}
	return all[0]
}

func TestFilesShowWhatHasArrived(t *testing.T) {
	for _, knowsHoles := range []bool{false, true} {
		content, folder, log := newContent(600), t.TempDir(), filepath.Join(t.TempDir(), "log")
		source := newSource(content)
		source.SetHoles(knowsHoles)
		file, err := os.Create(log)
		testkit.Must(t, err)
		defer file.Close()
		c := newConfig(folder, source)
		c.Log = slog.New(slog.NewTextHandler(file, nil))
		s, err := hostdisk.Open(c)
		testkit.Must(t, err)
		defer s.Close()
		d, err := s.OpenImage(t.Context(), imageID)
		testkit.Must(t, err)
		if got := readState(t, folder); got.Image != imageID || got.Complete || got.Arrived > 0 || got.Obstacle == "" {
			t.Errorf("a new disk: %+v", got)
		}
		d.Complete()
		testkit.WaitUntil(t, "the log names the complete disk", func() bool {
			b, _ := os.ReadFile(log)
			return strings.Contains(string(b), "a disk is complete") && strings.Contains(string(b), imageID)
		})
		if got := readState(t, folder); !got.Complete || got.Obstacle != "" || knowsHoles == (got.Arrived == d.Size()) {
			t.Errorf("a complete disk: %+v", got)
		}
		testkit.Must(t, os.Truncate(filepath.Join(folder, diskName, "checksums"), 1000))
		if got := readState(t, folder); got.Complete {
			t.Errorf("a disk that has lost checksums: %+v", got)
		}
	}
}

func TestProcessTellsItsWaitingReads(t *testing.T) {
	source, folder := newSource(newContent(40)), filepath.Join(t.TempDir(), strings.Repeat("long", 40))
	s, err := hostdisk.Open(newConfig(folder, source))
	testkit.Must(t, err)
	d, err := s.OpenImage(t.Context(), imageID)
	testkit.Must(t, err)
	if _, err := hostdisk.AskActivities(t.Context(), folder); !errors.Is(err, hostdisk.ErrNoSocket) {
		t.Errorf("like an earlier version: %v", err)
	}
	s.Publish()
	await := func(reads int, hasError bool) {
		testkit.WaitUntil(t, "the answer changes", func() bool {
			all, _ := hostdisk.AskActivities(t.Context(), folder)
			a := all[diskName]
			return a.Open && a.Waiting == reads && strings.Contains(a.Obstacle, disktest.ErrDown.Error()) == hasError
		})
	}
	source.SetDown(true)
	var reads sync.WaitGroup
	for i := range 2 {
		reads.Go(func() { _, _ = d.ReadAt(t.Context(), make([]byte, 1), int64(i)*block) })
	}
	await(2, true)
	source.SetDown(false)
	reads.Wait()
	await(0, false)
	testkit.Must(t, s.Close())
	if _, err := hostdisk.AskActivities(t.Context(), folder); !errors.Is(err, hostdisk.ErrNotRunning) {
		t.Errorf("after the end: %v", err)
	}
}

// reportedSource keeps the reports in a table, like a node. Only its data can be away.
type reportedSource struct {
	*disktest.Source
	table      hostreport.Table
	notAllowed bool

	mu     sync.Mutex
	holds  int
	urgent int // reports of waiting reads
}

func (s *reportedSource) Hold(ctx context.Context, _ hostdisk.Image) (hostdisk.Hold, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.holds++
	r, ok := imageapi.HostReportOf(ctx)
	if r.Waiting > 0 {
		s.urgent++
	}
	if r.Waiting > 0 && s.urgent%4 != 1 { // three of four nodes are dead
		return hostdisk.Hold{}, disktest.ErrDown
	}
	if ok {
		s.table.Add("nova", "host", r.String())
	}
	return hostdisk.Hold{Life: 1000 * time.Hour, NotAllowed: s.notAllowed}, nil
}

// countHolds returns the number of requests for holds in the next hour.
func (s *reportedSource) countHolds() int {
	s.mu.Lock()
	s.holds = 0
	s.mu.Unlock()
	time.Sleep(time.Hour)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.holds
}

func TestHostReportsIncompleteDisksAndLongWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := &reportedSource{Source: newSource(newContent(400))}
		s, d := openDisk(t, t.TempDir(), source)
		s.StartReports()
		// check expects a report for some time, from 10 seconds after the change on.
		check := func(seconds int, incomplete, waiting uint16) {
			t.Helper()
			time.Sleep(10 * time.Second)
			for range seconds {
				got := append(source.table.List(), hostreport.Host{})[0]
				if got.Incomplete != incomplete || got.Waiting != waiting {
					t.Fatalf("want %d incomplete and %d waiting disks: %+v", incomplete, waiting, got)
				}
				time.Sleep(time.Second)
			}
		}
		check(600, 1, 0)
		source.SetDown(true)
		var read sync.WaitGroup
		read.Go(func() { _, _ = d.ReadAt(t.Context(), make([]byte, 1), 0) })
		check(49, 1, 0)
		check(600, 1, 1)
		source.SetDown(false)
		read.Wait()
		check(10, 1, 0)
		testkit.Must(t, d.Close())
		check(10, 0, 0) // a paused transfer without guests
		d.Complete()
		check(10, 0, 0)
		if n := source.countHolds(); n > 0 {
			t.Errorf("%d requests of a host with complete disks", n)
		}
	})
}

func TestUserWithoutHoldsSendsNoReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := &reportedSource{Source: newSource(newContent(4)), notAllowed: true}
		s, _ := openDisk(t, t.TempDir(), source)
		s.StartReports()
		if n := source.countHolds(); n > 0 {
			t.Errorf("%d requests", n)
		}
	})
}

func TestActivityNamesSizeLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newConfig(t.TempDir(), newSource(newContent(400)))
		c.MaxSize = 100 * block
		s, err := hostdisk.Open(c)
		testkit.Must(t, err)
		defer s.Close()
		d, err := s.OpenImage(t.Context(), imageID)
		testkit.Must(t, err)
		d.Complete()
		time.Sleep(10*time.Minute + time.Second)
		if a := s.Activities()[diskName]; !strings.Contains(a.Obstacle, "--max-size") {
			t.Errorf("%+v", a)
		}
	})
}
