package backup

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"testing"
)

func FuzzBackup(f *testing.F) {
	f.Add([]byte(`{"header": {"format": 1}}` + "\n" + `{"table": {"name": "images", "columns": ["id"]}}` + "\n" + `{"row": [null, "a", {"base64": "AA=="}]}` + "\n" + `{"sha256": "x"}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		r := backupReader{lines: bufio.NewScanner(bytes.NewReader(b)), hash: sha256.New()}
		for lines := 0; ; lines++ {
			l, err := r.next()
			if err != nil {
				return
			}
			if lines > len(b) {
				t.Fatal("the backup has no end")
			}
			for _, v := range l.Row {
				_, _ = decodeValue(v)
			}
		}
	})
}
