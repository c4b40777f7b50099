package testkit

import (
	"crypto/sha256"
	"encoding/binary"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"uuid"

	"pgregory.net/rapid"
)

// seed is set before TestMain, which removes the variables that begin with GLIMPSE_.
var seed = chooseSeed(os.Getenv("TEST_SEED"), os.Getenv("GLIMPSE_LONG") != "")

// chooseSeed draws a new seed only for the long tests. In the other tests, a new seed would fail
// changes that are not at fault.
func chooseSeed(given string, long bool) uint64 {
	switch {
	case given != "":
		n, err := strconv.ParseUint(given, 10, 64)
		if err != nil || n == 0 { // rapid takes 0 for "any seed"
			panic(fmt.Sprintf("TEST_SEED=%q is not a positive number", given))
		}
		return n
	case long:
		return max(rand.Uint64(), 1)
	}
	return 1
}

// Seed returns the seed of this run, and writes to the test's log how to repeat the run.
func Seed(t T) uint64 {
	t.Helper()
	t.Logf("TEST_SEED=%d repeats the random numbers of this test", seed)
	return seed
}

// Rand returns a generator with the seed of this run. Several goroutines may use it.
func Rand(t T) *rand.Rand {
	t.Helper()
	return rand.New(&lockedSource{source: rand.NewPCG(Seed(t), 0)})
}

type lockedSource struct {
	mu     sync.Mutex
	source rand.Source
}

func (s *lockedSource) Uint64() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.source.Uint64()
}

// RawDisk returns endless bytes that can't be compressed and depend only on the key. Their first sector never has the
// signature of a partition table. One of 65,536 random sectors has it, and a node refuses such a disk, as Glance does.
func RawDisk(key [32]byte) io.Reader {
	var sector [512]byte
	_, _ = rand.NewChaCha8(key).Read(sector[:]) // never fails
	//mutate:false TestRawDiskHasNoPartitionTable
	if string(sector[510:]) == "\x55\xaa" {
		return RawDisk(sha256.Sum256(key[:]))
	}
	return rand.NewChaCha8(key)
}

var callsOfBytes atomic.Uint64

// Bytes returns n bytes that can't be compressed. Each call returns other bytes, because images
// with the same content share their cached data. The bytes depend on the tests that ran before; those of Data do not.
func Bytes(n int) []byte {
	var key [32]byte
	binary.LittleEndian.PutUint64(key[:], seed)
	binary.LittleEndian.PutUint64(key[8:], callsOfBytes.Add(1))
	b := make([]byte, n)
	_, _ = RawDisk(key).Read(b) // never fails
	return b
}

// callsOfData has an *atomic.Uint64 for each name of a test.
var callsOfData sync.Map

// Data returns endless bytes that can't be compressed. They depend only on the seed, the name of the test, and the number of
// earlier calls under this name. The content of an image decides which nodes own its extents, so tests of clusters need Data.
func Data(t testing.TB) io.Reader {
	calls, isKnown := callsOfData.LoadOrStore(t.Name(), new(atomic.Uint64))
	if _, isTest := t.(*testing.T); isTest && !isKnown {
		Seed(t) // for the log
	}
	return RawDisk(sha256.Sum256(fmt.Appendln(nil, seed, t.Name(), calls.(*atomic.Uint64).Add(1))))
}

// DataBytes returns n bytes of Data.
func DataBytes(t testing.TB, n int) []byte {
	b := make([]byte, n)
	_, _ = Data(t).Read(b) // never fails
	return b
}

// ID returns a UUID that is made of Data.
func ID(t testing.TB) string {
	id := uuid.UUID(DataBytes(t, 16))
	id[6], id[8] = id[6]&0x0f|4<<4, id[8]&0x3f|0x80 // version and variant, as in a random UUID
	return id.String()
}

// seedRapid gives rapid the seed of this run, unless the command line has one.
var seedRapid = sync.OnceValue(func() error {
	f := flag.Lookup("rapid.seed")
	if f.Value.String() != f.DefValue {
		return nil
	}
	return f.Value.Set(strconv.FormatUint(seed, 10))
})

// Property is rapid.Check with the seed of this run.
func Property(t *testing.T, property func(*rapid.T)) {
	t.Helper()
	Must(t, seedRapid())
	rapid.Check(t, property)
}
