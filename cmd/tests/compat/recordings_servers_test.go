//go:build servers

package compat

import (
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"

	"glimpse/bench/testenv"
)

// recordings are the answers of a Glance to each sequence, so that a test needs no Glance. Their keys
// depend on the requests and on the configuration: a changed sequence has no recording.
type recordings map[string][]answer

// reference is a Glance with its recordings.
type reference struct {
	release *testenv.GlanceRelease
	version string
	recordings
}

func (r *reference) file() string { return "testdata/glance-" + r.version + ".json.gz" }

func (r *reference) read() error {
	r.recordings = recordings{}
	f, err := os.Open(r.file())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		return err
	}
	return json.NewDecoder(z).Decode(&r.recordings)
}

// write replaces the file. Equal recordings make an equal file.
func (r *reference) write() error {
	f, err := os.Create(r.file() + ".new")
	if err != nil {
		return err
	}
	z, _ := gzip.NewWriterLevel(f, gzip.BestCompression) // fails only for an invalid level
	return errors.Join(json.NewEncoder(z).Encode(r.recordings), z.Close(), f.Close(), os.Rename(f.Name(), r.file()))
}

// removeOld removes the recordings of sequences that no longer exist.
func (r recordings) removeOld() {
	current := map[string]bool{}
	for _, s := range setups() {
		for _, q := range s.sequences {
			current[s.key(q)] = true
		}
	}
	maps.DeleteFunc(r, func(key string, _ []answer) bool { return !current[key] })
}

// key returns the key of a sequence.
func (s setup) key(q sequence) string {
	h := sha256.New()
	fmt.Fprintln(h, []any{trustedHeaders, s.glance})
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if strings.Contains(s.glance, name) {
			fmt.Fprintln(h, files[name])
		}
	}
	for _, r := range q.steps {
		fmt.Fprintf(h, "%q", []any{r.as, r.method, r.path, r.body, r.headers, r.waits})
	}
	return fmt.Sprintf("%x", h.Sum(nil)[:12])
}

// readReferences returns the newest Glance, and one of 2022. Where their answers differ, the newest one is right,
// unless a client needs the old answer.
func readReferences() (newest, old *reference, err error) {
	newest, old = &reference{release: testenv.NewestGlance, version: "33"}, &reference{release: testenv.InstalledGlance, version: "25.1"}
	return newest, old, errors.Join(newest.read(), old.read())
}
