package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

	"glimpse/bench/testenv"
)

type daemonCmd struct{ startCmd }

// reportFD is the file descriptor of the pipe to the start command.
const reportFD = 3

// Run runs the servers until the process is interrupted.
func (d daemonCmd) Run(ctx context.Context, log io.Writer) error {
	syscall.CloseOnExec(reportFD) // the servers must not inherit the pipe
	pipe := os.NewFile(reportFD, "report")
	defer pipe.Close()
	err := d.lockAndServe(ctx, log, pipe)
	if err != nil {
		// The start command may have ended. The log also contains the error.
		_ = json.NewEncoder(pipe).Encode(report{Failed: err.Error()})
	}
	return err
}

func (d daemonCmd) lockAndServe(ctx context.Context, log, pipe io.Writer) error {
	f, err := os.OpenFile(d.pid(), os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return err
	}
	defer f.Close() // releases the lock
	if err := lockFile(f); err != nil {
		return err
	}
	if err := d.removeData(f); err != nil {
		return err
	}
	fmt.Fprintln(f, os.Getpid())
	err = errors.Join(
		os.Truncate(d.log(), 0),
		os.Mkdir(d.data(), 0o755),
		os.Setenv("TMPDIR", d.data()), // testenv creates its files in this folder
	)
	if err != nil {
		return err
	}
	return d.runServers(ctx, log, pipe)
}

type startResult struct {
	originServer
	stores []store
	err    error
}

// runServers starts all servers at the same time. Each has a goroutine that also stops it.
func (d daemonCmd) runServers(ctx context.Context, log, pipe io.Writer) error {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer func() {
		cancel()
		wg.Wait()
		testenv.Stop()
	}()
	wanted := slices.DeleteFunc(slices.Clone(servers), func(s originServer) bool { return len(d.Only) > 0 && !slices.Contains(d.Only, s.name) })
	results := make(chan startResult, len(wanted))
	for _, s := range wanted {
		wg.Go(func() {
			if err := d.runServer(ctx, log, s, results); err != nil {
				results <- startResult{originServer: s, err: err}
			}
		})
	}
	var r report
	found := map[string][]store{}
	for range wanted {
		got := <-results
		if got.err != nil {
			fmt.Fprintf(log, "%s: %v\n", got.name, got.err)
			why, _, _ := strings.Cut(got.err.Error(), "\n")
			r.LeftOut = append(r.LeftOut, fmt.Sprintf("not available: %s (%s)", got.name, why))
		}
		found[got.name] = got.stores
	}
	if ctx.Err() != nil {
		return errors.New("interrupted")
	}
	return d.reportAndWait(ctx, r, found, pipe)
}

// runServer runs a server until ctx ends, and sends the result of the start, unless it returns an error.
func (d daemonCmd) runServer(ctx context.Context, log io.Writer, s originServer, results chan<- startResult) error {
	dir := filepath.Join(d.data(), s.name)
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	return testenv.RunStandalone(ctx, dir, log, func(t *testenv.Standalone) error {
		results <- startResult{originServer: s, stores: s.start(t)}
		<-ctx.Done()
		return nil
	})
}

// reportAndWait writes the configuration, reports the success, and waits for the end of ctx.
func (d daemonCmd) reportAndWait(ctx context.Context, r report, found map[string][]store, pipe io.Writer) error {
	text, err := d.configuration(found)
	if err != nil {
		return errors.New(strings.Join(append(r.LeftOut, err.Error()), "\n"))
	}
	if err := os.WriteFile(d.config(), []byte(text), 0o600); err != nil {
		return err
	}
	_ = json.NewEncoder(pipe).Encode(r) // the start command may have ended
	<-ctx.Done()
	return nil
}
