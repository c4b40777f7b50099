package hostdisk

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"time"

	"glimpse/registry/base/pause"
	"glimpse/registry/base/unixsocket"

	"github.com/gofrs/flock"
)

const (
	// socketName is a socket in the folder. It sends Store.Activities as JSON. A file would be outdated on a full disk,
	// and would not show that the process hangs.
	socketName = "state.sock"
	// AnswerTimeout is the time after which a process that does not answer counts as hanging.
	AnswerTimeout = 5 * time.Second
	maxAnswer     = 16 << 20
)

// Errors of AskActivities.
var (
	ErrNotRunning = errors.New("no process uses the folder")
	ErrNoSocket   = errors.New("the process does not report its reads; it may be starting, or have an earlier version")
	ErrHangs      = errors.New("the process does not answer")
)

// socketPath works for folders with long names: the path of a socket has at most 107 bytes.
func socketPath(folder *os.File) string {
	return fmt.Sprintf("/proc/self/fd/%d/%s", folder.Fd(), socketName)
}

// Publish shows the state of the disks to operators until the store closes: through AskActivities, and in reports to
// the nodes. Its failures don't affect the disks.
func (s *Store) Publish() {
	s.tasks.Go(s.keepReporting)
	s.tasks.Go(func() {
		warned := false
		for err := s.serveActivities(); s.ctx.Err() == nil; err = s.serveActivities() {
			if !warned {
				s.config.Log.Warn("glimpse disks can't show the waiting reads", "error", err)
			}
			warned = true
			_ = pause.For(s.ctx, fullTime)
		}
	})
}

func (s *Store) serveActivities() error {
	if s.ctx.Err() != nil {
		return ErrClosed
	}
	folder, err := os.Open(s.config.Folder)
	if err != nil {
		return err
	}
	defer folder.Close()
	ln, err := unixsocket.Listen(s.ctx, socketPath(folder), 0o600, -1)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(s.ctx)
	closed := make(chan struct{})
	context.AfterFunc(ctx, func() { _ = ln.Close(); close(closed) })
	defer func() { cancel(); <-closed }() // the listener needs the open folder to remove its socket
	for {
		conn, err := ln.Accept()
		if err != nil {
			return err
		}
		_ = conn.SetDeadline(time.Now().Add(time.Second))
		_ = json.NewEncoder(conn).Encode(s.Activities()) // the reader notices a cut answer
		_ = conn.Close()
	}
}

// AskActivities returns Store.Activities of the process that uses a folder.
func AskActivities(ctx context.Context, dir string) (all map[string]Activity, err error) {
	folder, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	defer folder.Close()
	conn, err := new(net.Dialer).DialContext(ctx, "unix", socketPath(folder))
	if err != nil {
		return nil, explainSilence(dir)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(AnswerTimeout))
	switch err := json.NewDecoder(io.LimitReader(conn, maxAnswer)).Decode(&all); {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, ErrHangs
	case err != nil: // the process has ended meanwhile
		return nil, explainSilence(dir)
	}
	return all, nil
}

// explainSilence takes the lock of a folder for a moment. A process that starts meanwhile waits for it.
func explainSilence(dir string) error {
	lock := flock.New(filepath.Join(dir, "lock"), flock.SetFlag(os.O_RDONLY))
	defer lock.Close()
	switch isFree, err := lock.TryRLock(); {
	case isFree, errors.Is(err, os.ErrNotExist):
		return ErrNotRunning
	case err != nil:
		return err
	}
	return ErrNoSocket
}
