package disk

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"glimpse/cachestore/chunk"
	"glimpse/registry/base/vfs"
)

const checksumLineBytes = 9 // 8 hex digits and a line feed

// encodeLines returns the content of a text file: a header, the lines, and a checksum.
func encodeLines(header string, lines ...string) []byte {
	text := []byte(header + "\n" + strings.Join(lines, "\n") + "\n")
	return fmt.Appendf(text, "%08x\n", checksum(text))
}

// parseLines returns the lines of such a file. It returns chunk.ErrCorrupt if the header or
// the checksum is wrong.
func parseLines(b []byte, header string) ([]string, error) {
	n := len(b) - checksumLineBytes
	if n < 0 || fmt.Sprintf("%08x\n", checksum(b[:n])) != string(b[n:]) {
		return nil, chunk.ErrCorrupt
	}
	lines := strings.Split(strings.TrimSuffix(string(b[:n]), "\n"), "\n")
	if lines[0] != header {
		return nil, chunk.ErrCorrupt
	}
	return lines[1:], nil
}

// replaceFile writes a file under a temporary name, and then renames it to its final name.
// With sync the file is durable when replaceFile returns.
func (t *Tier) replaceFile(dir, name string, sync bool, parts ...[]byte) error {
	temp := filepath.Join(dir, t.tempName())
	if err := vfs.Replace(t.fs(), temp, filepath.Join(dir, name), sync, parts...); err != nil {
		if !errors.Is(err, ErrAbandoned) { // a removal would wait for the write
			_ = t.fs().Remove(temp) // if this fails, the next Open removes the file
		}
		return err
	}
	if sync {
		return t.fs().SyncDir(dir)
	}
	return nil
}
