package commands

import (
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/node/logoutput"
)

// nodeLog is the log of a running node, which never waits for its readers.
type nodeLog struct {
	*slog.Logger
	stderr, oslo *logoutput.Queue // oslo is nil without file
	file         *logoutput.File
}

// openNodeLog only warns if log.oslo_file can't be opened, because the node also works without this file.
func openNodeLog(c config.Log, level slog.Leveler, recent io.Writer) *nodeLog {
	// Go would end the process when the reader of standard error ends.
	// Unlike Ignore, this does not reach child processes.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	l := &nodeLog{}
	l.stderr = l.newQueue(os.Stderr, "standard error")
	l.Logger = newLog(c, level, io.MultiWriter(recent, l.stderr))
	if c.OsloFile == "" {
		return l
	}
	file, err := logoutput.OpenFile(c.OsloFile)
	if err != nil {
		l.Warn("the log does not reach log.oslo_file", "error", err)
		return l
	}
	l.file, l.oslo = file, l.newQueue(file, "log.oslo_file")
	text := newLog(config.Log{}, level, logoutput.OsloLines{To: l.oslo})
	l.Logger = slog.New(slog.NewMultiHandler(l.Handler(), text.Handler()))
	return l
}

func (l *nodeLog) newQueue(to io.Writer, name string) *logoutput.Queue {
	return logoutput.NewQueue(to, func(lines int64) {
		l.Warn("lines of the log were dropped, because the output did not take them", "output", name, "lines", lines)
	})
}

func (l *nodeLog) dropped() int64 {
	if l.oslo == nil {
		return l.stderr.Dropped()
	}
	return l.stderr.Dropped() + l.oslo.Dropped()
}

// close writes the remaining lines. If standard error hangs, it ends the process: main could not print the result.
func (l *nodeLog) close(result error) {
	if l.oslo != nil && l.oslo.Close() {
		_ = l.file.Close() // nobody could read the error
	}
	if !l.stderr.Close() && result != nil {
		os.Exit(exitCode(result))
	}
}
