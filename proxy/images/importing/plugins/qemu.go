package plugins

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"time"

	"glimpse/registry/base/pause"
	"glimpse/registry/base/vfs/gate"
	"glimpse/registry/image"

	"golang.org/x/sys/unix"
)

// Limits of qemu-img.
const (
	maxMemory = 2 << 30 // address space; qemu-img needs much more of it than memory
	// cpuPerGiB is about ten times the usual CPU time for a compressed image.
	cpuPerGiB = 30 * time.Second
	minCPU    = time.Minute
	// waitFactor is the ratio of the time limit to the CPU limit.
	waitFactor = 20
)

// The programs of the conversion.
const (
	qemuImg = "qemu-img"
	prlimit = "prlimit"
)

func findPrograms() error {
	for program, source := range map[string]string{qemuImg: "qemu-utils", prlimit: "util-linux"} {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("%s is not installed; install the package %s", program, source)
		}
	}
	return nil
}

// runConversion converts in to out and returns the size of out. size is the virtual size.
func (p *Pipeline) runConversion(ctx context.Context, in, out *os.File, format string, size int64) (int64, error) {
	cpu := minCPU + time.Duration(size>>30)*cpuPerGiB
	ctx, cancel := context.WithTimeout(ctx, waitFactor*cpu)
	defer cancel()
	// The child has the files as descriptors 3 and 4. The options name the driver, so that
	// qemu-img does not detect the format again. An empty backing file opens none.
	source := "driver=" + qemuFormats[format] + ",file.driver=file,file.filename=/dev/fd/3"
	if format == "qcow2" {
		source += ",backing="
	}
	cmd := exec.CommandContext(ctx, prlimit, fmt.Sprintf("--cpu=%.0f:%.0f", cpu.Seconds(), cpu.Seconds()+5), fmt.Sprintf("--as=%d", int64(maxMemory)),
		fmt.Sprintf("--fsize=%d", size+size/64+64<<20), "--nofile=64", "--core=0", "--",
		qemuImg, "convert", "--image-opts", source, "-O", qemuFormats[p.config.ConvertTo], "/dev/fd/4")
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "LC_ALL=C", "MALLOC_ARENA_MAX=2"}
	cmd.ExtraFiles = []*os.File{in, out}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.WaitDelay = time.Second
	var text shortText
	cmd.Stderr = &text
	if err := p.runProgram(ctx, cmd); gate.HasLeft(err) {
		return 0, p.fileError(ctx, err)
	} else if err != nil {
		return 0, p.conversionError(ctx, err, string(text))
	}
	var info os.FileInfo
	err := p.folder.DoLong(ctx, func() (err error) { // NFS first sends the unwritten data
		info, err = out.Stat()
		return err
	}, nil)
	if err != nil {
		return 0, p.fileError(ctx, err)
	}
	return info.Size(), p.checkSize(info.Size())
}

// killTime limits the wait for a killed program. No signal ends one that waits for a silent disk.
const killTime = 10 * time.Second

// runProgram runs a command that the end of ctx kills.
func (p *Pipeline) runProgram(ctx context.Context, cmd *exec.Cmd) error {
	wait, leave := context.WithCancel(context.WithoutCancel(ctx))
	defer leave()
	defer context.AfterFunc(ctx, func() {
		_ = pause.For(wait, killTime) // leave ends the pause
		leave()
	})()
	return p.folder.DoLong(wait, func() error {
		runtime.LockOSThread() // the signal comes when the thread that started the child ends
		defer runtime.UnlockOSThread()
		return cmd.Run()
	}, nil)
}

// conversionError returns the error for the user. Only the log has the output of qemu-img, which may quote the image.
func (p *Pipeline) conversionError(ctx context.Context, err error, text string) error {
	cause := context.Cause(ctx)
	if cause != nil && !errors.Is(cause, context.DeadlineExceeded) {
		return cause
	}
	p.config.Log.Warn("qemu-img could not convert an image", "error", err, "output", text)
	if strings.Contains(strings.ToLower(text), syscall.ENOSPC.Error()) {
		return p.fileError(ctx, syscall.ENOSPC)
	}
	exit, _ := errors.AsType[*exec.ExitError](err)
	switch signal := endingSignal(exit); {
	case cause != nil, signal == syscall.SIGXCPU:
		return image.Errorf(image.Invalid, "The conversion needs too much time. Convert the image with qemu-img before the import.")
	case signal == syscall.SIGXFSZ:
		return image.Errorf(image.TooLarge, "The converted image is too large.")
	}
	return image.Errorf(image.Invalid, "The image can't be converted: its data is damaged, or it uses unusual features. Check it with qemu-img check.")
}

// endingSignal returns the signal that ended a process, or -1.
func endingSignal(exit *exec.ExitError) syscall.Signal {
	if exit == nil {
		return -1
	}
	status, ok := exit.Sys().(syscall.WaitStatus)
	if !ok {
		return -1
	}
	return status.Signal()
}

// shortText keeps the beginning of a program's output.
type shortText []byte

func (s *shortText) Write(p []byte) (int, error) {
	*s = append(*s, p[:min(len(p), 500-len(*s))]...)
	return len(p), nil
}

// spaceInterval is the time between two checks. A disk writes less in it than the space that stays free.
const spaceInterval = time.Second

// hasSpace reports whether the disk has space left for the cache and the database: 5 %, but at most 10 GiB.
func hasSpace(dir string) bool {
	var st unix.Statfs_t
	if unix.Statfs(dir, &st) != nil {
		return true // the next write reports the error
	}
	size := uint64(st.Bsize)
	return st.Bavail*size >= min(st.Blocks*size/20, 10<<30)
}

// watchSpace returns a context that ends when the disk is almost full or silent. stop waits for the end of the checks.
func (p *Pipeline) watchSpace(parent context.Context) (ctx context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(parent)
	check := func(context.Context) {
		fits, err := p.folder.Get(ctx, func() (bool, error) { return p.hasSpace(p.config.WorkDir), nil }, nil)
		switch {
		case err != nil:
			cancel(p.fileError(ctx, err))
		//mutate:false TestConversionLeavesSpaceOnDisk
		case !fits:
			cancel(errNoSpace)
		}
	}
	check(ctx)
	end := pause.Every(ctx, spaceInterval, check)
	return ctx, func() {
		cancel(nil)
		end()
	}
}
