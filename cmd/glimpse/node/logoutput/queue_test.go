package logoutput

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
)

type writerFunc func([]byte) (int, error)

func (w writerFunc) Write(p []byte) (int, error) { return w(p) }

var line = []byte(strings.Repeat("x", 999) + "\n")

func TestHangingReaderStopsNoWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got bytes.Buffer
		var reported int64
		reading := make(chan struct{})
		q := NewQueue(writerFunc(func(p []byte) (int, error) { <-reading; return got.Write(p) }),
			func(lines int64) { reported += lines })
		const all = 3 * maxQueued / 1000
		for range all {
			q.Write(line)
		}
		if q.Close() || q.Dropped() == 0 {
			t.Errorf("the queue has ended, or has dropped no line: %d", q.Dropped())
		}
		close(reading)
		synctest.Wait()
		if written := int64(got.Len() / len(line)); written+q.Dropped() != all || reported != q.Dropped() {
			t.Errorf("%d lines are written, %d dropped and %d reported, of %d", written, q.Dropped(), reported, all)
		}
	})
}

func TestSlowReaderGetsAllLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got, want bytes.Buffer
		q := NewQueue(writerFunc(func(p []byte) (int, error) { time.Sleep(closeTime / 2); return got.Write(p) }), nil)
		for _, repeat := range []int{1, 9, 1, 1, 1, 1, 20, 1} {
			text := strings.Repeat(string(line[:999]), repeat) + "\n"
			want.WriteString(text)
			q.Write([]byte(text))
		}
		if !q.Close() || q.Dropped() > 0 || !bytes.Equal(got.Bytes(), want.Bytes()) {
			t.Errorf("%d of %d bytes have arrived", got.Len(), want.Len())
		}
	})
}

func TestLinesForEndedReaderAreCounted(t *testing.T) {
	q := NewQueue(writerFunc(func([]byte) (int, error) { return 0, syscall.EPIPE }), nil)
	for range 20 {
		q.Write(line)
	}
	testkit.WaitUntil(t, "all lines are counted", func() bool { return q.Dropped() == 20 })
	q.Close()
}

func TestFileFollowsRotation(t *testing.T) {
	path := filepath.Join(t.TempDir(), "api.log")
	synctest.Test(t, func(t *testing.T) {
		f, err := OpenFile(path)
		testkit.Must(t, err)
		defer f.Close()
		f.Write([]byte("old\n"))
		testkit.Must(t, os.Rename(path, path+".1"))
		time.Sleep(rotationCheck)
		f.Write([]byte("new\n"))
		for name, want := range map[string]string{path: "new\n", path + ".1": "old\n"} {
			if got, err := os.ReadFile(name); string(got) != want {
				t.Errorf("%s has %q: %v", name, got, err)
			}
		}
	})
}
