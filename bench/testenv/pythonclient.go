package testenv

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"
)

//go:embed pythonclient.py
var pythonClient string

// pythonClients are the clients of this machine, by program.
var pythonClients struct {
	sync.Mutex
	running map[string]*PythonClient
}

// PythonClient is a process of pythonclient.py, which runs commands of /usr/bin/openstack, /usr/bin/glance or swift.
type PythonClient struct {
	program string
	folder  string // for its files
	pid     int
	stdin   io.WriteCloser
}

// runPythonClient runs a command on this machine.
func runPythonClient(ctx context.Context, program string, env, args []string) (stdout, stderr string, err error) {
	p, err := installedPythonClient(program)
	if err != nil {
		return "", "", err
	}
	return p.Run(ctx, env, args...)
}

// Run runs a command in a process that has already imported the client.
func (p *PythonClient) Run(ctx context.Context, env []string, args ...string) (stdout, stderr string, err error) {
	dir, err := os.MkdirTemp(p.folder, "glimpse-client-")
	if err != nil {
		return "", "", err
	}
	defer os.RemoveAll(dir)
	vars := map[string]string{}
	for _, v := range env {
		name, value, _ := strings.Cut(v, "=")
		vars[name] = value
	}
	wd, err := os.Getwd()
	if err != nil {
		return "", "", err
	}
	request, err := json.Marshal(map[string]any{"env": vars, "args": args, "dir": wd})
	if err != nil {
		return "", "", err
	}
	if err := os.WriteFile(filepath.Join(dir, "request.json"), request, 0o600); err != nil {
		return "", "", err
	}
	if _, err := fmt.Fprintln(p.stdin, dir); err != nil {
		return "", "", err
	}
	code, err := p.waitForExitCode(ctx, filepath.Join(dir, "code"))
	if err != nil {
		return "", "", fmt.Errorf("%s did not end: %w", p.program, err)
	}
	out, outErr := os.ReadFile(filepath.Join(dir, "stdout"))
	text, errErr := os.ReadFile(filepath.Join(dir, "stderr"))
	if code != "0" {
		err = errors.New("exit status " + code)
	}
	return string(out), string(text), errors.Join(err, outErr, errErr)
}

// installedPythonClient starts the process at the first command.
func installedPythonClient(program string) (*PythonClient, error) {
	pythonClients.Lock()
	defer pythonClients.Unlock()
	if p := pythonClients.running[program]; p != nil {
		return p, nil
	}
	p, err := StartPythonClient("", program)
	if err == nil {
		if pythonClients.running == nil {
			pythonClients.running = map[string]*PythonClient{}
		}
		pythonClients.running[program] = p
	}
	return p, err
}

// StartPythonClient starts the process for a program. wrapper is a command that runs it on another machine, which has
// the same folder. Stop ends the process.
func StartPythonClient(folder, program string, wrapper ...string) (*PythonClient, error) {
	command := append(wrapper, "/usr/bin/python3", "-c", pythonClient, program)
	cmd := exec.CommandContext(context.Background(), command[0], command[1:]...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.Stderr = os.Stderr
	stdin, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, err
	}
	AtExit(func() {
		stdin.Close() // ends the process
		_ = cmd.Wait()
	})
	return &PythonClient{program, folder, cmd.Process.Pid, stdin}, nil
}

// waitForExitCode returns the content of the file as soon as it exists.
func (p *PythonClient) waitForExitCode(ctx context.Context, path string) (string, error) {
	for {
		b, err := os.ReadFile(path)
		if err == nil {
			return string(b), nil
		}
		if ended, _ := syscall.Wait4(p.pid, nil, syscall.WNOHANG, nil); ended == p.pid {
			return "", errors.New("the client process has ended")
		}
		select {
		case <-time.After(5 * time.Millisecond):
		case <-ctx.Done():
			return "", ctx.Err()
		}
	}
}
