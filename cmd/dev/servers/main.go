// Command servers runs real image stores on loopback to try a Glimpse node with them. It
// uses the same servers as the tests. All their files are in one folder, together with a
// configuration for a node that uses all of them.
//
// Guarantees:
//
//   - Each folder has at most one daemon, and the servers stop with their daemon.
//   - The kernel releases the lock of a killed daemon, so the next start works.
//   - The stop command never signals another process.
//
// The images in the stores are deleted when the daemon stops.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/alecthomas/kong"
)

type cli struct {
	Start  startCmd  `cmd:"" help:"Start all installed servers and print a configuration for a node."`
	Stop   stopCmd   `cmd:"" help:"Stop the servers and delete their data."`
	Daemon daemonCmd `cmd:"" hidden:""`
}

type folder struct {
	Dir string `help:"Folder for the servers. It must be new, empty, or created by this command." default:"glimpse-servers" type:"path"`
}

func (f folder) pid() string    { return filepath.Join(f.Dir, "servers.pid") }
func (f folder) log() string    { return filepath.Join(f.Dir, "servers.log") }
func (f folder) data() string   { return filepath.Join(f.Dir, "servers.data") }
func (f folder) config() string { return filepath.Join(f.Dir, "glimpse.yaml") }

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	var c cli
	k := kong.Parse(&c, kong.Name("servers"), kong.UsageOnError(),
		kong.Description("Run real image stores on loopback to try a Glimpse node with them."),
		kong.BindTo(ctx, (*context.Context)(nil)), kong.BindTo(os.Stdout, (*io.Writer)(nil)))
	if err := k.Run(); err != nil {
		fmt.Fprintln(os.Stderr, "servers:", err)
		os.Exit(1)
	}
}

type startCmd struct {
	folder
	Binary string   `help:"Glimpse binary that will use the stores." default:"bin/glimpse" type:"path"`
	Only   []string `help:"Start only these servers: ${enum}." enum:"swift,versitygw,radosgw,ceph,nginx" placeholder:"NAME,..."`
}

// report is the message of the daemon to the start command when the start has succeeded or failed.
type report struct {
	LeftOut []string
	Failed  string
}

// Run starts the daemon and waits for its report. An interrupt also stops the daemon.
func (s startCmd) Run(ctx context.Context, out io.Writer) error {
	if err := s.checkFolder(); err != nil {
		return err
	}
	cmd, said, err := s.startDaemon(ctx)
	if err != nil {
		return err
	}
	defer said.Close()
	fmt.Fprintln(out, "Starting the servers, which takes up to a minute.")
	defer context.AfterFunc(ctx, func() { _ = cmd.Process.Signal(syscall.SIGTERM) })() // the daemon may have ended
	var r report
	if json.NewDecoder(said).Decode(&r) != nil {
		r.Failed = "the servers were killed during the start; see " + s.log()
	}
	if r.Failed != "" {
		_ = cmd.Wait() // the report already contains the error
		return errors.New(r.Failed)
	}
	for _, l := range r.LeftOut {
		fmt.Fprintln(out, l)
	}
	text, err := os.ReadFile(s.config())
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(out, `
%[1]s
This configuration is in %[2]s. To use it, run these commands in two terminals:
  %[3]s serve --config %[2]s
  %[3]s store check --config %[2]s
To stop the servers (process %[4]d) and delete their images:
  %[5]s stop --dir %[6]s
`, text, s.config(), s.Binary, cmd.Process.Pid, os.Args[0], s.Dir)
	return err
}

// checkFolder refuses a folder with other files, because the stop command could delete them.
func (s startCmd) checkFolder() error {
	if err := os.MkdirAll(s.Dir, 0o755); err != nil {
		return err
	}
	entries, err := os.ReadDir(s.Dir)
	if err != nil {
		return err
	}
	if _, err := os.Stat(s.pid()); errors.Is(err, fs.ErrNotExist) && len(entries) > 0 {
		return fmt.Errorf("%s contains other files; choose a new or empty folder with --dir", s.Dir)
	}
	return nil
}

// startDaemon starts the daemon in its own session: it survives the end of the terminal, and reports through a pipe.
func (s startCmd) startDaemon(ctx context.Context) (*exec.Cmd, *os.File, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, nil, err
	}
	log, err := os.OpenFile(s.log(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, nil, err
	}
	defer log.Close()
	said, says, err := os.Pipe()
	if err != nil {
		return nil, nil, err
	}
	defer says.Close()
	args := []string{"daemon", "--dir", s.Dir, "--binary", s.Binary}
	for _, name := range s.Only {
		args = append(args, "--only", name)
	}
	cmd := exec.CommandContext(context.WithoutCancel(ctx), self, args...)
	cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = log, log, []*os.File{says}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		said.Close()
		return nil, nil, err
	}
	return cmd, said, nil
}
