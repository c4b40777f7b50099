package main

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"os"
	"time"
)

// addOsloFile returns a log that also appends its lines to a file, in the form that collectors expect from OpenStack.
// The node also works without this file, so an error is only a warning.
func addOsloFile(log *slog.Logger, level slog.Leveler, path string) (_ *slog.Logger, closeFile func()) {
	// The collector is another user. With O_APPEND, logrotate can truncate the file at any time.
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		log.Warn("the log does not reach log.oslo_file", "error", err)
		return log, func() {}
	}
	text := slog.NewTextHandler(osloLines{f}, &slog.HandlerOptions{Level: level, ReplaceAttr: durationsInSeconds})
	return slog.New(slog.NewMultiHandler(log.Handler(), text)), func() { f.Close() }
}

// osloLines replaces the time and the level in each line of a slog.TextHandler with the prefix of oslo.log.
type osloLines struct{ w io.Writer }

func (o osloLines) Write(line []byte) (int, error) {
	_, rest, _ := bytes.Cut(line, []byte("level="))
	level, rest, _ := bytes.Cut(rest, []byte(" "))
	if string(level) == "WARN" {
		level = []byte("WARNING")
	}
	now := time.Now().Format("2006-01-02 15:04:05.000")
	_, err := fmt.Fprintf(o.w, "%s %d %s glimpse [-] %s", now, os.Getpid(), level, rest)
	return len(line), err
}
