package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"

	"glimpse/bench/testenv"
)

// workload provides the environment for a measurement: options, output, and servers that
// stop at the end.
type workload struct {
	*testenv.Standalone
	options
	ctx    context.Context
	out    io.Writer
	result *workloadResult
}

// runWorkload runs a workload in its own folder. It adds the measurements to result.
func runWorkload(ctx context.Context, out io.Writer, o options, result *workloadResult, row func(*workload) error) (err error) {
	dir, err := os.MkdirTemp(o.dir, "row-")
	if err != nil {
		return err
	}
	if err := os.Chmod(dir, 0o755); err != nil {
		return err
	}
	o.dir = dir
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	return testenv.RunStandalone(ctx, dir, out, func(s *testenv.Standalone) error {
		if o.release != "" {
			o.binary = testenv.BuildRelease(s, o.release).Binary
		}
		return row(&workload{s, o, ctx, out, result})
	})
}

func (l *workload) printLine(line string) { fmt.Fprintln(l.out, line) }

// check ends the workload after an error. Only the goroutine of the workload may call it.
func (l *workload) check(err error) {
	if err != nil {
		_, file, line, _ := runtime.Caller(1)
		l.Fatalf("%s:%d: %w", filepath.Base(file), line, err)
	}
}

// run runs a command and returns its standard output.
func (l *workload) run(name string, args ...string) string { return testenv.Run(l, nil, name, args...) }

// newImageFile creates a file of random data.
func (l *workload) newImageFile(size int64) string {
	name := filepath.Join(l.TempDir(), "image")
	l.check(writeRandom(name, size))
	return name
}
