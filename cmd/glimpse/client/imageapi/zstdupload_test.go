package imageapi

import (
	"net"
	"syscall"
	"testing"
	"time"
)

func TestUploadIsCompressedUntilLinkProvesFast(t *testing.T) {
	var link UploadLink
	for i, step := range []struct {
		bytes  int64
		waited time.Duration
		isFast bool
	}{
		{firstProof - 1, 0, false}, // a burst
		{0, time.Second, false},
		{6 << 20, time.Second, false},
		{firstProof, 10 * time.Millisecond, true},
		{0, 100 * time.Millisecond, true}, // a pause of the node
		{20 << 20, 50 * time.Millisecond, true},
		{10 << 20, 200 * time.Millisecond, false},
		{firstProof, 0, false},
		{3 * firstProof, 0, true},
	} {
		if link.Measure(step.bytes, step.waited); link.IsFast() != step.isFast {
			t.Fatalf("step %d: %+v", i, step)
		}
	}
}

// A service closes the connection after its refusal. The failed write of the body can overtake that answer.
func TestFailedWriteMayBeRefusalOfExtension(t *testing.T) {
	for cause, want := range map[error]bool{syscall.EPIPE: true, syscall.ECONNRESET: true, syscall.ETIMEDOUT: false} {
		if MayLackExtension(unreachableError("host", &net.OpError{Op: "write", Err: cause})) != want {
			t.Errorf("%v: want %v", cause, want)
		}
	}
}
