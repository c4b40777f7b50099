package imageapi

import (
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
)

func ignoreBlock(uint32, []byte, [32]byte) error { return nil }

// The node needs 5 ms before each response, which says nothing about the link.
func TestS2IsPreferredOnlyWhileLinkIsFast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		data := make([]byte, BlockSize)
		block := newBlock(encodingPlain, data, data)
		rates, asked := make(chan float64, 1), make(chan bool, 1)
		s := openVirtualSession(t, map[string]http.HandlerFunc{"node:80": func(w http.ResponseWriter, r *http.Request) {
			asked <- r.URL.Query().Get("prefer") == "s2" && r.URL.Query().Get("encoding") == "zstd"
			time.Sleep(5 * time.Millisecond)
			rate := <-rates
			for packet := range slices.Chunk(block, 16<<10) {
				time.Sleep(time.Duration(float64(len(packet)) / rate * float64(time.Second)))
				_, _ = w.Write(packet)
				w.(http.Flusher).Flush()
			}
		}})
		count := func(link *LinkSpeed, requests int, rate float64) (n int) {
			for range requests {
				rates <- rate
				d := Disk{ImageID: "x", Size: BlockSize, Link: link}
				testkit.Must(t, s.ReadBlocks(t.Context(), "http://node", d, []uint32{0}, time.Minute, ignoreBlock))
				if <-asked {
					n++
				}
			}
			return n
		}
		var link LinkSpeed
		const slow, fast = 12.5e6, 125e6
		got := []int{count(&link, 5, slow), count(&link, 12, fast), count(&link, 1, slow), count(&link, 10, slow), count(nil, 10, fast)}
		if want := []int{0, 4, 1, 4, 0}; !slices.Equal(got, want) {
			t.Errorf("%d requests prefer S2, want %d", got, want)
		}
	})
}

// Each block seems to need no time, as on a busy host. Only the whole response shows the 100 Mbit/s.
func TestSlowResponseCorrectsFastPayloads(t *testing.T) {
	for pause, want := range map[time.Duration]bool{500 * time.Microsecond: true, 5 * time.Millisecond: false} {
		synctest.Test(t, func(t *testing.T) {
			data := make([]byte, BlockSize)
			block := newBlock(encodingPlain, data, data)
			s := openVirtualSession(t, map[string]http.HandlerFunc{"node:80": func(w http.ResponseWriter, _ *http.Request) {
				for range 8 {
					time.Sleep(pause)
					_, _ = w.Write(block)
					w.(http.Flusher).Flush()
				}
			}})
			d := Disk{ImageID: "x", Size: 8 * BlockSize, Link: &LinkSpeed{score: fastScore}}
			testkit.Must(t, s.ReadBlocks(t.Context(), "http://node", d, []uint32{0, 1, 2, 3, 4, 5, 6, 7}, time.Minute, ignoreBlock))
			if d.Link.IsFast() != want {
				t.Errorf("%v for each block: the score is %d", pause, d.Link.score)
			}
		})
	}
}

func TestSmallBlocksSayNothingAboutLink(t *testing.T) {
	var link LinkSpeed
	for range 10 {
		link.Measure(4<<10, 0)
	}
	if link.IsFast() {
		t.Error("the link counts as fast")
	}
}

// The node needs 5 ms for each block, which says nothing about the link.
func TestWholeDiskIsCompressedOnlyOnSlowLink(t *testing.T) {
	for rate, want := range map[float64][]string{1e9: {" "}, 125e6: {" ", "zstd s2"}, 12.5e6: {" ", "zstd "}} {
		synctest.Test(t, func(t *testing.T) {
			data := make([]byte, BlockSize)
			block := newBlock(encodingPlain, data, data)
			asked := make(chan string, 100)
			s := openVirtualSession(t, map[string]http.HandlerFunc{"node:80": func(w http.ResponseWriter, r *http.Request) {
				asked <- r.URL.Query().Get("encoding") + " " + r.URL.Query().Get("prefer")
				for i := 0; i < 600 && r.Context().Err() == nil; i++ {
					time.Sleep(5 * time.Millisecond)
					for k, packet := range slices.Collect(slices.Chunk(block, len(block)/4+1)) {
						if i%100 == 50 && k == 1 { // a busy processor
							time.Sleep(time.Second)
						}
						time.Sleep(time.Duration(float64(len(packet)) / rate * float64(time.Second)))
						_, _ = w.Write(packet)
						w.(http.Flusher).Flush()
					}
				}
			}})
			var blocks, received []uint32
			for i := range uint32(600) {
				blocks = append(blocks, i)
			}
			d := Disk{ImageID: "x", Size: 600 * BlockSize, WholeLink: new(DiskLink)}
			note := func(n uint32, _ []byte, _ [32]byte) error { received = append(received, n); return nil }
			testkit.Must(t, s.ReadBlocks(t.Context(), "http://node", d, blocks, time.Minute, note))
			synctest.Sleep(time.Minute)
			var got []string
			for len(asked) > 0 {
				got = append(got, <-asked)
			}
			if !slices.Equal(got, want) || !slices.Equal(received, blocks) {
				t.Errorf("%.0f B/s: the requests are %q, and %d blocks have arrived", rate, got, len(received))
			}
		})
	}
}
