// Package unixsocket creates unix sockets that only certain users can open.
package unixsocket

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"syscall"
)

// TempPattern matches the folders that a crash during Listen leaves beside the socket.
const TempPattern = ".socket-*"

// Listen creates a socket with these permissions, and with this group unless gid is -1. It replaces the socket of a
// process that has ended, but no other file. Closing the listener removes the socket.
func Listen(ctx context.Context, path string, mode os.FileMode, gid int) (net.Listener, error) {
	if err := removeStaleSocket(ctx, path); err != nil {
		return nil, err
	}
	// Other users must not connect before the permissions are set. Only this user can enter the folder.
	hidden, err := os.MkdirTemp(filepath.Dir(path), TempPattern)
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(hidden)
	made := filepath.Join(hidden, "s")
	ln, err := new(net.ListenConfig).Listen(ctx, "unix", made)
	if err != nil {
		return nil, err
	}
	ln.(*net.UnixListener).SetUnlinkOnClose(false)
	if gid != -1 {
		err = os.Chown(made, -1, gid)
	}
	if err == nil {
		err = os.Chmod(made, mode)
	}
	if err == nil {
		err = os.Rename(made, path)
	}
	if err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	return listener{ln, path}, nil
}

// listener removes its socket when it is closed.
type listener struct {
	net.Listener
	path string
}

func (l listener) Close() error {
	if err := l.Listener.Close(); err != nil {
		return err // the listener was already closed
	}
	return os.Remove(l.path)
}

func removeStaleSocket(ctx context.Context, path string) error {
	switch st, err := os.Lstat(path); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case st.Mode().Type() != fs.ModeSocket:
		return fmt.Errorf("%s exists and is not a socket", path)
	}
	other, err := new(net.Dialer).DialContext(ctx, "unix", path)
	switch {
	case err == nil:
		return errors.Join(fmt.Errorf("%s is in use by another process", path), other.Close())
	case !errors.Is(err, syscall.ECONNREFUSED): // another process may use the socket and be busy
		return err
	}
	return os.Remove(path)
}
