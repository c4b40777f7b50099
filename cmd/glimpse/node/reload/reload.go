// Package reload carries glimpse serve --reload to a running node, and the result back.
package reload

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"glimpse/cmd/glimpse/node/listen"
	"glimpse/registry/base/unixsocket"
	"glimpse/registry/base/usertext"
)

const (
	reloadTime       = 2 * time.Minute // the longest wait for the result of a reload
	maxReloadMessage = 1 << 20
)

// Call requests a reload and its result.
type Call struct {
	Refusal string        // an error that the caller has found in the configuration: the node only reports it
	Result  chan<- Result // must have room for the result
}

// Result is the outcome of a reload.
type Result struct {
	Error    string   `json:"error"`    // "": the node uses the new configuration
	Warnings []string `json:"warnings"` // changes that are not in effect yet
}

// reloadSocket returns the abstract socket on which a node answers serve --reload. The operator API would not do: its
// address is in the file that may be broken, and it can require a certificate.
func reloadSocket(pid int) string { return fmt.Sprintf("@glimpse-reload-%d", pid) }

// Ask reloads the node with this process id, and returns the reason of a refusal. If the check of the
// configuration has failed, the node changes nothing, and only shows checkErr in its status.
func Ask(ctx context.Context, out io.Writer, pid int, checkErr error) error {
	if args, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)); pid <= 0 ||
		err == nil && !bytes.Contains(args, []byte("\x00serve")) {
		return fmt.Errorf("--reload: process %d is no node", pid)
	}
	ctx, cancel := context.WithTimeout(ctx, reloadTime)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "unix", reloadSocket(pid))
	if err == nil {
		defer conn.Close()
		defer context.AfterFunc(ctx, func() { conn.Close() })()
	}
	// Each user can take the name of an abstract socket.
	if err != nil || int(unixsocket.Peer(conn).Pid) != pid {
		if checkErr != nil {
			return checkErr
		}
		if err := syscall.Kill(pid, syscall.SIGHUP); err != nil {
			return fmt.Errorf("send SIGHUP to process %d: %w", pid, err)
		}
		_, err = fmt.Fprintln(out, "sent SIGHUP. This node can't report the result of a reload, so read its log")
		return err
	}
	refusal, result := "", Result{}
	if checkErr != nil {
		refusal = checkErr.Error()
	}
	err = json.NewEncoder(conn).Encode(refusal)
	if err == nil {
		err = json.NewDecoder(io.LimitReader(conn, maxReloadMessage)).Decode(&result)
	}
	switch {
	case checkErr != nil:
		return checkErr
	case err != nil:
		return fmt.Errorf("the node has not confirmed the reload. Run the command as root or as the node's user, "+
			"and read the node's log: %w", errors.Join(ctx.Err(), err))
	case result.Error != "":
		return errors.New(result.Error)
	}
	for _, w := range result.Warnings {
		fmt.Fprintln(out, "warning:", usertext.Line(w))
	}
	_, err = fmt.Fprintln(out, "the configuration was reloaded")
	return err
}

// Accept passes the calls of serve --reload to the node, until stop is called.
func Accept(ctx context.Context, log *slog.Logger) (_ <-chan Call, stop func()) {
	ln, err := new(net.ListenConfig).Listen(ctx, "unix", reloadSocket(os.Getpid()))
	if err != nil { // containers on the network of their host can have the same process id
		log.Info("serve --reload can't wait for this node, and sends SIGHUP instead", "error", err)
		return nil, func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	ln = listen.Retrying(ln, log)
	calls := make(chan Call)
	var running sync.WaitGroup
	running.Go(func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			answerReload(ctx, conn, calls)
		}
	})
	return calls, func() {
		cancel()
		ln.Close()
		running.Wait()
	}
}

// answerReload serves one caller. Like a signal, the socket is for root and for the node's own user.
func answerReload(ctx context.Context, conn net.Conn, calls chan<- Call) {
	defer conn.Close()
	//mutate:false cmd/tests/systest/node.TestOtherUserCannotReloadNode
	if uid := int(unixsocket.Peer(conn).Uid); uid != 0 && uid != os.Geteuid() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, reloadTime)
	defer cancel()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	result := make(chan Result, 1)
	call := Call{Result: result}
	if json.NewDecoder(io.LimitReader(conn, maxReloadMessage)).Decode(&call.Refusal) != nil {
		return
	}
	for {
		select {
		case calls <- call:
			calls = nil
		case r := <-result:
			_ = json.NewEncoder(conn).Encode(r) // the caller may have left
			return
		case <-ctx.Done():
			return
		}
	}
}
