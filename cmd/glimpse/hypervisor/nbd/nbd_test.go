package nbd

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

func TestMain(m *testing.M) { testenv.Main(m) }

// memDisk is a disk in memory. Reads call wait before they return data.
type memDisk struct {
	data []byte
	wait func(ctx context.Context, off int64) error
}

func (d memDisk) Size() int64 { return int64(len(d.data)) }

func (d memDisk) ReadAt(ctx context.Context, p []byte, off int64) (int, error) {
	if d.wait != nil {
		if err := d.wait(ctx, off); err != nil {
			return 0, err
		}
	}
	return copy(p, d.data[off:]), nil
}

// FindExtent reports a hole for each MiB that begins with a zero.
func (d memDisk) FindExtent(_ context.Context, off int64) (end int64, isHole bool) {
	begin := off >> 20 << 20
	return min(begin+1<<20, d.Size()), d.data[begin] == 0
}

func newDisk(size int) memDisk {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return memDisk{data: b}
}

// startServer serves a disk on a socket until stop is called or the test ends.
func startServer(t *testing.T, path string, d Disk) (stop func()) {
	t.Helper()
	ln, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- Export{"image", d, slog.New(slog.DiscardHandler)}.Serve(ctx, ln) }()
	stopped := false
	stop = func() {
		if stopped {
			return
		}
		stopped = true
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	t.Cleanup(stop)
	return stop
}

func TestServeEndsWithoutErrorWhenCancelled(t *testing.T) {
	for i := range 20 {
		ln, err := net.Listen("unix", filepath.Join(t.TempDir(), "s"))
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- Export{"image", memDisk{}, slog.New(slog.DiscardHandler)}.Serve(ctx, ln) }()
		conn, err := net.Dial("unix", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := conn.Read(make([]byte, 1)); err != nil { // the server accepts connections now
			t.Fatal(err)
		}
		for range 10_000 { // contexts end one after another, in a random order
			context.AfterFunc(ctx, func() {})
		}
		cancel()
		if err := <-done; err != nil {
			t.Fatal("run", i, err)
		}
	}
}

// connect opens a connection and selects the export.
func connect(t *testing.T, socket string) net.Conn {
	t.Helper()
	conn, err := net.Dial("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	if err := conn.SetDeadline(time.Now().Add(testkit.WaitLimit)); err != nil {
		t.Fatal(err)
	}
	if err := send(conn, uint32(fixedNewstyle|noZeroes), uint64(optionMagic), uint32(optExportName), uint32(0)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(conn, make([]byte, 18+10)); err != nil {
		t.Fatal(err)
	}
	return conn
}

func TestRepliesOvertakeSlowReads(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	d := newDisk(1 << 20)
	release := make(chan struct{})
	d.wait = func(_ context.Context, off int64) error {
		if off == 0 {
			<-release
		}
		return nil
	}
	startServer(t, socket, d)
	conn := connect(t, socket)
	for cookie, off := range []uint64{0, 4096} {
		if err := send(conn, request{Magic: requestMagic, Cookie: uint64(cookie), Offset: off, Length: 8}); err != nil {
			t.Fatal(err)
		}
	}
	for _, want := range []struct {
		cookie byte
		off    int
	}{{1, 4096}, {0, 0}} {
		got := make([]byte, replyHead+8)
		if _, err := io.ReadFull(conn, got); err != nil || got[15] != want.cookie || !bytes.Equal(got[replyHead:], d.data[want.off:want.off+8]) {
			t.Errorf("reply %x, %v; want the read at %d", got, err, want.off)
		}
		if want.cookie == 1 {
			close(release)
		}
	}
}

// A request without data needs memory, too.
func TestSmallRequestsUseLimitedMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		d := newDisk(512)
		var reads atomic.Int64
		d.wait = func(ctx context.Context, _ int64) error {
			reads.Add(1)
			<-ctx.Done()
			return ctx.Err()
		}
		client, server := net.Pipe()
		var ended sync.WaitGroup
		ended.Go(func() {
			_ = newTransmission(Export{"image", d, slog.New(slog.DiscardHandler)}, server, features{}).run(ctx)
		})
		ended.Go(func() {
			for range 5000 {
				if send(client, request{Magic: requestMagic}) != nil {
					return
				}
			}
		})
		synctest.Wait()
		if n := reads.Load(); n > 512 {
			t.Errorf("%d reads at the same time", n)
		}
		cancel()
		client.Close()
		ended.Wait()
	})
}

func TestInvalidRequestsAreRefused(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	d := newDisk(1 << 20)
	d.wait = func(_ context.Context, off int64) error {
		if off == 512 {
			return errors.New("broken")
		}
		return nil
	}
	startServer(t, socket, d)
	conn := connect(t, socket)
	for name, q := range map[string]struct {
		request
		payload int
		want    uint32
	}{
		"read after the end":    {request{Offset: 1<<20 - 1, Length: 2}, 0, errInvalid},
		"offset overflows":      {request{Offset: 1<<64 - 1, Length: 2}, 0, errInvalid},
		"read with a flag":      {request{Flags: 1, Length: 2}, 0, errInvalid},
		"read too much":         {request{Length: 1<<32 - 1}, 0, errInvalid},
		"read of a broken disk": {request{Offset: 512, Length: 2}, 0, errIO},
		"write":                 {request{Type: cmdWrite, Length: 5000}, 5000, errPerm},
		"trim":                  {request{Type: cmdTrim, Length: 512}, 0, errPerm},
		"unknown command":       {request{Type: 99}, 0, errInvalid},
	} {
		q.Magic = requestMagic
		if err := send(conn, q.request, make([]byte, q.payload)); err != nil {
			t.Fatal(err)
		}
		got := make([]byte, replyHead)
		if _, err := io.ReadFull(conn, got); err != nil || binary.BigEndian.Uint32(got[4:]) != q.want {
			t.Errorf("%s: %x %v, want error %d", name, got, err, q.want)
		}
	}
	if err := send(conn, request{Magic: requestMagic, Type: cmdWrite, Length: 1<<32 - 1}); err != nil {
		t.Fatal(err)
	}
	if n, err := conn.Read(make([]byte, 1)); err == nil {
		t.Errorf("%d bytes after a write that is too long", n)
	}
}

// fuzzConn contains the data of a client, and discards replies.
type fuzzConn struct{ io.Reader }

func (fuzzConn) Write(p []byte) (int, error) { return len(p), nil }

func FuzzClient(f *testing.F) {
	seed := func(parts ...any) {
		var b bytes.Buffer
		_ = send(&b, parts...)
		f.Add(b.Bytes())
	}
	read := request{Magic: requestMagic, Length: 512}
	seed(uint32(3), uint64(optionMagic), uint32(optExportName), uint32(5), []byte("image"), read)
	seed(uint32(1), uint64(optionMagic), uint32(optList), uint32(0), uint64(optionMagic), uint32(optGo), uint32(8), uint32(0), uint16(1), uint16(3), read)
	d := newDisk(1 << 16)
	e := Export{"image", d, slog.New(slog.DiscardHandler)}
	f.Fuzz(func(_ *testing.T, data []byte) {
		conn := fuzzConn{bytes.NewReader(data)}
		if selected, err := e.negotiate(conn); err == nil {
			_ = newTransmission(e, conn, selected).run(context.Background())
		}
	})
}
