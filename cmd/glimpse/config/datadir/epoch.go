package datadir

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/google/renameio/v2"
)

const epochFile = "node-epoch"

// LastEpoch returns the last result of IncrementEpoch, or 0.
func LastEpoch(dataDir string) (uint32, error) {
	file := filepath.Join(dataDir, epochFile)
	var n uint64
	b, err := os.ReadFile(file)
	if err == nil {
		n, err = strconv.ParseUint(strings.TrimSpace(string(b)), 10, 32)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return 0, fmt.Errorf("%s: %w", file, err)
	}
	return uint32(n), nil
}

// IncrementEpoch returns a greater number at each start, so that other nodes know which description of this node is
// newer. It is at least the time in seconds: it also grows if its file is lost or comes from an old backup.
func IncrementEpoch(dataDir string) (uint32, error) {
	last, err := LastEpoch(dataDir)
	if err != nil {
		return 0, err
	}
	file, n := filepath.Join(dataDir, epochFile), uint64(last)+1
	//mutate:false TestEpochGrowsWithoutItsFile
	if now := uint64(time.Now().Unix()); now < math.MaxUint32 { // a wrong clock must not end the range
		n = max(n, now)
	}
	text := fmt.Appendln(nil, n)
	err = renameio.WriteFile(file, text, 0o640)
	if errors.Is(err, syscall.ENOSPC) {
		err = overwriteFile(file, text)
	}
	return uint32(n), err
}

// overwriteFile replaces the start of a file. It needs no free space, so that a node can start with a full disk.
func overwriteFile(file string, text []byte) error {
	f, err := os.OpenFile(file, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(text, 0)
	return errors.Join(err, f.Sync(), f.Close())
}
