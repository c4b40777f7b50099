package disk

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"

	"glimpse/cachestore/chunk"
	"glimpse/registry/base/vfs"
)

const (
	keyFileHeader   = "glimpse key 1"
	maxKeys         = 64 // in a key file
	maxKeyFileBytes = 128 << 10
)

// errTooManyKeys: a key file has no room for another alias.
var errTooManyKeys = fmt.Errorf("the object has more than %d keys", maxKeys)

// encodeKeys returns the content of a key file: the key of the object, then its aliases.
func encodeKeys(keys []chunk.Key) []byte {
	lines := make([]string, len(keys))
	for i, k := range keys {
		lines[i] = strconv.Quote(string(k))
	}
	return encodeLines(keyFileHeader, lines...)
}

func parseKeys(b []byte) ([]chunk.Key, error) {
	lines, err := parseLines(b, keyFileHeader)
	if err != nil || len(lines) < 1 || len(lines) > maxKeys {
		return nil, fmt.Errorf("key file: %w", chunk.ErrCorrupt)
	}
	keys := make([]chunk.Key, len(lines))
	for i, line := range lines {
		s, err := strconv.Unquote(line)
		if err != nil {
			return nil, fmt.Errorf("key file: %w", chunk.ErrCorrupt)
		}
		keys[i] = chunk.Key(s)
	}
	return keys, nil
}

func readKeys(fs vfs.FS, dir string) ([]chunk.Key, error) {
	b, err := vfs.ReadFile(fs, filepath.Join(dir, keyFile), maxKeyFileBytes)
	if err != nil {
		return nil, err
	}
	return parseKeys(b)
}

// hasAlias reports whether the directory of key may have chunks with the key alias in their trailer.
// It remembers the last alias, because all chunks of an object usually have the same one.
func (t *Tier) hasAlias(key, alias chunk.Key) bool {
	h := hashKey(key)
	o, mu := t.lockObject(h)
	known := o != nil && alias != "" && o.alias == alias
	mu.Unlock()
	if known {
		return true
	}
	keys, err := readKeys(t.fs(), h.dir(t.dir))
	if err != nil || len(keys) == 0 || keys[0] != key || !slices.Contains(keys, alias) {
		return false
	}
	if o != nil {
		mu.Lock()
		o.alias = alias
		mu.Unlock()
	}
	return true
}

// recordKeys creates the key file of an object if necessary, and durably adds aliases. The callers take turns, because
// the chunks of an overwritten alias would count as corrupt. The guard of the file system limits each turn.
func (t *Tier) recordKeys(o *object, key chunk.Key, aliases []chunk.Key) error {
	o.keyTurn <- struct{}{}
	defer func() { <-o.keyTurn }()
	dir := o.hash.dir(t.dir)
	keys, err := readKeys(t.fs(), dir)
	switch {
	case err != nil || keys[0] != key:
		keys = []chunk.Key{key}
	case len(aliases) == 0:
		return nil
	}
	for _, k := range aliases {
		if !slices.Contains(keys, k) {
			keys = append(keys, k)
		}
	}
	if len(keys) > maxKeys {
		return errTooManyKeys
	}
	return t.replaceFile(dir, keyFile, len(aliases) > 0, encodeKeys(keys))
}
