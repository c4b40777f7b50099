package mount

import (
	"encoding/hex"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// The kernel keeps the options of the first worker. If this test fails after an update of go-fuse,
// upgrades of a running mount would fail too: set fuseOptions so that the answer stays the same.
func TestNewVersionsAgreeWithKernelInTheSameWay(t *testing.T) {
	in := fuse.InitIn{Length: uint32(unsafe.Sizeof(fuse.InitIn{})), Opcode: opInit, Unique: 2, Major: 7, Minor: 45, MaxReadAhead: 128 << 10, Flags: ^uint32(0), Flags2: ^uint32(0)}
	out := make([]byte, 4<<10)
	n, code := fuse.NewProtocolServer(fuse.NewDefaultRawFileSystem(), fuseOptions(slog.New(slog.DiscardHandler))).HandleRequest([][]byte{unsafe.Slice((*byte)(unsafe.Pointer(&in)), in.Length)}, [][]byte{out})
	const want = "50000000000000000200000000000000070000001c0000000000020025904440ffffffff000001000000" +
		"0000100000000000000001000000000000000000000000000000000000000000000000000000"
	if got := hex.EncodeToString(out[:n]); !code.Ok() || got != want {
		t.Errorf("%v\ngot  %s\nwant %s", code, got, want)
	}
}

func TestNextWorkerContinuesRequests(t *testing.T) {
	dir, disks, log := t.TempDir(), testDisks{t.TempDir()}, slog.New(slog.DiscardHandler)
	folder, err := os.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer folder.Close()
	memory, err := createRequests()
	if err != nil {
		t.Fatal(err)
	}
	defer memory.Close()
	previous, err := openRequests(memory)
	if err != nil {
		t.Fatal(err)
	}
	for i, answered := range []bool{false, true} {
		in := fuse.MkdirIn{Length: uint32(unsafe.Sizeof(fuse.MkdirIn{})) + 2, Opcode: 9, Unique: uint64(i + 1), NodeId: rootNode, Mode: 0o700}
		in.Uid, in.Gid = uint32(os.Getuid()), uint32(os.Getgid()) // only root can give a folder to another user
		s := previous.take()
		copy(s.buffer()[copy(s.buffer(), unsafe.Slice((*byte)(unsafe.Pointer(&in)), unsafe.Sizeof(in))):], "d\x00")
		if answered {
			*(*fuse.OutHeader)(unsafe.Pointer(&s.answer()[0])) = newErrorReply(&in.InHeader, fuse.EBUSY)
			s.setAnswered()
		}
	}
	if err := os.Mkdir(filepath.Join(dir, "d"), 0o700); err != nil { // by the first request
		t.Fatal(err)
	}

	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(pair[0])
	next, err := openRequests(memory)
	if err != nil {
		t.Fatal(err)
	}
	files, err := newFileSystem(int(folder.Fd()), disks, nil, log)
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error)
	go func() {
		w := worker{device: pair[0], requests: next, files: files, log: log}
		ended <- w.run(func() {})
	}()
	got := map[uint64]int32{}
	for range 2 {
		answer := make([]byte, 4<<10)
		if _, err := unix.Read(pair[1], answer); err != nil {
			t.Fatal(err)
		}
		h := (*fuse.OutHeader)(unsafe.Pointer(&answer[0]))
		got[h.Unique] = h.Status
	}
	if want := map[uint64]int32{1: 0, 2: -int32(fuse.EBUSY)}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	unix.Close(pair[1])
	if err := <-ended; !errors.Is(err, errUnmounted) {
		t.Error(err)
	}
}

func TestOnlyFolderCanBeMounted(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := createDescriptors(file); !errors.Is(err, unix.ENOTDIR) {
		t.Error(err)
	}
}
