package testenv

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// Standalone implements the methods of testing.TB that this package needs, for programs that
// are not tests, and for servers that several tests share.
type Standalone struct {
	testing.TB // nil; all methods that are not defined below panic
	ctx        context.Context
	out        io.Writer
	dir        string
	folders    int
	cleanup    []func()
}

// abortError is the value with which Fatal and Skip panic.
type abortError struct {
	error
	skip bool
}

// RunStandalone runs fn and then the cleanup functions in reverse order. It returns the
// error of fn, or the one given to Fatal. dir must exist and contains all temporary folders.
func RunStandalone(ctx context.Context, dir string, out io.Writer, fn func(*Standalone) error) error {
	s := &Standalone{ctx: ctx, out: out, dir: dir}
	defer s.cleanUp()
	return s.Try(func() error { return fn(s) })
}

// Try returns the error of fn, or the one given to Fatal.
func (s *Standalone) Try(fn func() error) (err error) {
	defer func() {
		if r := recover(); r != nil {
			aborted, ok := r.(abortError)
			if !ok {
				panic(r)
			}
			err = aborted
		}
	}()
	return fn()
}

func (s *Standalone) cleanUp() {
	for _, fn := range slices.Backward(s.cleanup) {
		fn()
	}
}

// shared returns a function that returns the same server to all tests of the process. The first call starts the
// server, and Stop stops it.
func shared[S any](start func(t testing.TB) S) func(testing.TB) S {
	once := sync.OnceValues(func() (server S, err error) {
		dir, err := os.MkdirTemp("", "glimpse-server-")
		if err != nil {
			return server, err
		}
		AtExit(func() { _ = os.RemoveAll(dir) })
		if err := os.Chmod(dir, 0o755); err != nil { // some servers run as another user
			return server, err
		}
		s := &Standalone{ctx: context.Background(), out: os.Stderr, dir: dir}
		AtExit(s.cleanUp)
		err = s.Try(func() error { server = start(s); return nil })
		return server, err
	})
	return func(t testing.TB) S {
		t.Helper()
		server, err := once()
		if aborted := (abortError{}); errors.As(err, &aborted) && aborted.skip {
			t.Skip(err)
		}
		check(t, err)
		return server
	}
}

// check ends the test after an error.
func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Helper does nothing.
func (s *Standalone) Helper() {}

// Name differs for each call of RunStandalone, as it does for each test.
func (s *Standalone) Name() string { return fmt.Sprintf("%p", s) }

// Context returns the context of RunStandalone.
func (s *Standalone) Context() context.Context { return s.ctx }

// Cleanup registers a function that is called after fn.
func (s *Standalone) Cleanup(fn func()) { s.cleanup = append(s.cleanup, fn) }

// Log prints a line.
func (s *Standalone) Log(args ...any) {
	fmt.Fprintln(s.out, strings.TrimSuffix(fmt.Sprintln(args...), "\n"))
}

// Logf prints a line.
func (s *Standalone) Logf(format string, args ...any) { s.Log(fmt.Sprintf(format, args...)) }

// Fatal ends fn with an error.
func (s *Standalone) Fatal(args ...any) { panic(abortError{error: errors.New(fmt.Sprint(args...))}) }

// Fatalf ends fn with an error.
func (s *Standalone) Fatalf(format string, a ...any) {
	panic(abortError{error: fmt.Errorf(format, a...)})
}

// Error does the same as Fatal.
func (s *Standalone) Error(args ...any) { s.Fatal(args...) }

// Errorf does the same as Fatalf.
func (s *Standalone) Errorf(format string, a ...any) { s.Fatalf(format, a...) }

// Skip ends fn with an error, because a program is missing.
func (s *Standalone) Skip(args ...any) {
	panic(abortError{error: errors.New(fmt.Sprint(args...)), skip: true})
}

// TempDir creates a folder. The caller of RunStandalone deletes it.
func (s *Standalone) TempDir() string {
	s.folders++
	d := filepath.Join(s.dir, fmt.Sprint(s.folders))
	check(s, os.Mkdir(d, 0o755))
	return d
}
