package main

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
)

// A run with a time limit starts each test binary several times, with a batch of tests each. No test is interrupted, because it
// could leave mounts and servers behind, and a test that hangs would go unnoticed.
const (
	quickBatch   = 40
	serversBatch = 5
)

// batches is the file that tells execTests what to run. When the file is removed, no further batch starts.
type batches struct {
	Flags  map[string][][]string // for the folder of each package, the flags of each batch
	OnlyGo bool                  // the tests find no programs but those of Go
}

func (o options) writeBatches(file string, p plan) error {
	b := batches{Flags: map[string][][]string{}, OnlyGo: o.suite == quick}
	for _, pkg := range p {
		size := serversBatch
		if o.within == 0 {
			size = len(pkg.tests)
		} else if o.suite == quick {
			size = quickBatch
		}
		for range o.runs() {
			for tests := range slices.Chunk(pkg.tests, size) {
				b.Flags[pkg.Dir] = append(b.Flags[pkg.Dir], selection{tests, pkg.withoutSQLite}.flags())
			}
		}
	}
	text, err := json.Marshal(b)
	return errors.Join(err, os.WriteFile(file, text, 0o600))
}

// execTests runs the batches of a test binary, which go test starts in the folder of its package. The flag -run
// of go test can't do this job, because it applies to all packages, and their tests may have equal names.
func execTests(file string, command []string) error {
	dir, err := os.Getwd()
	if err != nil {
		return err
	}
	for i := 0; ; i++ {
		text, err := os.ReadFile(file)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		var b batches
		if err := errors.Join(err, json.Unmarshal(text, &b)); err != nil {
			return err
		}
		cmd := exec.Command(command[0], slices.Concat(command[1:], b.Flags[dir][i])...) //nolint:noctx // signals reach the whole group
		cmd.Stdout, cmd.Stderr, cmd.Env = os.Stdout, os.Stderr, os.Environ()
		if b.OnlyGo {
			onlyGo, _, _ := strings.Cut(os.Getenv("PATH"), ":") // go test puts the folder with Go's own programs first
			cmd.Env = append(cmd.Env, "PATH="+onlyGo)
		}
		if i == len(b.Flags[dir])-1 {
			return syscall.Exec(cmd.Path, cmd.Args, cmd.Environ())
		}
		if err := cmd.Run(); err != nil {
			return err
		}
	}
}
