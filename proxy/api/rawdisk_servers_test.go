//go:build servers

package api

import (
	"bytes"
	"encoding/binary"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
	"glimpse/proxy/formats/rawdisk"

	"lukechampine.com/blake3"
)

// makeQCOW2 returns a compressed qcow2 file with the given disk.
func makeQCOW2(t *testing.T, disk []byte) []byte {
	t.Helper()
	if _, err := exec.LookPath("qemu-img"); err != nil {
		if os.Getenv("CI") != "" {
			t.Fatal(err)
		}
		t.Skip(err)
	}
	dir := t.TempDir()
	raw, file := filepath.Join(dir, "raw"), filepath.Join(dir, "qcow2")
	testkit.Must(t, os.WriteFile(raw, disk, 0o600))
	if out, err := exec.CommandContext(t.Context(), "qemu-img", "convert", "-c", "-f", "raw", "-O", "qcow2", raw, file).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	b, err := os.ReadFile(file)
	testkit.Must(t, err)
	return b
}

// newDisks returns a raw image and a qcow2 image with the same disk: text, zeros, random data and a short block.
func newDisks(t *testing.T, n *node) (disk []byte, ids map[string]string) {
	t.Helper()
	disk = backendtest.MakeData(5*rawdisk.BlockSize + 512)
	copy(disk, bytes.Repeat([]byte("text"), rawdisk.BlockSize/4))
	clear(disk[rawdisk.BlockSize : 2*rawdisk.BlockSize])
	return disk, map[string]string{"raw": n.newActiveImage(memberToken, "", disk), "qcow2": n.newFormattedImage("qcow2", makeQCOW2(t, disk))}
}

// newFormattedImage creates an image with a disk_format and data.
func (n *node) newFormattedImage(format string, data []byte) string {
	n.t.Helper()
	r := n.postImage(memberToken, `{"disk_format": "`+format+`", "container_format": "bare"}`)
	if r.code != 201 {
		n.t.Fatalf("%d %s", r.code, r.body)
	}
	id := r.decodeJSON(n.t)["id"].(string)
	if r := n.upload(memberToken, id, data); r.code != 204 {
		n.t.Fatalf("upload: %d %s", r.code, r.body)
	}
	return id
}

func TestDiskIsSentAsRawData(t *testing.T) {
	n := newNode(t, nil)
	disk, ids := newDisks(t, n)
	for format, id := range ids {
		path := "/glimpse/v1/images/" + id + "/raw"
		whole := n.get(memberToken, path)
		if whole.code != 200 || !bytes.Equal(whole.body, disk) || whole.header.Get("Content-Type") != "application/octet-stream" {
			t.Errorf("%s: %d, %d bytes, %v", format, whole.code, len(whole.body), whole.header)
		}
		if part := n.get(memberToken, path, "Range", "bytes=70000-200000"); part.code != 206 || !bytes.Equal(part.body, disk[70_000:200_001]) {
			t.Errorf("%s: a range gives %d, %d bytes", format, part.code, len(part.body))
		}
		head := n.request(memberToken, "HEAD", path, "")
		if head.code != 200 || head.header.Get("Content-Length") != "328192" || head.header.Get("ETag") != whole.header.Get("ETag") {
			t.Errorf("%s: HEAD gives %d %v", format, head.code, head.header)
		}
		file := n.request(memberToken, "HEAD", "/v2/images/"+id+"/file", "")
		if equal := file.header.Get("ETag") == head.header.Get("ETag"); equal != (format == "raw") {
			t.Errorf("%s: the file has the ETag %s, the disk %s", format, file.header.Get("ETag"), head.header.Get("ETag"))
		}
		if again := n.get(memberToken, path, "If-None-Match", head.header.Get("ETag")); again.code != 304 {
			t.Errorf("%s: If-None-Match gives %d", format, again.code)
		}
	}
}

func TestBlocksHaveHashes(t *testing.T) {
	n := newNode(t, nil)
	disk, ids := newDisks(t, n)
	for format, id := range ids {
		for _, c := range []struct {
			query    string
			encoding byte // of text
		}{{"", 1}, {"&encoding=zstd", 2}, {"&encoding=zstd&prefer=s2", 3}, {"&encoding=zstd&prefer=later", 2}, {"", 1}} {
			query := "?list=5,0-3,3" + c.query
			r := n.get(memberToken, "/glimpse/v1/images/"+id+"/blocks"+query)
			if r.code != 200 || r.header.Get("Content-Type") != blocksMediaType {
				t.Fatalf("%s%s: %d %s", format, query, r.code, r.body)
			}
			if few := n.get(memberToken, "/glimpse/v1/images/"+id+"/blocks"+strings.Replace(query, ",0-3,3", ",0", 1)); !bytes.HasPrefix(r.body, few.body) || len(few.body) < 100 {
				t.Errorf("%s%s: fewer blocks differ", format, query)
			}
			b := r.body
			for _, k := range []int{5, 0, 1, 2, 3, 3} {
				want := disk[k*rawdisk.BlockSize : min(len(disk), (k+1)*rawdisk.BlockSize)]
				encoding, size, sum := b[0], int(binary.BigEndian.Uint32(b[1:])), blake3.Sum256(want)
				payload := b[37 : 37+size]
				wantEncoding := map[int]byte{1: 0}
				if k != 1 {
					wantEncoding[k] = 1
				}
				if k == 0 {
					wantEncoding[k] = c.encoding
				}
				if encoding != wantEncoding[k] || !bytes.Equal(b[5:37], sum[:]) || encoding == 1 && !bytes.Equal(payload, want) || encoding >= 2 && size > 1000 {
					t.Errorf("%s%s: block %d has the encoding %d and %d bytes", format, query, k, encoding, size)
				}
				b = b[37+size:]
			}
			if len(b) > 0 {
				t.Errorf("%s%s: %d bytes follow", format, query, len(b))
			}
		}
	}
}

func TestDiskNeedsPermissionToDownload(t *testing.T) {
	n := newNode(t, nil)
	_, ids := newDisks(t, n)
	check := func(token string, want int) {
		t.Helper()
		for format, id := range ids {
			for _, path := range []string{"/raw", "/blocks?list=0", "/holes"} {
				if r := n.get(token, "/glimpse/v1/images/"+id+path); r.code != want {
					t.Errorf("%q reads %s of the %s image: %d, want %d", token, path, format, r.code, want)
				}
			}
		}
	}
	check(memberToken, 200) // now the disk is in the cache
	check("", 401)
	check(otherToken, 404)
	check(readerToken, 403)
	for _, id := range ids {
		if r := n.request(adminToken, "POST", "/v2/images/"+id+"/actions/deactivate", ""); r.code != 204 {
			t.Fatal(r.code)
		}
	}
	check(memberToken, 403)
	check(adminToken, 200)
}

func TestUnreadableDisksGetClearErrors(t *testing.T) {
	n := newNode(t, nil)
	disk := backendtest.MakeData(rawdisk.BlockSize)
	active := func(format, container string, data []byte) string {
		n.store.Replace(format+container, data)
		r := n.postImage(memberToken, `{"disk_format": "`+format+`", "container_format": "`+container+`"}`)
		id := r.decodeJSON(t)["id"].(string)
		testkit.Must(t, n.setLocation(id, "mem://m/"+format+container, int64(len(data))))
		return id
	}
	qcow2 := makeQCOW2(t, disk)
	for name, c := range map[string]struct {
		id, text string
		code     int
	}{
		"another format":      {active("vmdk", "bare", disk), "qemu-img convert", 415},
		"another container":   {active("raw", "compressed", disk), "container_format", 415},
		"a wrong disk_format": {active("qcow2", "bare", disk), "its content is raw", 415},
		"a hidden qcow2":      {active("raw", "bare", qcow2), "its content is qcow2", 415},
		"no data":             {n.newImage(memberToken, ""), "no data", 404},
	} {
		for _, path := range []string{"/raw", "/blocks?list=0"} {
			if r := n.get(memberToken, "/glimpse/v1/images/"+c.id+path); r.code != c.code || !bytes.Contains(r.body, []byte(c.text)) {
				t.Errorf("%s: %d %s", name, r.code, r.body)
			}
		}
	}
}

func TestBlocksComeFromOneVersionOfTheData(t *testing.T) {
	n := newNode(t, nil)
	_, ids := newDisks(t, n)
	for format, id := range ids {
		path := "/glimpse/v1/images/" + id
		etag := n.request(memberToken, "HEAD", path+"/raw", "").header.Get("ETag")
		sum := n.get(memberToken, "/v2/images/"+id).decodeJSON(t)["checksum"].(string) // the tag before the image had a hash
		for match, want := range map[string]int{etag: 200, `"` + sum + `"`: 200, `"` + sum + `-raw"`: 200, `"other-raw"`: 412} {
			if r := n.get(memberToken, path+"/blocks?list=0", "If-Match", match); r.code != want {
				t.Errorf("%s: If-Match %s gives %d %s", format, match, r.code, r.body)
			}
		}
	}
}

func TestHolesAreListedFromAnyBlock(t *testing.T) {
	n := newNode(t, nil)
	_, ids := newDisks(t, n)
	path := "/glimpse/v1/images/" + ids["qcow2"] + "/holes"
	for query, want := range map[string]string{"": "\x01\x01\x04", "?from=0": "\x01\x01\x04", "?from=1": "\x00\x01\x04", "?from=5": "\x01"} {
		if r := n.get(memberToken, path+query); r.code != 200 || len(r.body) < 4 || string(r.body[:len(r.body)-4]) != want {
			t.Errorf("%q: %d %x, want %x", query, r.code, r.body, want)
		}
	}
	for query, want := range map[string]int{"?from=6": 416, "?from=-1": 400, "?from=x": 400, "?from=4294967296": 400} {
		if r := n.get(memberToken, path+query); r.code != want {
			t.Errorf("%q: %d, want %d", query, r.code, want)
		}
	}
	if r := n.get(memberToken, path, "If-Match", `"other"`); r.code != 412 {
		t.Errorf("other data: %d", r.code)
	}
}
