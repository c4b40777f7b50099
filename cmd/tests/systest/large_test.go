package systest

import (
	"fmt"
	"io"
	"os"
	"regexp"
	"strconv"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// sparseReader is an image of zeros with a block of data every 64 MiB.
type sparseReader struct{ pos, size int64 }

func (m *sparseReader) Read(p []byte) (int, error) {
	if m.pos == m.size {
		return 0, io.EOF
	}
	const every, block = 64 << 20, 64 << 10
	n := min(int64(len(p)), m.size-m.pos, block-m.pos%block)
	clear(p[:n])
	if m.pos%every < block {
		for i := range p[:n] {
			p[i] = byte(m.pos/every) + byte(i) | 1
		}
	}
	m.pos += n
	return int(n), nil
}

// peakMiB returns the maximum memory of a node in MiB.
func peakMiB(t *testing.T, n *testenv.Node) int {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.PID()))
	testkit.Must(t, err)
	peak, err := strconv.Atoi(regexp.MustCompile(`VmHWM:\s+(\d+) kB`).FindStringSubmatch(string(status))[1])
	testkit.Must(t, err)
	return peak >> 10
}
