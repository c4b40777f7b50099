package history

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry/base/meter"
	"glimpse/registry/base/vfs"
	"glimpse/registry/base/vfs/faultfs"
	"glimpse/registry/base/vfs/memfs"
)

var defaults = Options{Size: 1 << 20, Age: 90 * 24 * time.Hour}

type testLog struct {
	*Log
	t    testing.TB
	stop func()
}

func start(t testing.TB, fs vfs.FS, dir string, o Options) testLog {
	l := New(Config{Options: o, FS: fs, Dir: dir, Log: slog.New(slog.DiscardHandler)})
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { l.Run(ctx) })
	stop := func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return testLog{l, t, stop}
}

// add records a transfer of 100 bytes that takes a time.
func (l testLog) add(t Transfer, took time.Duration, r Result) {
	e := l.Begin(t)
	e.Meter().AddBytes(meter.FromDisk, 100)
	time.Sleep(took)
	e.End(r)
}

func (l testLog) download(image, outcome string) {
	l.add(Transfer{Kind: Download, Image: image}, time.Millisecond, Result{Outcome: outcome})
}

func (l testLog) search(q Query) Answer {
	l.t.Helper()
	if q.Limit == 0 {
		q.Limit = MaxResults
	}
	a, err := l.Search(context.Background(), q)
	testkit.Must(l.t, err)
	return a
}

func (l testLog) expect(q Query, want string) {
	l.t.Helper()
	var images []string
	for _, t := range l.search(q).Transfers {
		images = append(images, t.Image)
	}
	if got := strings.Join(images, " "); got != want {
		l.t.Errorf("%+v finds %q, want %q", q, got, want)
	}
}

func folderSize(t *testing.T, fs vfs.FS) (size int64) {
	files, err := New(Config{FS: fs, Dir: "/h"}).listFiles()
	testkit.Must(t, err)
	for _, f := range files {
		size += f.size
	}
	return size
}

func TestTransferKeepsAllFieldsAfterRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := memfs.New(1 << 30)
		l := start(t, fs, "/h", defaults)
		want := Transfer{
			Start: time.Now(), Duration: 3 * time.Second, Kind: Download, Outcome: Failed, Status: 200, Parts: 1, Bytes: 7,
			Image: "image", Project: "two words", User: "user", Client: "::1", RequestID: "req-1", Target: "main", Error: "first second",
		}
		want.From[meter.FromPeer], want.Waited[meter.Peer], want.Waited[meter.Keystone] = 7, 2*time.Second, time.Second
		e := l.Begin(Transfer{Kind: Download, Status: 200, Image: "image", Project: "two\twords", User: "user", Client: "::1", RequestID: "req-1", Target: "main"})
		e.Meter().AddBytes(meter.FromPeer, 7)
		login := e.Meter().Begin(meter.Keystone)
		time.Sleep(time.Second)
		login.End()
		first := e.Meter().Begin(meter.Peer)
		time.Sleep(time.Second)
		second := e.Meter().Begin(meter.Peer)
		if got := l.search(Query{Outcome: Running}).Transfers; len(got) != 1 || got[0].Waited[meter.Peer] != time.Second {
			t.Errorf("the running transfer is %+v", got)
		}
		first.End()
		time.Sleep(time.Second)
		second.End()
		e.End(Result{Outcome: Failed, Err: errors.New("first\nsecond")})
		l.stop()
		got := start(t, fs, "/h", defaults).search(Query{}).Transfers
		if len(got) != 1 || !got[0].Start.Equal(want.Start) {
			t.Fatalf("got %+v", got)
		}
		if got[0].Start = want.Start; got[0] != want {
			t.Errorf("got  %+v\nwant %+v", got[0], want)
		}
	})
}

func TestSearchSelectsByEachField(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, began := start(t, memfs.New(1<<30), "/h", Options{Size: 1 << 10 << 4, Age: time.Hour}), time.Now()
		complete := Result{Outcome: Complete}
		l.add(Transfer{Kind: Download, Image: "a", Project: "p", Client: "10.0.0.1", RequestID: "r1"}, 10*time.Minute, complete)
		l.add(Transfer{Kind: Upload, Image: "b", Project: "pq", Client: "10.0.0.11"}, 5*time.Minute, Result{Outcome: Failed})
		l.add(Transfer{Kind: Redirect, Image: "fast", RequestID: "r1"}, time.Millisecond, complete)
		l.add(Transfer{Kind: Redirect, Image: "slow"}, time.Second, complete)
		l.add(Transfer{Kind: Fetch, Image: "read"}, 5*time.Minute, complete)
		l.add(Transfer{Kind: Fetch, Image: "unread"}, time.Second, Result{Outcome: Failed})
		l.expect(Query{}, "unread slow b a")
		l.expect(Query{Project: "p"}, "a")
		l.expect(Query{Client: "10.0.0.1"}, "a")
		l.expect(Query{RequestID: "r1"}, "fast a")
		l.expect(Query{Images: []string{"B", "a"}}, "b a")
		l.expect(Query{Kind: Fetch}, "unread read")
		l.expect(Query{Outcome: Failed}, "unread b")
		l.expect(Query{Slower: 5 * time.Minute}, "b a")
		l.expect(Query{Since: began.Add(9 * time.Minute), Until: began.Add(9 * time.Minute)}, "a")
		l.expect(Query{Since: began.Add(11 * time.Minute)}, "unread slow b")
		l.expect(Query{Limit: 3}, "unread slow b")
		if !l.search(Query{Limit: 3}).HasMore || l.search(Query{Limit: 4}).HasMore {
			t.Error("HasMore is wrong")
		}
	})
}

func TestPartsOfOneClientBecomeOneTransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := start(t, memfs.New(1<<30), "/h", defaults)
		part := func(client, id string, r Result) {
			r.IsPart = true
			l.add(Transfer{Kind: Blocks, Image: client, Client: client, RequestID: id}, time.Second, r)
		}
		for i := range 3 {
			part("a", fmt.Sprint(i), Result{Outcome: Complete, HasOwnID: true})
		}
		part("b", "nova-1", Result{Outcome: Complete})
		part("b", "nova-2", Result{Outcome: Complete})
		part("a", "4", Result{Outcome: Failed, HasOwnID: true})
		time.Sleep(2 * partGap)
		part("a", "5", Result{Outcome: Complete, HasOwnID: true})
		l.expect(Query{}, "a a b b a")
		if first := l.search(Query{RequestID: "0"}).Transfers[0]; first.Parts != 3 || first.Bytes != 300 || first.Duration != 3*time.Second {
			t.Errorf("the first transfer is %+v", first)
		}
	})
}

func TestFilesStayWithinSizeAndAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, o, began := memfs.New(1<<30), Options{Size: 16 << 10, Age: time.Hour}, time.Now()
		l := start(t, fs, "/h", o)
		for i := range 1000 {
			l.add(Transfer{Kind: Download, Image: fmt.Sprint(i)}, 200*time.Millisecond, Result{Outcome: Complete})
		}
		time.Sleep(2 * writeInterval)
		a := l.search(Query{})
		if size := folderSize(t, fs); size > int64(o.Size) || size < int64(o.Size)*3/4 || a.Transfers[0].Image != "999" || !a.Since.After(began) {
			t.Errorf("%d bytes, %d transfers since %v", size, len(a.Transfers), a.Since)
		}
		if last, _, _ := l.LastDownloads(t.Context()); len(last) != 1000 {
			t.Errorf("%d images have a last download", len(last))
		}
		time.Sleep(o.Age + time.Minute)
		if last, since, _ := l.LastDownloads(t.Context()); folderSize(t, fs) != 0 || len(last) != 0 || time.Since(since) != o.Age {
			t.Errorf("after the age: %d bytes, %d last downloads since %v", folderSize(t, fs), len(last), since)
		}
		l.download("new", Complete)
		l.stop()
		off := start(t, fs, "/h", Options{Age: o.Age})
		off.download("unseen", Complete)
		time.Sleep(2 * writeInterval)
		names, _ := fs.ReadDir("/h")
		if _, err := off.Search(t.Context(), Query{}); !errors.Is(err, ErrOff) || len(names) > 0 {
			t.Errorf("turned off: %v, files %q", err, names)
		}
	})
}

func TestSummarySurvivesStopAndCrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, began := faultfs.New(memfs.New(1<<30)), time.Now()
		l := start(t, fs, "/h", defaults)
		l.add(Transfer{Kind: Download, Image: "Long"}, 2*PeriodLength, Result{Outcome: Failed})
		time.Sleep(time.Second)
		l.stop()
		l = start(t, fs, "/h", defaults)
		time.Sleep(time.Minute)
		l.download("late", Complete)
		time.Sleep(2 * writeInterval)
		fs.SetRule(func(faultfs.Op, string) error { return syscall.EIO }) // like a crash, this stop saves nothing
		l.stop()
		fs.SetRule(nil)
		l = start(t, fs, "/h", defaults)
		periods, since, err := l.Periods(t.Context())
		testkit.Must(t, err)
		var got []string
		for i := range 3 {
			p := periods[began.Add(time.Duration(i)*PeriodLength).Unix()]
			got = append(got, fmt.Sprint(p.Sent, p.Failures))
		}
		last, _, _ := l.LastDownloads(t.Context())
		if fmt.Sprint(got) != "[50 0 50 0 100 1]" || !since.Equal(began) || last["long"] != began.Add(2*PeriodLength).Unix() || last["late"] == 0 {
			t.Errorf("periods %q since %v, last downloads %v", got, since, last)
		}
	})
}

func TestSickFolderDelaysNoTransfer(t *testing.T) {
	for name, isSilent := range map[string]bool{"full": false, "silent": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fs, repaired := faultfs.New(memfs.New(1<<30)), make(chan struct{})
				l := start(t, fs, "/h", Options{Size: 64 << 20, Age: time.Hour})
				l.download("before", Complete)
				time.Sleep(2 * writeInterval)
				fs.SetRule(func(op faultfs.Op, _ string) error {
					if isSilent {
						<-repaired
					} else if op != faultfs.Write {
						return nil
					}
					return syscall.ENOSPC
				})
				began, long := time.Now(), errors.New(strings.Repeat("x", maxError))
				for range 2 * maxUnwritten / maxError {
					l.Begin(Transfer{Kind: Copy}).End(Result{Outcome: Abandoned})
					l.mu.Lock()
					l.appendLocked(Transfer{Start: began, Kind: Copy, Error: long.Error()})
					l.mu.Unlock()
				}
				if time.Since(began) != 0 {
					t.Errorf("the transfers have waited %v", time.Since(began))
				}
				l.download("during", Complete)
				a := l.search(Query{Kind: Download})
				l.mu.Lock()
				kept := len(l.unwritten) - l.writing
				l.mu.Unlock()
				if a.Transfers[0].Image != "during" || a.Lost.IsZero() || a.FolderFails != isSilent || kept > maxUnwritten {
					t.Errorf("%d bytes in memory, answer %+v", kept, a)
				}
				fs.SetRule(nil)
				close(repaired)
				time.Sleep(time.Minute)
				l.stop()
				start(t, fs, "/h", l.cfg.Options).expect(Query{Kind: Download}, "during before")
			})
		})
	}
}

func TestHistoryLeavesLastSpaceToOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := memfs.New(100 << 10)
		l := start(t, fs, "/h", defaults)
		for range 2000 {
			l.add(Transfer{Kind: Upload}, 100*time.Millisecond, Result{Outcome: Complete})
		}
		if free, _, _ := fs.FreeSpace("/h"); free < 8<<10 || free > 50<<10 {
			t.Errorf("%d bytes are free", free)
		}
	})
}

func TestDamagedLinesAndLaterFieldsAreSkipped(t *testing.T) {
	good := string(appendLine(nil, Transfer{Start: time.Now(), Image: "good"}))
	later := strings.Replace(strings.TrimSuffix(good, "\n"), "0,0,0,0\t", "0,0,0,0,9\t", 1) + "\tfuture\n"
	found := 0
	forEachLine([]byte("\x00\x00\n"+good[20:]+good+"\n"+later+good[:len(good)-1]), func(l *line) {
		if found++; l.transfer().Image != "good" || l.transfer().Error != "" {
			t.Errorf("got %+v", l.transfer())
		}
	})
	if found != 2 {
		t.Errorf("%d lines, want 2", found)
	}
}

func TestLinesHaveNoSecrets(t *testing.T) {
	got := errorText(errors.New(`get "https://user:pw@host/a?sig=abc": gAAAAABabcdefghijklmnopqrstuvwxyz`))
	if strings.Contains(got, "pw") || strings.Contains(got, "abc") || !strings.Contains(got, "host") {
		t.Error(got)
	}
}

func TestRefusalsPushNothingOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := start(t, memfs.New(1<<30), "/h", defaults)
		for range 2 * refusalBurst {
			l.Begin(Transfer{Kind: Download}).End(Result{Outcome: Refused})
		}
		if n := len(l.search(Query{}).Transfers); n != refusalBurst {
			t.Errorf("%d refusals are recorded", n)
		}
	})
}

func TestOnlySlowOrUnsuccessfulRecordsStayWithinTheirOwnRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := start(t, memfs.New(1<<30), "/h", defaults)
		l.add(Transfer{Kind: Record, Image: "slow"}, slowStep, Result{Outcome: Complete})
		l.add(Transfer{Kind: Record, Image: "quick"}, slowStep/2, Result{Outcome: Complete})
		defer l.Begin(Transfer{Kind: Record, Image: "young"}).Discard()
		l.expect(Query{}, "slow")
		for _, outcome := range []string{Refused, Failed} {
			for range 2 * refusalBurst {
				l.Begin(Transfer{Kind: Record}).End(Result{Outcome: outcome})
			}
			if n := len(l.search(Query{Outcome: outcome}).Transfers); n != refusalBurst {
				t.Errorf("%d records are %s", n, outcome)
			}
		}
		if periods, _, _ := l.Periods(t.Context()); l.Failing() || len(periods) > 0 || len(l.LastFailures(2)) != 1 {
			t.Errorf("the records count as transfers: %v", periods)
		}
		l.download("refused", Refused)
		l.expect(Query{Kind: Download}, "refused")
	})
}

func TestSumsCountEachTransferOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := start(t, memfs.New(1<<30), "/h", defaults)
		for _, kind := range []string{Record, Redirect, Fetch, Download} {
			l.add(Transfer{Kind: kind, Project: "p", Image: "A", Client: "c"}, slowStep, Result{Outcome: Failed})
		}
		l.add(Transfer{Kind: Record, Project: "p"}, slowStep, Result{Outcome: Complete})
		var received atomic.Int64
		l.Begin(Transfer{Kind: Upload, Project: "q", Image: "a"}).CountWith(&received)
		received.Add(7)
		for by, want := range map[string]string{
			ByProject: "map[p:{2 0 2 200 {0 0 0 0}} q:{1 1 0 7 {0 0 0 0}}]",
			ByImage:   "map[a:{3 1 2 207 {0 0 0 0}}]",
			ByClient:  "map[:{1 1 0 7 {0 0 0 0}} c:{2 0 2 200 {0 0 0 0}}]",
		} {
			if got := fmt.Sprint(l.search(Query{SumBy: by, Limit: 1}).Sums); got != want {
				t.Errorf("by %s: got %s, want %s", by, got, want)
			}
		}
	})
}

func TestCrashFailsOnlyTransfersThatItHasCut(t *testing.T) {
	for offset := time.Duration(0); offset < 2*idleCheckpointInterval; offset += 700 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			fs := faultfs.New(memfs.New(1 << 30))
			l := start(t, fs, "/h", defaults)
			crash := func() {
				fs.SetRule(func(faultfs.Op, string) error { return syscall.EIO })
				l.stop()
				fs.SetRule(nil)
				time.Sleep(time.Minute)
				l = start(t, fs, "/h", defaults)
				l.AddStart(t.Context(), "1", true)
			}
			time.Sleep(offset)
			l.Begin(Transfer{Kind: Fetch, Image: "fetch"})
			for range minFailures {
				l.Begin(Transfer{Kind: Upload, Image: "cut"})
			}
			ends := l.Begin(Transfer{Kind: Download, Image: "ends"})
			for range 7 {
				part := Transfer{Kind: Blocks, Image: "parts"}
				l.add(part, 687*time.Millisecond, Result{Outcome: Complete, IsPart: true})
			}
			ends.End(Result{Outcome: Complete})
			time.Sleep(2 * urgentInterval)
			crashed := time.Now()
			crash()
			if e := l.LastEvents(2)[1]; e.Kind != Crashed || crashed.Sub(e.Time).Abs() > idleCheckpointInterval {
				t.Errorf("the crash at %v is %+v", crashed, e)
			}
			if l.Failing() || len(l.LastFailures(10)) != minFailures+1 {
				t.Errorf("Failing is %t with %+v", l.Failing(), l.LastFailures(10))
			}
			time.Sleep(writeInterval)
			crash()
			l.expect(Query{Outcome: Failed}, "parts cut cut cut")
			l.expect(Query{Kind: Download}, "ends")
			l.expect(Query{Kind: Blocks, Outcome: Complete}, "parts")
		})
	}
}

func TestEventsOfATimeIncludeThoseThatStillApply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, began := memfs.New(1<<30), time.Now()
		l := start(t, fs, "/h", defaults)
		l.AddStart(t.Context(), "1", false)
		for _, e := range []Event{
			{Kind: ProblemBegan, Subject: "A"}, {Kind: ProblemBegan, Subject: "B"}, {Kind: ProblemEnded, Subject: "A"},
		} {
			time.Sleep(time.Minute)
			l.AddEvent(e)
		}
		time.Sleep(2 * time.Minute)
		l.stop()
		time.Sleep(2 * time.Minute)
		l = start(t, fs, "/h", defaults)
		l.AddStart(t.Context(), "1", false)
		time.Sleep(writeInterval)
		for minute, want := range map[time.Duration]string{
			0: "start", 2: "problem_beginA problem_beginB", 4: "problem_beginB", 6: "stop", 7: "stop start", 8: "",
		} {
			var got []string
			for _, e := range l.Events(began.Add(minute*time.Minute), began.Add(minute*time.Minute)) {
				got = append(got, e.Kind+e.Subject)
			}
			if strings.Join(got, " ") != want {
				t.Errorf("minute %d: got %q, want %q", minute, got, want)
			}
		}
	})
}

func TestEventsHaveLimitsAndNoSecrets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := start(t, memfs.New(1<<30), "/h", Options{Size: 100 * sizePerEvent, Age: time.Hour})
		for range 200 {
			l.AddEvent(Event{Text: "https://user:pw@host/a " + strings.Repeat("x ", maxError)})
		}
		all := l.LastEvents(200)
		if len(all) != 100 || len(all[0].Text) > maxError || strings.Contains(all[0].Text, "pw") {
			t.Errorf("%d events like %+v", len(all), all[0])
		}
		time.Sleep(time.Hour + time.Minute)
		if all := l.LastEvents(1); len(all) > 0 {
			t.Errorf("after the age: %+v", all)
		}
	})
}

func TestOnlyLastingFaultsOfServiceAreFailing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := start(t, memfs.New(1<<30), "/h", Options{Age: time.Hour}) // also without a history
		expect := func(want bool, when string) {
			t.Helper()
			if l.Failing() != want {
				t.Errorf("%s: Failing is %t", when, !want)
			}
		}
		fail := func(n int) {
			for range n {
				l.download("bad", Failed)
				l.download("good", Complete)
			}
		}
		for range 10 {
			l.download("a", Refused)
			l.download("a", Abandoned)
		}
		fail(minFailures - 1)
		expect(false, "after mistakes of users and single failures")
		fail(1)
		time.Sleep(failureTime / 2)
		expect(true, "while only other images succeed")
		l.download("bad", Complete)
		expect(false, "after a success of the image")
		fail(1)
		l.download("bad", Complete)
		expect(true, "while it fails now and then")
		time.Sleep(calmTime)
		expect(false, "after a calm time")
		fail(minFailures)
		l.Explain()
		expect(false, "after the end of a known fault")
		fail(minFailures)
		time.Sleep(failureTime)
		expect(false, "after a long time without transfers")
		if last := l.LastFailures(2); len(last) != 2 || !last[0].Start.After(last[1].Start) {
			t.Errorf("the last failures are %+v", last)
		}
	})
}

// BenchmarkSearchInMillionTransfers looks for an image that has none, so that the search must split each line.
func BenchmarkSearchInMillionTransfers(b *testing.B) {
	dir, o := b.TempDir(), Options{Size: 256 << 20, Age: time.Hour}
	l := New(Config{Options: o, FS: vfs.OS{}, Dir: dir, Log: slog.New(slog.DiscardHandler)})
	w, id := &writer{Log: l}, strings.Repeat("a", 32)
	for i := range 1_000_000 {
		e := l.Begin(Transfer{Kind: Download, Status: 200, Image: "1234" + id, Project: id, User: id, Client: "192.0.2.100", RequestID: "req-1234" + id})
		e.Meter().AddBytes(meter.FromDisk, 20<<30)
		if e.End(Result{Outcome: Complete}); i%5000 == 4999 {
			w.step(b.Context(), i == 999_999)
		}
	}
	restarted := start(b, vfs.OS{}, dir, o)
	for b.Loop() {
		if a := restarted.search(Query{Images: []string{"other"}}); len(a.Transfers) > 0 || a.FolderFails || !l.summary.Pruned.IsZero() {
			b.Fatalf("%+v", a)
		}
	}
}
