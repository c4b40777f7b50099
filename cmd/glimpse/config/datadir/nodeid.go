package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"uuid"

	"github.com/google/renameio/v2"
)

// EnsureID returns the id of the node. The first call creates it in data_dir.
func EnsureID(dataDir string) (string, error) {
	if err := os.MkdirAll(dataDir, 0o750); err != nil {
		return "", fmt.Errorf("data_dir: %w", err)
	}
	id, err := ReadID(dataDir)
	if err != nil || id != "" {
		return id, err
	}
	id = uuid.New().String()
	return id, WriteNodeFile(IDFile(dataDir), []byte(id+"\n"), 0o640)
}

// WriteNodeFile replaces a file that the node reads.
func WriteNodeFile(file string, data []byte, mode fs.FileMode) error {
	f, err := renameio.NewPendingFile(file, renameio.WithTempDir(filepath.Dir(file)), renameio.WithStaticPermissions(mode))
	if err != nil {
		return err
	}
	defer func() { _ = f.Cleanup() }()
	if _, err := f.Write(data); err != nil {
		return err
	}
	return f.CloseAtomicallyReplace()
}

// ReadID returns the id of the node, or "" before its first start.
func ReadID(dataDir string) (string, error) {
	file := IDFile(dataDir)
	b, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	id, err := uuid.Parse(strings.TrimSpace(string(b)))
	if err != nil {
		return "", fmt.Errorf("%s: not a node id: %w", file, err)
	}
	return id.String(), nil
}

// IDFile returns the file with the id of the node.
func IDFile(dataDir string) string { return filepath.Join(dataDir, "node-id") }
