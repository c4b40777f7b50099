package mount

import (
	"bytes"
	"io"
	"log/slog"
	"os"
	"sync"
	"testing"
	"unsafe"

	"glimpse/bench/testkit"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// A worker can end while it sends the answer to a parked read. The next worker would refuse that answer as an unknown
// request, and the kernel would give this error to the guest.
func TestAnswerToParkedReadIsNoRequestForNextWorker(t *testing.T) {
	memory, err := createRequests()
	testkit.Must(t, err)
	defer memory.Close()
	previous, err := openRequests(memory)
	testkit.Must(t, err)
	kernel, device, err := os.Pipe()
	testkit.Must(t, err)
	defer kernel.Close()
	defer device.Close()
	w := worker{device: int(device.Fd()), requests: previous, log: slog.New(slog.DiscardHandler)}
	_, err = unix.FcntlInt(uintptr(w.device), unix.F_SETPIPE_SZ, 4<<10) // the worker stays in the middle of its answer
	testkit.Must(t, err)

	data := make([]byte, maxData)
	fillContent(data, 0)
	var sending sync.WaitGroup
	sending.Go(func() {
		in := fuse.ReadIn{Opcode: opRead, Unique: 2, Size: maxData}
		w.answerRead(&in, func(buffer []byte) (int, fuse.Status) { return copy(buffer, data), fuse.OK })
	})
	_, err = io.ReadFull(kernel, make([]byte, unsafe.Sizeof(fuse.OutHeader{})))
	testkit.Must(t, err)

	next, err := openRequests(memory)
	testkit.Must(t, err)
	if n := len(next.listPending()); n != 0 {
		t.Errorf("the next worker finds %d requests", n)
	}
	got := make([]byte, maxData)
	_, err = io.ReadFull(kernel, got)
	testkit.Must(t, err)
	sending.Wait()
	if !bytes.Equal(got, data) {
		t.Error("the answer has wrong data")
	}
}
