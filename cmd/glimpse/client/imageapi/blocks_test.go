package imageapi

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/s2"
	"lukechampine.com/blake3"
)

// newBlock returns a block as a node sends it. sum is the hash of data.
func newBlock(encoding byte, payload, data []byte) []byte {
	sum := blake3.Sum256(data)
	b := binary.BigEndian.AppendUint32([]byte{encoding}, uint32(len(payload)))
	return append(append(b, sum[:]...), payload...)
}

func TestWrongBlockIsRefused(t *testing.T) {
	full, short := bytes.Repeat([]byte("full"), BlockSize/4), []byte("short")
	good := append(newBlock(1, full, full), newBlock(1, short, short)...)
	damaged := bytes.Clone(good)
	damaged[100] ^= 1
	for name, c := range map[string]struct {
		body []byte
		code Code
		got  int // blocks
	}{
		"correct":              {good, 0, 2},
		"a wrong bit":          {damaged, WrongData, 0},
		"cut in a block":       {good[:len(good)-1], Unreachable, 1},
		"cut between blocks":   {good[:37+BlockSize], Unreachable, 1},
		"wrong zeros":          {newBlock(0, nil, full), WrongData, 0},
		"correct zeros":        {newBlock(0, nil, make([]byte, BlockSize)), Unreachable, 1},
		"a short block":        {newBlock(1, short, short), WrongData, 0},
		"an unknown encoding":  {newBlock(4, full, full), WrongData, 0},
		"an endless block":     {newBlock(1, append(full, 1), append(full, 1)), WrongData, 0},
		"correct S2":           {newBlock(3, s2.Encode(nil, full), full), Unreachable, 1},
		"S2 of other data":     {newBlock(3, s2.Encode(nil, bytes.ToUpper(full)), full), WrongData, 0},
		"cut S2":               {newBlock(3, s2.Encode(nil, full)[:6], full), WrongData, 0},
		"S2 that claims 1 GiB": {newBlock(3, binary.AppendUvarint(nil, 1<<30), full), WrongData, 0},
		"text instead of zstd": {newBlock(2, full, full), WrongData, 0},
	} {
		srv, _ := newTokenRecorder(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Query().Get("list") == "1" { // continues a cut response
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
			if q := r.URL.Query(); r.URL.Path != "/glimpse/v1/images/x/blocks" || q.Get("list") != "0-1" || q.Get("encoding") != "zstd" {
				t.Errorf("%s", r.URL)
			}
			_, _ = w.Write(c.body)
		})
		got := 0
		err := openSession(t, srv.URL).ReadBlocks(t.Context(), srv.URL, Disk{ImageID: "x", Size: BlockSize + 5}, []uint32{0, 1}, time.Minute, func(n uint32, data []byte, sum [32]byte) error {
			if sum != blake3.Sum256(data) || int(n) != got {
				t.Errorf("%s: block %d with %d bytes", name, n, len(data))
			}
			got++
			return nil
		})
		if CodeOf(err) != c.code || got != c.got {
			t.Errorf("%s: %d blocks, %v", name, got, err)
		}
	}
}

// A node reads 4 blocks together. It refuses them all if one is damaged, and can only cut a response that has begun.
func TestDamagedBlockIsReportedAfterAllBlocksBefore(t *testing.T) {
	srv, _ := newTokenRecorder(t, func(w http.ResponseWriter, r *http.Request) {
		first, last, isRange := strings.Cut(r.URL.Query().Get("list"), "-")
		from, _ := strconv.Atoi(first)
		to := from
		if isRange {
			to, _ = strconv.Atoi(last)
		}
		for i := from; i <= to; i++ {
			const damaged = 6
			if group := i + 3 - (i-from)%4; i <= damaged && damaged <= min(group, to) {
				if i > from {
					panic(http.ErrAbortHandler)
				}
				w.WriteHeader(http.StatusUnsupportedMediaType)
				_, _ = io.WriteString(w, "415 Unsupported Media Type\n\nThe image is damaged.")
				return
			}
			_, _ = w.Write(newBlock(0, nil, make([]byte, BlockSize)))
			w.(http.Flusher).Flush()
		}
	})
	var got []uint32
	err := openSession(t, srv.URL).ReadBlocks(t.Context(), srv.URL, Disk{ImageID: "x", Size: 20 * BlockSize}, []uint32{1, 2, 3, 4, 5, 6, 7, 8, 9}, time.Minute, func(n uint32, _ []byte, _ [32]byte) error {
		got = append(got, n)
		return nil
	})
	if !IsDamaged(err) || !slices.Equal(got, []uint32{1, 2, 3, 4, 5}) {
		t.Errorf("blocks %d, %v", got, err)
	}
	if want := "answers 415 Unsupported Media Type: The image is damaged."; !strings.HasSuffix(err.Error(), want) {
		t.Errorf("%q does not end with %q", err, want)
	}
}

func TestReadBlocksEndsAtFirstErrorOfCaller(t *testing.T) {
	srv, _ := newTokenRecorder(t, func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write(newBlock(0, nil, make([]byte, BlockSize)))
	})
	err := openSession(t, srv.URL).ReadBlocks(t.Context(), srv.URL, Disk{ImageID: "x", Size: 2 * BlockSize}, []uint32{0, 1}, time.Minute, func(uint32, []byte, [32]byte) error { return io.ErrClosedPipe })
	if !errors.Is(err, io.ErrClosedPipe) {
		t.Error(err)
	}
}

func TestLongListsOfBlocksAreDivided(t *testing.T) {
	var all, scattered []uint32
	for i := range uint32(3000) {
		all, scattered = append(all, i), append(scattered, 1<<31+i*3)
	}
	if list, n := formatBlockList(all); list != "0-1023" || n != MaxBlocks {
		t.Errorf("%s, %d", list, n)
	}
	list, n := formatBlockList(scattered)
	if len(list) > maxBlockList || n < 700 || strings.Count(list, ",") != n-1 {
		t.Errorf("%d bytes for %d blocks", len(list), n)
	}
	if list, n := formatBlockList([]uint32{7, 3, 4, 5, 5, 9}); list != "7,3-5,5,9" || n != 6 {
		t.Errorf("%s, %d", list, n)
	}
}
