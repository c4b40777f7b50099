package hostdisk

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"
)

// Whatever the files of a disk contain, a read returns only pages with a correct checksum.
func FuzzDiskFiles(f *testing.F) {
	f.Add([]byte(`{"id": "a", "size": 5000}`), []byte("12345678"), []byte("data"), uint16(5000))
	folder := f.TempDir()
	f.Fuzz(func(t *testing.T, info, sums, data []byte, size uint16) {
		for name, b := range map[string][]byte{infoFile: info, "checksums": sums, "data": data} {
			if err := os.WriteFile(filepath.Join(folder, name), b, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := readInfo(folder); err == nil {
			t.Errorf("%q describes a disk with the name of this folder", info)
		}
		file, err := openBlockFile(folder, int64(size)+1)
		if err != nil {
			t.Fatal(err)
		}
		defer file.close()
		p := make([]byte, file.size)
		n := file.readAt(p, 0)
		for at := 0; at < n; at += pageSize {
			if i := at / pageSize * sumSize; i+sumSize > len(sums) || checksum(p[at:min(at+pageSize, n)]) != binary.LittleEndian.Uint64(sums[i:]) {
				t.Errorf("the page at %d is damaged", at)
			}
		}
		file.listMissing(0, file.blocks())
	})
}
