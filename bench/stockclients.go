package main

import (
	"bufio"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"time"

	"glimpse/bench/testenv"
)

//go:embed stockclients.py
var stockClientsProgram string

// stockClients are glanceclients. They have started, so that a measurement does not contain Python's imports.
type stockClients struct {
	cmd   *exec.Cmd
	in    io.Writer
	out   *bufio.Reader
	count int
}

// stockResult is the result of one client.
type stockResult struct {
	Begun    bool // a server has begun to send the data
	Error    string
	Attempts int
	CPU      float64 // seconds
	MiB      float64 // the peak of its memory
}

// startStockClients starts the clients that belong to a release of Glance.
func (l *workload) startStockClients(of *testenv.GlanceRelease, in *testenv.Namespace, endpoint, id string, count int) *stockClients {
	command := of.Command(l, "/usr/bin/python3", "-c", stockClientsProgram, endpoint, id, strconv.Itoa(count))
	cmd := exec.CommandContext(l.ctx, command[0], command[1:]...)
	cmd.Env, cmd.Stderr = append(os.Environ(), "no_proxy=*"), os.Stderr
	stdin, err := cmd.StdinPipe()
	l.check(err)
	stdout, err := cmd.StdoutPipe()
	l.check(err)
	l.check(inNamespace(in, cmd.Start))
	l.Cleanup(func() { stdin.Close(); cmd.Wait() })
	c := &stockClients{cmd, stdin, bufio.NewReader(stdout), count}
	_, err = c.out.ReadString('\n')
	l.check(err)
	return c
}

// download starts one client after each pause, and waits for all.
func (c *stockClients) download(pause time.Duration) (all []stockResult, err error) {
	if _, err := fmt.Fprintln(c.in, pause.Seconds()); err != nil {
		return nil, err
	}
	all = make([]stockResult, c.count)
	lines := json.NewDecoder(c.out)
	for i := range all {
		if err := lines.Decode(&all[i]); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// downloadAll starts all clients at once, and returns their CPU time. Each client must succeed.
func (c *stockClients) downloadAll() (cpu float64, err error) {
	all, err := c.download(0)
	for _, r := range all {
		if cpu += r.CPU; r.Error != "" {
			err = errors.New(r.Error)
		}
	}
	return cpu, err
}
