package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"glimpse/cmd/glimpse/unixsocket"

	"github.com/google/renameio/v2"
	"github.com/google/uuid"
)

// EnsureID returns the id of the node. The first call creates it in data_dir.
func EnsureID(dataDir string) (string, error) {
	if err := os.MkdirAll(dataDir, 0o750); err != nil {
		return "", fmt.Errorf("data_dir: %w", err)
	}
	id, err := readNodeID(dataDir)
	if err != nil || id != "" {
		return id, err
	}
	id = uuid.NewString()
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

// readNodeID returns the id of the node, or "" before its first start.
func readNodeID(dataDir string) (string, error) {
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

// tempFiles match the temporary files in the data folder. Only a crash leaves them: a node removes their names at once.
var tempFiles = []string{"glimpse-upload-*", "import/convert-*", ".ops-*", "." + directFile + "*", unixsocket.TempPattern}

// removeTempFiles removes files of a crashed node. The caller has locked the folder.
func removeTempFiles(dataDir string) error {
	var errs []error
	for _, pattern := range tempFiles {
		left, err := fs.Glob(os.DirFS(dataDir), pattern)
		errs = append(errs, err)
		for _, name := range left {
			errs = append(errs, os.RemoveAll(filepath.Join(dataDir, name)))
		}
	}
	return errors.Join(errs...)
}
