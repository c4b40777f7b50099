package systest

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// commandRunner runs glimpse pull and glimpse push with an endpoint.
type commandRunner struct {
	t        *testing.T
	endpoint string
	env      []string
	program  string // "": the current version
}

// run returns the exit code, standard output and standard error.
func (p commandRunner) run(args ...string) (code int, out, said string) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), testenv.Limit)
	defer cancel()
	cmd := p.command(ctx, args...)
	var o, e bytes.Buffer
	cmd.Stdout, cmd.Stderr = &o, &e
	err := cmd.Run()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		p.t.Fatal(err)
	}
	return cmd.ProcessState.ExitCode(), o.String(), e.String()
}

func (p commandRunner) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, cmp.Or(p.program, testenv.Binary(p.t)), args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	for _, v := range testenv.Environ() {
		if !strings.HasPrefix(v, "OS_") {
			cmd.Env = append(cmd.Env, v)
		}
	}
	if p.endpoint != "" {
		cmd.Env = append(cmd.Env, "OS_IMAGE_ENDPOINT="+p.endpoint)
	}
	cmd.Env = append(cmd.Env, p.env...)
	return cmd
}

// mustRun fails the test if the command fails. It returns standard output and standard
// error.
func (p commandRunner) mustRun(args ...string) (out, said string) {
	p.t.Helper()
	code, out, said := p.run(args...)
	if code != 0 {
		p.t.Fatalf("%v ended with %d: %s", args, code, said)
	}
	return out, said
}

// checkOutput compares standard output, which is a pipe, with a file. It keeps neither in memory: under the race
// detector, a large buffer stops this process for seconds, and with it the proxies of other tests.
func (p commandRunner) checkOutput(file string, args ...string) {
	p.t.Helper()
	want, err := os.Open(file)
	testkit.Must(p.t, err)
	defer want.Close()
	ctx, cancel := context.WithTimeout(p.t.Context(), testenv.Limit)
	defer cancel()
	cmd := p.command(ctx, args...)
	var said bytes.Buffer
	cmd.Stderr = &said
	got, err := cmd.StdoutPipe()
	testkit.Must(p.t, err)
	testkit.Must(p.t, cmd.Start())
	difference := compareStreams(want, got)
	got.Close() // after a difference, the command must not wait for a reader
	if err := errors.Join(difference, cmd.Wait()); err != nil {
		p.t.Errorf("%v: %v: %s", args, err, &said)
	}
}

// sparse writes a file with data in every third part. It returns the number of data bytes.
func sparse(t *testing.T, file string, size int64) (data int64) {
	t.Helper()
	f, err := os.Create(file)
	testkit.Must(t, err)
	defer f.Close()
	testkit.Must(t, f.Truncate(size))
	b := make([]byte, 5<<20)
	for off := int64(0); off < size; off += 15 << 20 {
		b := b[:min(int64(len(b)), size-off)]
		_, err := testkit.Data(t).Read(b)
		testkit.Must(t, err)
		_, err = f.WriteAt(b, off)
		testkit.Must(t, err)
		data += int64(len(b))
	}
	return data
}

// allocated returns the disk space of a file.
func allocated(t *testing.T, file string) int64 {
	t.Helper()
	st, err := os.Stat(file)
	testkit.Must(t, err)
	return st.Sys().(*syscall.Stat_t).Blocks * 512
}

// checkUntouched fails the test if a pull has changed the file.
func checkUntouched(t *testing.T, file string) {
	t.Helper()
	left, err := filepath.Glob(file + "?*")
	testkit.Must(t, err)
	if len(left) > 0 {
		t.Errorf("remaining files: %v", left)
	}
}

func TestPullFromOneNode(t *testing.T) {
	t.Parallel()
	n := testenv.Glimpse(t)
	a, dir := on(t, n.API), t.TempDir()
	in, out := filepath.Join(dir, "in"), filepath.Join(dir, "out")
	data := sparse(t, in, 100<<20+777)
	id := a.create("pulled", "raw")
	a.upload(id, in)
	p := commandRunner{t: t, endpoint: n.URL("")}
	_, said := p.mustRun("pull", "pulled", out)
	t.Log(said)
	checkEqualFiles(t, in, out)
	checkUntouched(t, out)
	if got := allocated(t, out); got > data+data/4 {
		t.Errorf("%d bytes on disk, %d are data", got, data)
	}
	if !strings.Contains(said, "all chunks are correct") {
		t.Error(said)
	}
	if sent := readMetric(t, n, `glimpse_sent_bytes_total{tier="memory"}`) + readMetric(t, n, `glimpse_sent_bytes_total{tier="origin"}`) + readMetric(t, n, `glimpse_sent_bytes_total{tier="disk"}`); sent > float64(data)*2 {
		t.Errorf("%.0f bytes were sent for %d of data", sent, data) // the node sends whole chunks
	}
	p.checkOutput(in, "pull", "-q", id, "-")
	// An existing file is replaced.
	testkit.Must(t, os.WriteFile(out, []byte("before"), 0o600))
	if _, said := p.mustRun("pull", "--verify-hash", id, out); !strings.Contains(said, "sha512 is correct") {
		t.Error(said)
	}
	checkEqualFiles(t, in, out)
}

func checkEqualFiles(t *testing.T, want, got string) {
	t.Helper()
	a, err := os.Open(want)
	testkit.Must(t, err)
	defer a.Close()
	b, err := os.Open(got)
	testkit.Must(t, err)
	defer b.Close()
	testkit.Must(t, compareStreams(a, b))
}
