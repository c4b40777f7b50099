package clientconn

import (
	"os"
	"strconv"
	"strings"
	"time"

	"glimpse/cachestore/vfs"
)

// maxFilePipeTime is the time in which a client must take a block of a file from a pipe. Then it gets copies, and
// others get the pipe.
const maxFilePipeTime = 250 * time.Millisecond

// FileLoan returns the state of the files whose pages this response has sent.
func (w *Writer) FileLoan() *vfs.Loan { return &w.loan }

// QueueBytes returns the number of bytes that the kernel may queue on both sides of a connection on this machine.
// It returns false with TLS and with a limit on the rate, which need copies.
func (w *Writer) QueueBytes() (int64, bool) {
	if !w.CanWriteBuffers() {
		return 0, false
	}
	if w.queueBytes == 0 {
		// A program can also set its buffer itself, and gets twice the size. The defaults are those of Linux 6.16.
		received := max(kernelLimit("ipv4/tcp_rmem", 32<<20), 2*kernelLimit("core/rmem_max", 4<<20))
		w.queueBytes = kernelLimit("ipv4/tcp_wmem", 4<<20) + received
	}
	return w.queueBytes, true
}

// kernelLimit returns the last number of a setting of the network, or fallback if the process can't read it.
func kernelLimit(name string, fallback int64) int64 {
	text, _ := os.ReadFile("/proc/sys/net/" + name) // an empty text is no number
	words := strings.TrimSpace(string(text))
	n, err := strconv.ParseInt(words[strings.LastIndexAny(words, " \t")+1:], 10, 64)
	if err != nil {
		return fallback
	}
	return n
}

// SendPipe sends n bytes from a pipe. It sends fewer without an error if the client is slow, or the kernel refuses.
func (w *Writer) SendPipe(from, n int) (int, error) {
	p := pipe{out: from, length: n}
	sent, _, err := w.tryWrite(maxFilePipeTime, func() (int64, error) { return p.empty(w) })
	return int(sent), err
}
