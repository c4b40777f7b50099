package testenv

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// Reads lists the system calls that can read a file.
const Reads = "read,pread64,readv,preadv,sendfile,splice,copy_file_range,mmap"

// Trace records the system calls of a process.
type Trace struct {
	t    testing.TB
	cmd  *exec.Cmd
	file string
}

// Strace starts to trace a process. calls is a comma-separated list of system calls.
func Strace(t testing.TB, pid int, calls string) *Trace {
	t.Helper()
	Need(t, "strace")
	tr := &Trace{t: t, file: filepath.Join(t.TempDir(), "trace")}
	tr.cmd = exec.Command("strace", "-f", "-y", "-qq", "-e", "trace="+calls, "-o", tr.file, "-p", strconv.Itoa(pid))
	check(t, tr.cmd.Start())
	t.Cleanup(tr.end)
	for deadline := time.Now().Add(Limit); !traced(pid); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("strace does not attach")
		}
	}
	return tr
}

// traced reports whether the process is traced.
func traced(pid int) bool {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/status")
	return err == nil && !bytes.Contains(b, []byte("TracerPid:\t0\n"))
}

func (tr *Trace) end() {
	if tr.cmd == nil {
		return
	}
	_ = tr.cmd.Process.Signal(syscall.SIGINT)
	_ = tr.cmd.Wait()
	tr.cmd = nil
}

// Text stops the trace and returns its text.
func (tr *Trace) Text() string {
	tr.t.Helper()
	tr.end()
	b, err := os.ReadFile(tr.file)
	check(tr.t, err)
	return string(b)
}

var readCall = regexp.MustCompile(`(\d+) +(?:(?:<\.\.\. )?(\w+)(?:\(| resumed).*)= (\d+)$`)

// BytesRead stops the trace and returns the number of bytes that were read from files below
// dir. If another thread interrupts a call in the trace, the call ends on a later line.
func (tr *Trace) BytesRead(dir string) (total int64) {
	tr.t.Helper()
	pending := map[string]bool{} // threads with an unfinished call for such a file
	for line := range strings.Lines(tr.Text()) {
		line = strings.TrimSpace(line)
		thread, _, _ := strings.Cut(line, " ")
		ours := strings.Contains(line, "<"+dir+"/")
		if strings.HasSuffix(line, "<unfinished ...>") {
			pending[thread] = ours
			continue
		}
		if strings.Contains(line, "resumed>") {
			ours = pending[thread]
			delete(pending, thread)
		}
		m := readCall.FindStringSubmatch(line)
		if !ours || m == nil {
			continue
		}
		if m[2] == "mmap" {
			tr.t.Errorf("the file is mapped, what is read of it can't be counted: %s", line)
		}
		n, err := strconv.ParseInt(m[3], 10, 64)
		check(tr.t, err)
		total += n
	}
	return total
}
