package proxy

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"

	"github.com/valyala/fasthttp"
)

func newTestTransfers(most int) *pausedTransfers {
	return &pausedTransfers{pauseAfter: 30 * time.Second, minRate: 1024, maxPause: 15 * time.Minute, maxPaused: most}
}

func ignoreInterrupt() {}

// Each case is a list of waits for the client, with the number of bytes after each wait.
func TestTransferEndsAfterMaximumPause(t *testing.T) {
	type wait struct {
		time  time.Duration
		bytes int64
	}
	repeat := func(n int, w ...wait) (all []wait) {
		for range n {
			all = append(all, w...)
		}
		return all
	}
	for name, c := range map[string]struct {
		waits []wait
		cut   bool
	}{
		"one pause":                     {[]wait{{14 * time.Minute, 1 << 20}, {time.Second, 1 << 20}}, false},
		"too long":                      {[]wait{{15 * time.Minute, 0}}, true},
		"many pauses with data between": {repeat(20, wait{10 * time.Minute, 1 << 20}, wait{time.Second, 1 << 20}), false},
		"always slow enough":            {repeat(10_000, wait{time.Second, 1500}), false},
		"dripping":                      {repeat(1000, wait{time.Second, 1}), true},
		"dripping with long waits":      {repeat(10, wait{2 * time.Minute, 100}), true},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				p := newTestTransfers(10).newProgress("p", ignoreInterrupt)
				defer p.stop()
				var err error
				for _, w := range c.waits {
					if left := time.Until(p.startWait()); left < w.time && !c.cut {
						t.Fatalf("the client may pause for %s, it needs %s", left, w.time)
					}
					time.Sleep(w.time)
					if err = p.endWait(w.bytes); err != nil {
						break
					}
				}
				if errors.Is(err, errClientTooSlow) != c.cut {
					t.Errorf("got %v", err)
				}
			})
		})
	}
}

func TestSlowSteadyUploadSucceeds(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		server, client := net.Pipe()
		defer server.Close()
		defer client.Close() // not earlier: reads from a pipe then fail, also at the end of the body
		const parts, size = 10, 1 << 20
		all := newTestTransfers(10)
		b := newBodyReader(server, io.LimitReader(server, parts*size), parts*size, all, "p")
		defer b.progress.stop()
		go func() {
			for range parts { // together longer than the maximum pause
				time.Sleep(all.maxPause / 2)
				if _, err := client.Write(make([]byte, size)); err != nil {
					return
				}
			}
		}()
		if n, err := io.Copy(io.Discard, b); n != parts*size || err != nil {
			t.Errorf("%d bytes, %v", n, err)
		}
	})
}

func TestExcessPausedTransfersOfLargestProjectAreCut(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		all := newTestTransfers(4)
		var mu sync.Mutex // each transfer is cut by its own goroutine
		var cut []string
		for i, project := range []string{"honest", "greedy", "greedy", "greedy", "greedy", "other", "greedy"} {
			p := all.newProgress(project, func() { mu.Lock(); defer mu.Unlock(); cut = append(cut, fmt.Sprint(project, i)) })
			defer p.stop()
			p.startWait()
			time.Sleep(time.Minute)
		}
		synctest.Wait()
		if got := fmt.Sprint(cut); got != "[greedy1 greedy2 greedy3]" {
			t.Errorf("these were cut: %s", got)
		}
	})
}

func TestResumedTransferIsNotCountedAsPaused(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		all := newTestTransfers(4)
		p := all.newProgress("p", ignoreInterrupt)
		count := func() int { all.mu.Lock(); defer all.mu.Unlock(); return len(all.mu.since) }
		p.startWait()
		time.Sleep(time.Minute)
		synctest.Wait()
		if count() != 1 {
			t.Error("a pause of a minute is not counted")
		}
		if err := p.endWait(1 << 20); err != nil || count() != 0 {
			t.Errorf("%d transfers are paused after data arrived, %v", count(), err)
		}
		p.startWait()
		time.Sleep(time.Minute)
		p.stop()
		synctest.Wait()
		if count() != 0 {
			t.Error("a transfer that is over counts as paused")
		}
	})
}

// newNodeWithShortPauses returns a node on which a transfer counts as paused after 50 ms.
func newNodeWithShortPauses(t *testing.T, most int) *node {
	t.Helper()
	return newNode(t, func(c *Config) {
		c.HeaderTimeout, c.StallTimeout, c.PauseTimeout, c.MaxPaused = time.Minute, 50*time.Millisecond, time.Minute, most
	})
}

// The pauses are longer than the timeouts for a header and for progress.
func TestUploadContinuesAfterPauses(t *testing.T) {
	n := newNode(t, func(c *Config) { c.PauseTimeout = time.Hour })
	data := backendtest.MakeData(100_000)
	for name, c := range map[string]struct{ header, before, after string }{
		"with a length": {header: "Content-Length: 100000"},
		"chunked":       {"Transfer-Encoding: chunked", "186a0\r\n", "\r\n0\r\n\r\n"},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				s, err := New(n.server.cfg)
				testkit.Must(t, err)
				defer s.disks.Close()
				got := make(chan []byte, 1)
				s.http.NoDefaultDate = true // the task for it never ends
				s.http.Handler = func(http *fasthttp.RequestCtx) {
					b := newBodyReader(http.Conn(), http.RequestBodyStream(), int64(http.Request.Header.ContentLength()), s.pausedTransfers, "p")
					defer b.progress.stop()
					body, err := io.ReadAll(b)
					if err != nil {
						t.Error(err)
					}
					got <- body
				}
				server, client := net.Pipe()
				defer client.Close()
				testkit.Must(t, client.SetDeadline(time.Now().Add(time.Hour)))
				go s.http.ServeConn(server)
				for _, part := range []string{formatRequest("PUT", "/", "", c.header), c.before + string(data[:1]), string(data[1:70_000]), string(data[70_000:]) + c.after} {
					_, err := io.WriteString(client, part)
					testkit.Must(t, err)
					time.Sleep(time.Minute)
				}
				if body := <-got; !bytes.Equal(body, data) {
					t.Errorf("the server received %d bytes", len(body))
				}
			})
		})
	}
}

func TestDownloadContinuesAfterAPause(t *testing.T) {
	n := newNodeWithShortPauses(t, 10)
	data := backendtest.MakeData(16 << 20)
	id := n.newActiveImage(memberToken, "", data)
	resp := n.beginDownload(memberToken, id)
	time.Sleep(300 * time.Millisecond)
	if got, err := io.ReadAll(resp.Body); err != nil || !bytes.Equal(got, data) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}

func TestOldestPausedUploadIsCutAtLimit(t *testing.T) {
	n := newNodeWithShortPauses(t, 1)
	begin := func() (id string, result func() response) {
		id = n.newImage(memberToken, "")
		c, r := n.sendRaw(formatRequest("PUT", "/v2/images/"+id+"/file", memberToken, "Content-Type: application/octet-stream", "Content-Length: 100000"))
		_, err := c.Write(make([]byte, 10))
		testkit.Must(t, err)
		testkit.WaitUntil(t, "the upload pauses", func() bool {
			n.server.pausedTransfers.mu.Lock()
			defer n.server.pausedTransfers.mu.Unlock()
			return len(n.server.pausedTransfers.mu.since) == 1
		})
		return id, func() response { return readResponse(t, r) }
	}
	first, result := begin()
	_, _ = begin()
	if got := result(); got.code != 408 {
		t.Errorf("%d %s", got.code, got.body)
	}
	testkit.WaitUntil(t, "its image is queued again", func() bool { return n.imageStatus(first) == "queued" })
}
