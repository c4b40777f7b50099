package blake3

import (
	"math/rand/v2"
	"runtime"
	"sync"
	"testing"

	reference "lukechampine.com/blake3"

	"glimpse/bench/testkit"
)

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(b) // never fails
	return b
}

// boundarySizes returns sizes around the boundaries of blocks, chunks, groups and subtrees.
func boundarySizes() (list []int) {
	for _, border := range []int{0, 64, 1 << 10, 2 << 10, 15 << 10, 16 << 10, 17 << 10, 32 << 10, 48 << 10, 64 << 10, 112 << 10, 1 << 20, 4 << 20} {
		for _, d := range []int{-1, 0, 1} {
			if border+d >= 0 {
				list = append(list, border+d)
			}
		}
	}
	return list
}

func TestDigestMatchesReference(t *testing.T) {
	data := randomBytes(4<<20 + 1)
	for _, n := range boundarySizes() {
		if Sum256(data[:n]) != reference.Sum256(data[:n]) {
			t.Errorf("the digest of %d bytes is wrong", n)
		}
	}
}

func TestDigestIsIndependentOfWriteSizes(t *testing.T) {
	random := testkit.Rand(t)
	data := randomBytes(1<<20 + 1)
	var h Hasher
	for range 300 {
		n := random.IntN(len(data))
		h.Reset()
		for off := 0; off < n; {
			k := min(n-off, 1+random.IntN([]int{10, 3000, 100_000}[random.IntN(3)]))
			_, _ = h.Write(data[off : off+k]) // never fails
			off += k
			if random.IntN(8) == 0 && h.Sum256() != reference.Sum256(data[:off]) {
				t.Fatalf("the digest after %d of %d bytes is wrong", off, n)
			}
		}
		if h.Sum256() != reference.Sum256(data[:n]) {
			t.Fatalf("the digest of %d bytes is wrong", n)
		}
	}
}

// Additional goroutines would compete with all requests.
func TestHashingStartsNoGoroutine(t *testing.T) {
	data := randomBytes(4 << 20)
	var done sync.WaitGroup
	stop := make(chan struct{})
	before, most := runtime.NumGoroutine(), 0
	done.Go(func() {
		for range 30 {
			Sum256(data)
		}
		close(stop)
	})
	for running := true; running; {
		select {
		case <-stop:
			running = false
		default:
			most = max(most, runtime.NumGoroutine())
			runtime.Gosched()
		}
	}
	done.Wait()
	if most > before+1 {
		t.Errorf("%d goroutines are running, of which %d were there before", most, before)
	}
}

func BenchmarkSum256(b *testing.B) {
	data := randomBytes(4 << 20)
	for name, sum := range map[string]func([]byte) [32]byte{"sequential": Sum256, "reference": reference.Sum256} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(int64(len(data)))
			for b.Loop() {
				sum(data)
			}
		})
	}
}
