package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"glimpse/registry/base/unixsocket"
)

// DirectFile keeps the state of direct downloads.
const DirectFile = "direct-downloads.json"

// tempFiles match the temporary files in the data folder. Only a crash leaves them: a node removes their names at once.
var tempFiles = []string{"glimpse-upload-*", "import/convert-*", ".ops-*", "." + DirectFile + "*", unixsocket.TempPattern}

// RemoveTempFiles removes files of a crashed node. The caller has locked the folder.
func RemoveTempFiles(dataDir string) error {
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
