package disk

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"

	"glimpse/cachestore/chunk"
	"glimpse/cachestore/vfs"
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

// addAlias records, durably, that the directory of key may have chunks of alias, and of all
// aliases of alias.
func (t *Tier) addAlias(key, alias chunk.Key) error {
	dir := hashKey(key).dir(t.dir)
	keys, err := readKeys(t.fs(), dir)
	if err != nil || len(keys) == 0 || keys[0] != key {
		keys = []chunk.Key{key}
	}
	aliases, err := readKeys(t.fs(), hashKey(alias).dir(t.dir))
	if err != nil {
		aliases = nil
	}
	for _, k := range append([]chunk.Key{alias}, aliases...) {
		if !slices.Contains(keys, k) {
			keys = append(keys, k)
		}
	}
	if len(keys) > maxKeys {
		return errTooManyKeys
	}
	return t.replaceFile(dir, keyFile, true, encodeKeys(keys))
}
