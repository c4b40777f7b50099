package pull

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
)

const imageSize = 40*chunkSize + 777

// The download succeeds if one node is good and the other one is faulty. Only faults cause
// repeated transfers.
func TestChunkDownloadSucceedsWithOneGoodNode(t *testing.T) {
	for name, f := range map[string]fault{
		"all good": nil, "corrupt": corruptFirst(1e9), "truncated": cutAfter(chunkSize + chunkSize/2), "stalled": stall, "slow": trickle, "shorter": resize(-chunkSize), "longer": resize(1),
		"overloaded": refuse(http.StatusServiceUnavailable), "not found there": refuse(http.StatusNotFound), "not allowed there": refuse(http.StatusForbidden), "no ranges": ignoreRanges,
	} {
		for _, piped := range []bool{false, true} {
			t.Run(fmt.Sprint(name, piped), func(t *testing.T) {
				t.Parallel()
				o := newTestImage(t, imageSize, 1)
				bad, good := o.serve(f), o.serve(nil)
				c, done := o.config(bad, good)
				if name == "stalled" || name == "slow" {
					c.StallTimeout = 500 * time.Millisecond
				}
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
				t.Logf("%+v, %d bytes of the bad one, %d of the good one", r, bad.sent.Load(), good.sent.Load())
				if done.Load() != imageSize || r.Fetched != o.nonZeroBytes() || r.HashAlgo != "sha512" || !r.HashProved {
					t.Errorf("%+v and %d bytes of progress", r, done.Load())
				}
				if (f != nil) != (r.Corrupt+r.FailedTransfers > 0) {
					t.Errorf("%d corrupt chunks and %d failed transfers", r.Corrupt, r.FailedTransfers)
				}
				if (name == "corrupt") != (r.Corrupt > 0) {
					t.Errorf("%d corrupt chunks", r.Corrupt)
				}
			})
		}
	}
}

// The same applies without a manifest. Data in a pipe can't be replaced, so corrupt data is
// an error there.
func TestStreamDownloadSucceedsWithOneGoodNode(t *testing.T) {
	for name, f := range map[string]fault{
		"all good": nil, "corrupt": corruptFirst(1e9), "truncated": cutAfter(chunkSize + chunkSize/2), "stalled": stall, "slow": trickle,
		"shorter": resize(-chunkSize), "longer": resize(1), "endless": sendTwice,
		"overloaded": refuse(http.StatusServiceUnavailable), "not found there": refuse(http.StatusNotFound), "not allowed there": refuse(http.StatusForbidden), "no ranges": ignoreRanges,
	} {
		for _, piped := range []bool{false, true} {
			t.Run(fmt.Sprint(name, piped), func(t *testing.T) {
				t.Parallel()
				o := newTestImage(t, imageSize, 1)
				c, done := o.config(o.serve(f), o.serve(nil))
				c.Manifest = nil
				if name == "stalled" || name == "slow" {
					c.StallTimeout = 500 * time.Millisecond
				}
				out := filepath.Join(t.TempDir(), "out")
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
				defer cancel()
				var r Report
				var err error
				if piped {
					var b bytes.Buffer
					r, err = c.DownloadToWriter(ctx, &b)
					if name == "corrupt" {
						if imageapi.CodeOf(err) != imageapi.WrongData {
							t.Errorf("%v", err)
						}
						return
					}
					testkit.Must(t, os.WriteFile(out, b.Bytes(), 0o600))
				} else {
					r, err = c.DownloadToFile(ctx, out)
				}
				testkit.Must(t, err)
				o.checkFile(out)
				if done.Load() != imageSize || r.HashAlgo != "sha512" {
					t.Errorf("%+v and %d bytes of progress", r, done.Load())
				}
				if f != nil && name != "no ranges" && r.Corrupt+r.FailedTransfers == 0 {
					t.Error("no fault was seen")
				}
			})
		}
	}
}

func TestFileHasHolesForZeros(t *testing.T) {
	o := newTestImage(t, imageSize, 1)
	c, _ := o.config(o.serve(nil))
	out := filepath.Join(t.TempDir(), "out")
	_, err := c.DownloadToFile(t.Context(), out)
	testkit.Must(t, err)
	st, err := os.Stat(out)
	testkit.Must(t, err)
	if got := st.Sys().(*syscall.Stat_t).Blocks * 512; got > o.nonZeroBytes()+chunkSize {
		t.Errorf("%d bytes on disk, %d are not zeros", got, o.nonZeroBytes())
	}
	// The same applies without a manifest.
	c.Manifest = nil
	_, err = c.DownloadToFile(t.Context(), out)
	testkit.Must(t, err)
	o.checkFile(out)
	st, err = os.Stat(out)
	testkit.Must(t, err)
	if got := st.Sys().(*syscall.Stat_t).Blocks * 512; got > o.nonZeroBytes()+chunkSize {
		t.Errorf("without a manifest: %d bytes on disk, %d are not zeros", got, o.nonZeroBytes())
	}
}

// downloadHalf interrupts a download after about half of the image.
func downloadHalf(t *testing.T, c Config, out string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	n := make(chan int64, 1000)
	whole := c
	whole.Progress = func(k int64) { n <- k }
	go func() {
		for sum := int64(0); sum < c.Size()/2; {
			select {
			case k := <-n:
				sum += k
			case <-ctx.Done():
				return
			}
		}
		cancel()
	}()
	r, err := whole.DownloadToFile(ctx, out)
	if !errors.Is(err, context.Canceled) {
		t.Fatalf("the pull was not interrupted: %v", err)
	}
	if st, err := os.Stat(r.PartFile); err != nil || st.Size() == 0 {
		t.Errorf("the report names the part file %q: %v", r.PartFile, err)
	}
}

// serveSlowly sends 8 KiB at a time.
func serveSlowly(s *server, w http.ResponseWriter, r *http.Request, data []byte) bool {
	http.ServeContent(&slowWriter{countingWriter{w, &s.sent}}, r, "", time.Time{}, bytes.NewReader(data))
	return true
}

type slowWriter struct{ countingWriter }

func (s *slowWriter) Write(b []byte) (n int, err error) {
	for at := 0; at < len(b) && err == nil; at += n {
		time.Sleep(time.Millisecond)
		n, err = s.countingWriter.Write(b[at:min(len(b), at+8<<10)])
		s.ResponseWriter.(http.Flusher).Flush()
	}
	return len(b), err
}

// The next download keeps the correct data of an interrupted one and fetches the rest.
func TestInterruptedDownloadContinues(t *testing.T) {
	for _, streamed := range []bool{false, true} {
		t.Run(fmt.Sprint("one stream ", streamed), func(t *testing.T) {
			o := newTestImage(t, imageSize, 1)
			s := o.serve(serveSlowly)
			c, _ := o.config(s)
			if streamed {
				c.Manifest = nil
			}
			out := filepath.Join(t.TempDir(), "out")
			downloadHalf(t, c, out)
			s.sent.Store(0)
			r, err := c.DownloadToFile(t.Context(), out)
			testkit.Must(t, err)
			o.checkFile(out)
			t.Logf("%+v, %d bytes were sent", r, s.sent.Load())
			if r.Reused < imageSize/8 || s.sent.Load() > imageSize-r.Reused+chunkSize {
				t.Errorf("%d bytes were reused, and %d were sent again", r.Reused, s.sent.Load())
			}
		})
	}
}

// The next download repairs any damage in a part file: other data, data in place of zeros, a
// wrong length.
func TestDamagedPartFileIsRepaired(t *testing.T) {
	for name, spoil := range map[string]func(f *os.File) error{
		"changed byte":           func(f *os.File) error { _, err := f.WriteAt([]byte("x"), 10); return err },
		"data in place of zeros": func(f *os.File) error { _, err := f.WriteAt([]byte("x"), 4*chunkSize+10); return err },
		"too short":              func(f *os.File) error { return f.Truncate(chunkSize / 2) },
		"too long":               func(f *os.File) error { return f.Truncate(2 * imageSize) },
		"all data changed":       func(f *os.File) error { _, err := f.WriteAt(bytes.Repeat([]byte{7}, imageSize), 0); return err },
	} {
		for _, streamed := range []bool{false, true} {
			t.Run(fmt.Sprint(name, streamed), func(t *testing.T) {
				t.Parallel()
				o := newTestImage(t, imageSize, 1)
				c, done := o.config(o.serve(serveSlowly))
				if streamed {
					c.Manifest = nil
				}
				out := filepath.Join(t.TempDir(), "out")
				downloadHalf(t, c, out)
				f, err := os.OpenFile(out+".part", os.O_RDWR, 0)
				testkit.Must(t, err)
				testkit.Must(t, spoil(f))
				testkit.Must(t, f.Close())
				done.Store(0)
				_, err = c.DownloadToFile(t.Context(), out)
				testkit.Must(t, err)
				o.checkFile(out)
				if done.Load() != imageSize {
					t.Errorf("%d bytes of progress", done.Load())
				}
			})
		}
	}
}

// A download discards the part file of another image.
func TestPartFileOfAnotherImageIsDiscarded(t *testing.T) {
	a, b := newTestImage(t, imageSize, 1), newTestImage(t, imageSize, 2)
	out := filepath.Join(t.TempDir(), "out")
	ca, _ := a.config(a.serve(serveSlowly))
	downloadHalf(t, ca, out)
	cb, _ := b.config(b.serve(nil))
	r, err := cb.DownloadToFile(t.Context(), out)
	testkit.Must(t, err)
	b.checkFile(out)
	if r.Reused != 0 {
		t.Errorf("%d bytes of another image were reused", r.Reused)
	}
}

// If the manifest becomes available, a chunk download continues a stream download. A stream
// download can't continue a chunk download.
func TestChunkDownloadReusesStreamedData(t *testing.T) {
	o := newTestImage(t, imageSize, 1)
	c, _ := o.config(o.serve(serveSlowly))
	out := filepath.Join(t.TempDir(), "out")
	stream := c
	stream.Manifest = nil
	downloadHalf(t, stream, out)
	r, err := c.DownloadToFile(t.Context(), out)
	testkit.Must(t, err)
	o.checkFile(out)
	if r.Reused < imageSize/4 {
		t.Errorf("only %d bytes were reused", r.Reused)
	}
	downloadHalf(t, c, out)
	unsure := stream
	unsure.ManifestErr = errNoData
	if _, err := unsure.DownloadToFile(t.Context(), out); !errors.Is(err, errNoData) {
		t.Errorf("without a manifest because of an error, the download must fail: %v", err)
	}
	if st, err := os.Stat(out + ".part"); err != nil || st.Size() != c.Size() {
		t.Errorf("the part file was changed: %v, %v", st, err)
	}
	r, err = stream.DownloadToFile(t.Context(), out)
	testkit.Must(t, err)
	o.checkFile(out)
	if r.Reused != 0 {
		t.Errorf("a stream download reused %d bytes of a chunk download", r.Reused)
	}
}

func TestConcurrentDownloadsToOneFileAreRefused(t *testing.T) {
	o := newTestImage(t, imageSize, 1)
	c, _ := o.config(o.serve(nil))
	out := filepath.Join(t.TempDir(), "out")
	p, err := openPartFile(out, c)
	testkit.Must(t, err)
	defer p.close()
	if _, err := c.DownloadToFile(t.Context(), out); err == nil {
		t.Error("two downloads write to the same file")
	}
	if _, err := c.DownloadToFile(t.Context(), t.TempDir()); imageapi.CodeOf(err) != imageapi.Usage {
		t.Errorf("download to a folder: %v", err)
	}
}

// If no node sends correct data, the download creates no file, and the code of the error
// gives the reason.
func TestFailedDownloadLeavesNoFile(t *testing.T) {
	for name, c := range map[string]struct {
		f        fault
		want     imageapi.Code
		oneByOne bool // also test without a manifest
	}{
		"corrupt on all nodes": {corruptFirst(1e9), imageapi.WrongData, true},
		"no data":              {cutAfter(0), imageapi.Unreachable, true},
		"stalled":              {stall, imageapi.Unreachable, true},
		"slow":                 {trickle, imageapi.Unreachable, true},
		"overloaded":           {refuse(503), imageapi.Unreachable, true},
		"access denied":        {refuse(403), imageapi.NotAllowed, true},
		"deleted":              {refuse(404), imageapi.NotFound, true},
		"no ranges":            {ignoreRanges, imageapi.Unreachable, false},
	} {
		for _, streamed := range []bool{false, true} {
			if streamed && !c.oneByOne {
				continue
			}
			t.Run(fmt.Sprint(name, streamed), func(t *testing.T) {
				t.Parallel()
				o := newTestImage(t, imageSize, 1)
				cfg, _ := o.config(o.serve(c.f))
				if c.want == imageapi.Unreachable {
					cfg.StallTimeout, cfg.GiveUpTimeout = 100*time.Millisecond, 300*time.Millisecond
				}
				if streamed {
					cfg.Manifest = nil
				}
				out := filepath.Join(t.TempDir(), "out")
				_, err := cfg.DownloadToFile(t.Context(), out)
				if imageapi.CodeOf(err) != c.want {
					t.Errorf("code %d: %v", imageapi.CodeOf(err), err)
				}
				if _, err := os.Stat(out); !os.IsNotExist(err) {
					t.Errorf("the file exists: %v", err)
				}
				if _, err := cfg.DownloadToWriter(t.Context(), &bytes.Buffer{}); imageapi.CodeOf(err) != c.want {
					t.Errorf("DownloadToWriter: code %d: %v", imageapi.CodeOf(err), err)
				}
			})
		}
	}
}

// If every node has an image of another length, each node is asked only once.
func TestWrongLengthOnAllNodesEndsDownload(t *testing.T) {
	for name, f := range map[string]fault{"shorter": resize(-1), "longer": resize(1)} {
		o := newTestImage(t, imageSize, 1)
		a, b := o.serve(f), o.serve(f)
		c, _ := o.config(a, b)
		c.Manifest = nil
		out := filepath.Join(t.TempDir(), "out")
		_, err := c.DownloadToFile(t.Context(), out)
		if imageapi.CodeOf(err) != imageapi.WrongData || a.faults.Load() != 1 || b.faults.Load() != 1 {
			t.Errorf("%s: %v, after %d and %d responses", name, err, a.faults.Load(), b.faults.Load())
		}
		if _, err := os.Stat(out); !os.IsNotExist(err) {
			t.Errorf("%s: the file exists: %v", name, err)
		}
	}
}

func TestPartFileOfDeletedImageIsDiscarded(t *testing.T) {
	o := newTestImage(t, imageSize, 1)
	c, _ := o.config(o.serve(serveSlowly))
	out := filepath.Join(t.TempDir(), "out")
	downloadHalf(t, c, out)
	c, _ = o.config(o.serve(refuse(http.StatusNotFound)))
	if r, err := c.DownloadToFile(t.Context(), out); imageapi.CodeOf(err) != imageapi.NotFound || r.PartFile != "" {
		t.Errorf("%v, and the report names the part file %q", err, r.PartFile)
	}
	if left, _ := filepath.Glob(out + "*"); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

// The hash in the image's record detects a manifest of another image.
func TestImageHashIsCheckedAfterManifest(t *testing.T) {
	o := newTestImage(t, imageSize, 1)
	c, _ := o.config(o.serve(nil))
	other := newTestImage(t, imageSize, 2)
	c.Image.HashValue = other.image.HashValue
	out := filepath.Join(t.TempDir(), "out")
	if r, err := c.DownloadToFile(t.Context(), out); imageapi.CodeOf(err) != imageapi.WrongData || r.PartFile != "" {
		t.Errorf("%v, and the report names the part file %q", err, r.PartFile)
	}
	left, _ := filepath.Glob(out + "*")
	if len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

// The manifest proves the hash of the image only if the service has computed the same hash as the
// one in the record. The option computes it in any case.
func TestOptionComputesImageHash(t *testing.T) {
	o := newTestImage(t, imageSize, 1)
	c, _ := o.config(o.serve(nil))
	wrong := strings.Repeat("ab", 64)
	c.Image.HashValue = &wrong
	lie := *o.manifest
	lie.ImageHash = "sha512:" + wrong // shows whether the download computes the hash
	for _, s := range []struct {
		name, claimed   string
		option, correct bool
	}{
		{"proved by the manifest", lie.ImageHash, false, true},
		{"option", lie.ImageHash, true, false},
		{"a node of the previous version", "", false, false},
		{"another hash", "sha512:" + strings.Repeat("cd", 64), false, false},
		{"another algorithm", "sha256:" + wrong, false, false},
	} {
		m := lie
		m.ImageHash = s.claimed
		c.Manifest, c.VerifyHash = &m, s.option
		out := filepath.Join(t.TempDir(), "out")
		_, toFile := c.DownloadToFile(t.Context(), out)
		_, toWriter := c.DownloadToWriter(t.Context(), io.Discard)
		for _, err := range []error{toFile, toWriter} {
			if (err == nil) != s.correct || !s.correct && !errors.Is(err, imageapi.ErrHashMismatch) {
				t.Errorf("%s: %v", s.name, err)
			}
		}
	}
	c.Image, c.Manifest, c.VerifyHash = o.image, o.manifest, true
	out := filepath.Join(t.TempDir(), "out")
	r, err := c.DownloadToFile(t.Context(), out)
	testkit.Must(t, err)
	o.checkFile(out)
	if r.HashAlgo != "sha512" || r.HashProved {
		t.Errorf("%+v", r)
	}
}

// If a node stalls near the end, another node also fetches its last chunk.
func TestSlowNodeDoesNotDelayDownload(t *testing.T) {
	o := newTestImage(t, imageSize, 1)
	slow := o.serve(stall)
	c, _ := o.config(slow, o.serve(nil))
	start := time.Now()
	_, err := c.DownloadToFile(t.Context(), filepath.Join(t.TempDir(), "out"))
	testkit.Must(t, err)
	t.Logf("took %v", time.Since(start))
}

func TestStreamRestartsOnServerWithoutRanges(t *testing.T) {
	o := newTestImage(t, imageSize, 1)
	cut := o.serve(cutAfter(3 * chunkSize))
	c, done := o.config(cut, o.serve(ignoreRanges))
	c.Manifest = nil
	out := filepath.Join(t.TempDir(), "out")
	r, err := c.DownloadToFile(t.Context(), out)
	testkit.Must(t, err)
	o.checkFile(out)
	if r.FailedTransfers == 0 || cut.faults.Load() == 0 || done.Load() != imageSize {
		t.Errorf("%+v, %d bytes of progress", r, done.Load())
	}
	var b bytes.Buffer
	_, err = c.DownloadToWriter(t.Context(), &b)
	testkit.Must(t, err)
	if !bytes.Equal(b.Bytes(), o.data) {
		t.Error("DownloadToWriter wrote other data")
	}
}

// After a wrong hash, nodes send the end of an image only together with its start.
func TestStreamRestartsWhenItsRestIsRefused(t *testing.T) {
	o := newTestImage(t, imageSize, 1)
	c, _ := o.config(o.serve(func(s *server, w http.ResponseWriter, r *http.Request, data []byte) bool {
		if wanted := r.Header.Get("Range"); wanted != "" && !strings.HasPrefix(wanted, "bytes=0-") {
			return refuse(http.StatusConflict)(s, w, r, data)
		}
		return s.faults.Load() == 0 && cutAfter(3*chunkSize)(s, w, r, data)
	}))
	c.Manifest = nil
	out := filepath.Join(t.TempDir(), "out")
	r, err := c.DownloadToFile(t.Context(), out)
	testkit.Must(t, err)
	if o.checkFile(out); r.FailedTransfers != 2 {
		t.Errorf("%+v", r)
	}
}

// A server without ranges that fails at different offsets does not count as progress, so the
// download ends.
func TestRepeatedDataIsNoProgress(t *testing.T) {
	o := newTestImage(t, imageSize, 1)
	s := o.serve(func(s *server, w http.ResponseWriter, r *http.Request, data []byte) bool {
		r.Header.Del("Range")
		n := imageSize/2 - int(s.faults.Load()%2)*imageSize/4
		http.ServeContent(&truncatingWriter{w, s, n}, r, "", time.Time{}, bytes.NewReader(data))
		return true
	})
	c, _ := o.config(s)
	c.Manifest, c.GiveUpTimeout = nil, time.Second
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	_, err := c.DownloadToFile(ctx, filepath.Join(t.TempDir(), "out"))
	if n := s.faults.Load(); n < 2 || ctx.Err() != nil || imageapi.CodeOf(err) != imageapi.Unreachable {
		t.Errorf("%v, after %d failed transfers", err, n)
	}
}

func TestStalledStreamLeavesTimeForAnotherAttempt(t *testing.T) {
	o := newTestImage(t, imageSize, 1)
	var down *streamDownload
	var received *atomic.Int64
	var ended time.Time
	s := o.serve(func(s *server, w http.ResponseWriter, _ *http.Request, data []byte) bool {
		if s.faults.Add(1) > 1 {
			if down.lastProgress.Before(ended) {
				t.Error("the time without progress includes the first transfer")
			}
			return false
		}
		w.Write(data[:imageSize/2])
		http.NewResponseController(w).Flush()
		for end := time.Now().Add(testkit.WaitLimit); received.Load() < imageSize/2 && time.Now().Before(end); {
			time.Sleep(10 * time.Millisecond)
		}
		ended = time.Now()
		panic(http.ErrAbortHandler)
	})
	c, done := o.config(s)
	received, c.Manifest = done, nil
	down = c.newStreamDownload(forwardSink{io.Discard})
	testkit.Must(t, down.run(t.Context()))
}
