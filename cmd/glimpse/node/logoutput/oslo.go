package logoutput

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"time"
)

// OsloLines replaces the time and the level in each line of a slog.TextHandler with the prefix of oslo.log, which
// collectors expect from OpenStack.
type OsloLines struct{ To io.Writer }

func (o OsloLines) Write(line []byte) (int, error) {
	_, rest, _ := bytes.Cut(line, []byte("level="))
	level, rest, _ := bytes.Cut(rest, []byte(" "))
	if string(level) == "WARN" {
		level = []byte("WARNING")
	}
	now := time.Now().Format("2006-01-02 15:04:05.000")
	_, err := fmt.Fprintf(o.To, "%s %d %s glimpse [-] %s", now, os.Getpid(), level, rest)
	return len(line), err
}
