package testkit

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"
)

// failure runs fn as a test of its own, and returns the message with which fn has ended it.
func failure(t *testing.T, fn func(T)) string {
	inner := &innerTest{T: t}
	var done sync.WaitGroup
	done.Go(func() { fn(inner) })
	done.Wait()
	return inner.message
}

type innerTest struct {
	T
	message string
}

func (t *innerTest) Fatalf(format string, args ...any) {
	t.message = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestWaitEndsWithItsConditionOrItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for after, want := range map[time.Duration]string{time.Minute: "", time.Hour: "the end: not within 5m0s"} {
			end := time.Now().Add(after)
			got := failure(t, func(t T) { WaitUntil(t, "the end", func() bool { return time.Now().After(end) }) })
			if got != want || want == "" && time.Now().Before(end) {
				t.Errorf("a condition that is true after %s gives %q, want %q", after, got, want)
			}
		}
	})
}

func TestOnlyLongRunsDrawSeeds(t *testing.T) {
	if got := []uint64{chooseSeed("", false), chooseSeed("7", false), chooseSeed("7", true)}; !slices.Equal(got, []uint64{1, 7, 7}) {
		t.Errorf("the seeds are %v", got)
	}
	if first, second := chooseSeed("", true), chooseSeed("", true); first == second {
		t.Error("two long runs have the same seed")
	}
}

func TestPropertyGetsTheSameValuesInEachRun(t *testing.T) {
	var runs [2][]int
	for i := range runs {
		Property(t, func(t *rapid.T) { runs[i] = append(runs[i], rapid.Int().Draw(t, "value")) })
	}
	if !slices.Equal(runs[0], runs[1]) || len(slices.Compact(runs[0])) < 2 {
		t.Errorf("the runs got %v and %v", runs[0], runs[1])
	}
}

func TestRawDiskHasNoPartitionTable(t *testing.T) {
	firstSector := func(r io.Reader) []byte {
		sector := make([]byte, 512)
		_, err := io.ReadFull(r, sector)
		Must(t, err)
		return sector
	}
	signature := []byte{0x55, 0xaa}
	var key [32]byte
	for n := uint64(0); !bytes.HasSuffix(firstSector(rand.NewChaCha8(key)), signature); n++ {
		binary.LittleEndian.PutUint64(key[:], n)
	}
	first, second := firstSector(RawDisk(key)), firstSector(RawDisk(key))
	if bytes.HasSuffix(first, signature) || !bytes.Equal(first, second) {
		t.Errorf("the first sectors for the key %x end with %x and %x", key, first[510:], second[510:])
	}
}

func TestBytesDifferInEachCall(t *testing.T) {
	if first, second := Bytes(16), Bytes(16); bytes.Equal(first, second) {
		t.Errorf("both calls gave %x", first)
	}
}

func TestLogCountsLinesWithAllTexts(t *testing.T) {
	var l Log
	fmt.Fprint(&l, "a b\na\nb a a\n")
	if got := []int{l.Count("a"), l.Count("a", "b"), l.Count("c")}; !slices.Equal(got, []int{3, 2, 0}) {
		t.Errorf("the counts are %v", got)
	}
}

func TestComparisonAcceptsOnlyAllWantedBytes(t *testing.T) {
	for rest, want := range map[string]bool{"cd": true, "c": false, "cx": false, "cde": false, "ab": false} {
		c := Comparison{Want: []byte("abcd")}
		_, err := c.Write([]byte("ab"))
		Must(t, err)
		_, err = c.Write([]byte(rest))
		if got := err == nil && c.CheckComplete() == nil; got != want {
			t.Errorf("ab%s is accepted: %v", rest, got)
		}
	}
}

func TestIDsDoNotDependOnOtherTests(t *testing.T) {
	callsOfData.Clear()
	first, second := ID(t), ID(t)
	callsOfData.Clear()
	var other string
	t.Run("other", func(t *testing.T) { other = ID(t) })
	if again := ID(t); again != first || first == second || first == other {
		t.Errorf("first %s, second %s, of another test %s, first of the next run %s", first, second, other, again)
	}
}
