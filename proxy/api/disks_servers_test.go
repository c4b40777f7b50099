//go:build servers

package api

import (
	"encoding/binary"
	"strings"
	"testing"

	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
)

// qcow2Header returns the beginning of a qcow2 file with a disk of this size.
func qcow2Header(size uint64, change func(h []byte)) []byte {
	h := make([]byte, 2<<16)
	copy(h, "QFI\xfb\x00\x00\x00\x03")
	binary.BigEndian.PutUint32(h[20:], 16)
	binary.BigEndian.PutUint64(h[24:], size)
	binary.BigEndian.PutUint32(h[36:], uint32(size>>29)) // the first table
	binary.BigEndian.PutUint64(h[40:], 1<<16)
	binary.BigEndian.PutUint32(h[100:], 104)
	if change != nil {
		change(h)
	}
	return h
}

// newDisk creates an image without data.
func (n *node) newDisk(format, extra string) (id string) {
	n.t.Helper()
	if !strings.Contains(extra, "container_format") {
		extra += `, "container_format": "bare"`
	}
	r := n.postImage(memberToken, `{"disk_format": "`+format+`"`+extra+`}`)
	if r.code != 201 {
		n.t.Fatalf("%d %s", r.code, r.body)
	}
	return r.decodeJSON(n.t)["id"].(string)
}

func TestDiskIsFoundOnlyIfNovaWouldWriteTheSame(t *testing.T) {
	n := newNode(t, nil)
	raw := backendtest.MakeData(100_000)
	for name, c := range map[string]struct {
		format, extra string
		data          []byte
		size          int // 0: not found
	}{
		"raw":                  {"raw", "", raw, len(raw)},
		"qcow2":                {"qcow2", "", qcow2Header(5<<30, nil), 5 << 30},
		"encrypted qcow2":      {"qcow2", "", qcow2Header(5<<30, func(h []byte) { h[35] = 2 }), 0},
		"qcow2 declared raw":   {"raw", "", qcow2Header(5<<30, nil), 0},
		"qcow2 in qcow2":       {"qcow2", "", makeQCOW2(t, qcow2Header(5<<30, nil)), 0},
		"other format":         {"ploop", "", raw, 0},
		"other container":      {"raw", `, "container_format": "ovf"`, raw, 0},
		"signed":               {"raw", `, "img_signature_hash_method": "SHA-256"`, raw, 0},
		"of encrypted volumes": {"raw", `, "cinder_encryption_key_id": "3b7ea0b4-5c3d-4a3d-8d0d-5b7a1c6f2a11"`, raw, 0},
		"empty":                {"raw", "", nil, 0},
	} {
		id := n.newDisk(c.format, c.extra)
		if r := n.upload(memberToken, id, c.data); r.code != 204 {
			t.Fatalf("%s: %d %s", name, r.code, r.body)
		}
		r := n.get(memberToken, diskPath(id))
		if c.size == 0 {
			if r.code != 404 {
				t.Errorf("%s: %d %s", name, r.code, r.body)
			}
			continue
		}
		if r.code != 200 {
			t.Errorf("%s: %d %s", name, r.code, r.body)
		} else if v := r.decodeJSON(t); v["id"] != id || v["size"] != float64(c.size) || v["etag"] != n.request(memberToken, "HEAD", "/glimpse/v1/images/"+id+"/raw", "").header.Get("ETag") {
			t.Errorf("%s: %v", name, v)
		}
	}
	// The record of an image may come from a Glance that has not looked for a backing file.
	old := n.newDisk("qcow2", "")
	h := qcow2Header(5<<30, func(h []byte) { h[15] = 200 })
	n.store.Replace("old", h)
	testkit.Must(t, n.setLocation(old, "mem://m/old", int64(len(h))))
	if r := n.get(memberToken, diskPath(old)); r.code != 404 {
		t.Errorf("backing file: %d %s", r.code, r.body)
	}
}
