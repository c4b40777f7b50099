package commands

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"

	"golang.org/x/sys/unix"
)

// TestMain lets the tests start this program as glimpse, or as a process that prints the
// meaning of each signal.
func TestMain(m *testing.M) {
	if os.Getenv("RUN_GLIMPSE") != "" {
		Main(Build{Version: version})
	}
	if os.Getenv("PRINT_SIGNALS") == "" {
		testenv.ClearSettings()
		code := m.Run()
		testenv.Stop()
		os.Exit(code)
	}
	s := handleSignals(context.Background())
	fmt.Println("started")
	for range 2 {
		select {
		case <-s.reload:
			fmt.Println("reload")
		case <-s.drain.Done():
			fmt.Println("drain")
			<-s.abort.Done()
			fmt.Println("cut")
			os.Exit(0)
		}
	}
}

// startPrinter starts the process and returns a function that compares its next line.
func startPrinter(t *testing.T, attr *syscall.SysProcAttr, files ...*os.File) (cmd *exec.Cmd, next func(want string)) {
	t.Helper()
	cmd = exec.Command(os.Args[0])
	cmd.Env, cmd.SysProcAttr, cmd.ExtraFiles = append(os.Environ(), "PRINT_SIGNALS=1"), attr, files
	out, err := cmd.StdoutPipe()
	testkit.Must(t, err)
	testkit.Must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	lines := bufio.NewReader(out)
	next = func(want string) {
		t.Helper()
		if got, err := lines.ReadString('\n'); strings.TrimSpace(got) != want {
			t.Fatalf("%q %v, want %q", got, err, want)
		}
	}
	next("started")
	return cmd, next
}

func TestHangUpReloadsNode(t *testing.T) {
	cmd, next := startPrinter(t, &syscall.SysProcAttr{Setsid: true})
	_ = cmd.Process.Signal(syscall.SIGHUP)
	next("reload")
	_ = cmd.Process.Signal(syscall.SIGTERM)
	next("drain")
	_ = cmd.Process.Signal(syscall.SIGHUP) // must not cancel running transfers
	_ = cmd.Process.Signal(syscall.SIGTERM)
	next("cut")
}

// A node in the foreground must not continue after its terminal window is closed.
func TestNodeStopsWhenTerminalIsClosed(t *testing.T) {
	// Without this, the child would ignore the signal if nohup has started the tests.
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	defer signal.Stop(hangups)
	terminal, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skip(err)
	}
	defer terminal.Close()
	number, err := unix.IoctlGetInt(int(terminal.Fd()), unix.TIOCGPTN)
	testkit.Must(t, err)
	testkit.Must(t, unix.IoctlSetPointerInt(int(terminal.Fd()), unix.TIOCSPTLCK, 0))
	end, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	testkit.Must(t, err)
	cmd, next := startPrinter(t, &syscall.SysProcAttr{Setsid: true, Setctty: true, Ctty: 3}, end)
	end.Close()
	_ = cmd.Process.Signal(syscall.SIGHUP)
	next("reload")
	terminal.Close()
	next("drain")
}
