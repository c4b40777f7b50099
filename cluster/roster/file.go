package roster

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/google/renameio/v2"
)

type fileContent struct {
	Label string  `json:"cluster"`
	Nodes []Entry `json:"nodes"`
}

// load returns the entries of the file. A damaged file prevents no start, because the other nodes have the same list.
func (r *Roster) load() []Entry {
	var content fileContent
	b, err := os.ReadFile(r.config.File)
	if err == nil {
		err = json.Unmarshal(b, &content)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		r.config.Log.Warn("the list of known nodes can't be read; this node gets it from the other nodes",
			"file", r.config.File, "error", err)
	}
	if err != nil || content.Label != r.config.Label {
		return nil
	}
	return content.Nodes
}

// save writes the file if its content has changed. After an error, the next call tries again.
func (r *Roster) save() {
	r.saving <- struct{}{}
	defer func() { <-r.saving }()
	// A client that is gone after a restart of this node may have stopped cleanly, so the file omits running clients.
	b, err := json.Marshal(fileContent{r.config.Label, r.list(func(e Entry) bool { return !e.Client || e.Fate != Running })})
	if err == nil && !bytes.Equal(b, r.saved) {
		r.saved = nil // an abandoned write may still replace the file
		err = r.folder.Do(context.Background(), func() error {
			return renameio.WriteFile(r.config.File, b, 0o640, renameio.WithTempDir(filepath.Dir(r.config.File)))
		}, nil)
	}
	if err == nil {
		r.saved = b
	} else if !r.saveFails {
		r.config.Log.Warn("the list of known nodes can't be written; this node tries again", "error", err)
	}
	r.saveFails = err != nil
}
