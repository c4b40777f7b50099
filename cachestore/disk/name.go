package disk

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"path/filepath"
	"strings"

	"glimpse/cachestore/chunk"
)

const (
	tempPrefix      = ".tmp-"
	keyFile         = "key"
	zeroLogFile     = "zeros"
	metadataFile    = "object"
	usesFile        = "uses"
	lockFile        = "lock"
	cleanMarkerFile = "clean"
)

// keyHash is the SHA-256 of a key, and in hex the name of the object's directory; see
// chunk.Key.DirName.
type keyHash [32]byte

func hashKey(k chunk.Key) keyHash { return sha256.Sum256([]byte(k)) }

func (h keyHash) dir(root string) string {
	s := hex.EncodeToString(h[:])
	return filepath.Join(root, s[:2], s)
}

// fileName returns the name of a chunk's file: index, length and generation, with 8 hex digits
// each.
func fileName(index, length, generation uint32) string {
	return fmt.Sprintf("%08x-%08x-%08x", index, length, generation)
}

func parseFileName(s string) (index, length, generation uint32, ok bool) {
	if len(s) != 26 || s[8] != '-' || s[17] != '-' {
		return 0, 0, 0, false
	}
	index, okIndex := parseHex(s[:8])
	length, okLength := parseHex(s[9:17])
	generation, okGeneration := parseHex(s[18:])
	return index, length, generation, okIndex && okLength && okGeneration
}

// parseHex parses lower-case hex digits. Open calls it for every file, and strconv is slower
// and accepts other spellings.
func parseHex(s string) (v uint32, ok bool) {
	for i := range len(s) {
		switch c := s[i]; {
		case '0' <= c && c <= '9':
			v = v<<4 | uint32(c-'0')
		case 'a' <= c && c <= 'f':
			v = v<<4 | uint32(c-'a'+10)
		default:
			return 0, false
		}
	}
	return v, true
}

func parseHash(s string) (h keyHash, ok bool) {
	if len(s) != 64 || strings.ToLower(s) != s {
		return h, false
	}
	_, err := hex.Decode(h[:], []byte(s))
	return h, err == nil
}
