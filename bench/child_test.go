package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"testing"
	"time"
)

// TestMain lets runInChild use the test binary.
func TestMain(m *testing.M) {
	name := os.Getenv(workloadVariable)
	if name == "" {
		os.Exit(m.Run())
	}
	workloads = []workloadKind{
		{"crashes", func(*workload) error { go panic("crash"); select {} }},
		{"hangs", func(*workload) error { time.Sleep(time.Hour); return nil }},
		{"fails", func(*workload) error { return errors.New("unknown key\na.b") }},
		{"works", func(l *workload) error {
			l.reportConfig("node", "a=b")
			l.reportValue("failed requests", 3, "", 0)
			return nil
		}},
	}
	if err := runAsChild(context.Background(), os.Stdout, options{}, name); err != nil {
		fmt.Fprintln(os.Stderr, errorPrefix+err.Error())
		os.Exit(1)
	}
}

func TestCrashOrHangEndsOnlyOneWorkload(t *testing.T) {
	run := func(name string, limit time.Duration) (*workloadResult, error) {
		r := &workloadResult{Name: name}
		return r, runInChild(t.Context(), io.Discard, options{dir: t.TempDir(), limit: limit}, nil, r)
	}
	if _, err := run("crashes", time.Hour); err == nil {
		t.Error("a crash is no failure")
	}
	if _, err := run("hangs", 100*time.Millisecond); err == nil {
		t.Error("a hang is no failure")
	}
	r, err := run("works", time.Hour)
	if err != nil || len(r.MissedGoals()) != 1 || len(r.Configs) != 1 {
		t.Errorf("%+v, %v", r, err)
	}
}
