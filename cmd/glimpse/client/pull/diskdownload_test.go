package pull

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/proxy/formats/holes"

	"lukechampine.com/blake3"
)

// serveBlocks starts a node that sends blocks of the data. change may damage a block or end the response.
func (o *testImage) serveBlocks(change func(payload []byte)) *server {
	o.t.Helper()
	s := &server{}
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/glimpse/v1/images/"+o.image.ID+"/blocks" {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		s.requests.Add(1)
		for _, i := range parseBlocks(r.URL.Query().Get("list")) {
			b := o.data[i*imageapi.BlockSize : min(len(o.data), (i+1)*imageapi.BlockSize)]
			sum, payload := blake3.Sum256(b), bytes.Clone(b)
			if change != nil {
				change(payload)
			}
			_, _ = w.Write(append(binary.BigEndian.AppendUint32([]byte{1}, uint32(len(b))), sum[:]...))
			_, _ = w.Write(payload)
			s.sent.Add(int64(len(b)))
		}
	}))
	o.t.Cleanup(s.Close)
	return s
}

// parseBlocks returns the blocks in a list such as 0-3,17.
func parseBlocks(list string) (blocks []int) {
	for part := range strings.SplitSeq(list, ",") {
		first, last, _ := strings.Cut(part, "-")
		from, _ := strconv.Atoi(first)
		to, _ := strconv.Atoi(last)
		for i := from; i <= max(from, to); i++ {
			blocks = append(blocks, i)
		}
	}
	return blocks
}

// diskConfig returns a download of the data as a disk.
func (o *testImage) diskConfig(servers ...*server) (Config, *atomic.Int64) {
	c, done := o.config(servers...)
	c.Manifest, c.Disk = nil, &imageapi.Disk{ImageID: o.image.ID, Size: int64(len(o.data))}
	one := int64(1)
	c.Image.Size = &one // of the qcow2 file
	return c, done
}

func TestDiskDownloadSucceedsWithOneGoodNode(t *testing.T) {
	for name, change := range map[string]func([]byte){
		"all good": nil, "corrupt": func(b []byte) { b[7] ^= 1 }, "cut": func([]byte) { panic(http.ErrAbortHandler) },
	} {
		for _, piped := range []bool{false, true} {
			t.Run(fmt.Sprint(name, piped), func(t *testing.T) {
				t.Parallel()
				o := newTestImage(t, 5*groupSize+777, 1)
				c, done := o.diskConfig(o.serveBlocks(change), o.serveBlocks(nil))
				out := filepath.Join(t.TempDir(), "out")
				var r Report
				var err error
				if piped {
					var b bytes.Buffer
					r, err = c.DownloadToWriter(t.Context(), &b)
					testkit.Must(t, os.WriteFile(out, b.Bytes(), 0o600))
				} else {
					r, err = c.DownloadToFile(t.Context(), out)
				}
				testkit.Must(t, err)
				o.checkFile(out)
				if done.Load() != int64(len(o.data)) || r.Fetched != int64(len(o.data)) || !r.HashProved || (name == "corrupt") != (r.Corrupt > 0) || (name == "cut") && r.FailedTransfers == 0 {
					t.Errorf("%+v and %d bytes of progress", r, done.Load())
				}
			})
		}
	}
}

func TestDownloadOfDamagedDiskEndsAtOnce(t *testing.T) {
	o := newTestImage(t, groupSize, 1)
	s := &server{Server: httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnsupportedMediaType) }))}
	t.Cleanup(s.Close)
	c, _ := o.diskConfig(s)
	c.GiveUpTimeout = time.Hour
	dir := t.TempDir()
	if _, err := c.DownloadToFile(t.Context(), filepath.Join(dir, "out")); !imageapi.IsDamaged(err) {
		t.Error(err)
	}
	if left, err := os.ReadDir(dir); len(left) > 0 || err != nil {
		t.Errorf("left behind: %v, %v", left, err)
	}
	if _, err := c.DownloadToWriter(t.Context(), io.Discard); !imageapi.IsDamaged(err) {
		t.Error(err)
	}
}

func TestInterruptedDownloadOfDiskContinues(t *testing.T) {
	o := newTestImage(t, 8*groupSize+777, 1)
	s := o.serveBlocks(nil)
	c, _ := o.diskConfig(s)
	c.Streams = 1
	out := filepath.Join(t.TempDir(), "out")
	ctx, cancel := context.WithCancel(t.Context())
	first := c
	groups := 0
	first.Progress = func(int64) {
		if groups++; groups == 4 {
			cancel()
		}
	}
	if _, err := first.DownloadToFile(ctx, out); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	f, err := os.OpenFile(out+".part", os.O_RDWR, 0)
	testkit.Must(t, err)
	_, err = f.WriteAt([]byte("damage"), 2*groupSize+100)
	testkit.Must(t, err)
	testkit.Must(t, f.Close())
	s.sent.Store(0)
	r, err := c.DownloadToFile(t.Context(), out)
	testkit.Must(t, err)
	o.checkFile(out)
	if r.Reused < 3*groupSize || r.Reused+r.Fetched != int64(len(o.data)) {
		t.Errorf("%+v, %d bytes were sent", r, s.sent.Load())
	}
}

func TestDownloadOfDiskLeavesOutHoles(t *testing.T) {
	o := newTestImage(t, 8*groupSize+777, 1)
	clear(o.data[groupSize+imageapi.BlockSize : 5*groupSize]) // ends within a group, and has whole ones
	clear(o.data[6*groupSize:])
	var r holes.Runs
	r.Add(groupBlocks+1, false)
	r.Add(4*groupBlocks-1, true)
	r.Add(groupBlocks, false)
	r.Add(2*groupBlocks+1, true)
	m := new(holes.Map)
	testkit.Must(t, m.Append(r.Encode(), 8*groupBlocks+1))
	s := o.serveBlocks(nil)
	c, done := o.diskConfig(s)
	c.Disk.Holes, c.Streams = m, 1
	out := filepath.Join(t.TempDir(), "out")
	testkit.Must(t, os.WriteFile(out+".part", bytes.Repeat([]byte("old"), groupSize), 0o600))
	_, err := c.DownloadToFile(t.Context(), out)
	testkit.Must(t, err)
	got, err := os.ReadFile(out)
	testkit.Must(t, err)
	if !bytes.Equal(got, o.data) {
		t.Error("the disk differs")
	}
	if sent := s.sent.Load(); sent != 2*groupSize+imageapi.BlockSize || done.Load() != int64(len(o.data)) {
		t.Errorf("%d bytes were sent, %d bytes of progress", sent, done.Load())
	}
}

func TestDataBetweenHolesNeedsFewRequests(t *testing.T) {
	const groups = 160
	o := newTestImage(t, groups*groupSize, 1)
	var r holes.Runs
	for i := range groups {
		clear(o.data[i*groupSize+imageapi.BlockSize : (i+1)*groupSize])
		r.Add(1, false)
		r.Add(groupBlocks-1, true)
	}
	m := new(holes.Map)
	testkit.Must(t, m.Append(r.Encode(), groups*groupBlocks))
	s := o.serveBlocks(nil)
	c, _ := o.diskConfig(s)
	c.Disk.Holes, c.Streams = m, 1
	out := filepath.Join(t.TempDir(), "out")
	_, err := c.DownloadToFile(t.Context(), out)
	testkit.Must(t, err)
	o.checkFile(out)
	if n := s.requests.Load(); n > groups/maxChunksPerRequest || s.sent.Load() != groups*imageapi.BlockSize {
		t.Errorf("%d requests, %d bytes were sent", n, s.sent.Load())
	}
}
