package api

import (
	"bytes"
	"crypto/sha512"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"glimpse/backends/backendtest"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry/image"
)

// addImageOfGlance stores a file, perhaps with a wrong byte, and a record with the correct hash.
func (n *node) addImageOfGlance(file []byte, format string, isDamaged bool) image.Image {
	sum, stored := sha512.Sum512(file), slices.Clone(file)
	if isDamaged {
		stored[len(stored)/3] ^= 1
	}
	return origintest.AddGlanceImage(n.t, n.registry, n.store, stored, func(m *image.Image) {
		m.DiskFormat, m.HashAlgo, m.HashValue = &format, new("sha512"), new(fmt.Sprintf("%x", sum))
	})
}

// tryDownload returns the data from off, or nil after a refusal or a cut.
func (n *node) tryDownload(path string, off int) []byte {
	q, _ := http.NewRequestWithContext(n.t.Context(), "GET", "http://"+n.addr+path, nil)
	q.Header.Set("X-Auth-Token", memberToken)
	q.Header.Set("Range", fmt.Sprintf("bytes=%d-", off))
	resp, err := http.DefaultClient.Do(q)
	if err != nil {
		n.t.Error(err)
		return nil
	}
	defer resp.Body.Close()
	if b, err := io.ReadAll(resp.Body); err == nil && resp.StatusCode == http.StatusPartialContent {
		return b
	}
	return nil
}

func TestDamagedImageOfGlanceHasNoEnd(t *testing.T) {
	n, disk := newNode(t, nil), backendtest.MakeData(5<<20) // larger than the cache
	for _, c := range []struct{ path, format string }{
		{"/v2/images/ID/file", "raw"}, {"/glimpse/v1/images/ID/raw", "raw"}, {"/glimpse/v1/images/ID/raw", "qcow2"},
	} {
		file := disk
		if c.format == "qcow2" {
			file = origintest.MakeQcow2(disk)
		}
		for _, off := range []int{0, len(disk) / 2, len(disk) - 1} {
			for want, isDamaged := range map[*[]byte]bool{new(disk[off:]): false, new([]byte(nil)): true} {
				path := strings.Replace(c.path, "ID", n.addImageOfGlance(file, c.format, isDamaged).ID, 1)
				var clients sync.WaitGroup
				for range 3 {
					clients.Go(func() {
						if got := n.tryDownload(path, off); !bytes.Equal(got, *want) {
							t.Errorf("%v from %d, damaged %v: %d bytes", c, off, isDamaged, len(got))
						}
					})
				}
				clients.Wait()
			}
		}
	}
}

func TestFirstHashReadsNothingAgain(t *testing.T) {
	n, file := newNode(t, nil), backendtest.MakeData(16<<20) // four times the cache
	m := n.addImageOfGlance(file, "raw", false)
	if got := n.tryDownload("/v2/images/"+m.ID+"/file", 0); !bytes.Equal(got, file) {
		t.Fatalf("%d bytes", len(got))
	}
	if got := n.origin.requested.Load(); got > int64(len(file))*21/20 {
		t.Errorf("the store has sent %d bytes for %d", got, len(file))
	}
}

func TestCutDownloadDoesNotContinueFromCorrectCopy(t *testing.T) {
	second, file := mem.New("second"), backendtest.MakeData(1<<20)
	n := newNodeWithStores(t, []origin.Store{{ID: "second", Type: "mem", Backend: second}}, nil)
	m := origintest.AddLocation(t, n.registry, n.addImageOfGlance(file, "raw", true), "second", second, file)
	path := "/v2/images/" + m.ID + "/file"
	if n.tryDownload(path, 0) != nil {
		t.Fatal("the damaged copy has an end")
	}
	for range 2 { // before and after the hash of the second copy
		if r := n.get(memberToken, path, "Range", "bytes=900000-"); r.code != http.StatusConflict {
			t.Errorf("the rest: %d", r.code)
		}
		if got := n.tryDownload(path, 0); !bytes.Equal(got, file) {
			t.Errorf("from the start: %d bytes", len(got))
		}
	}
}

func TestPartsOfUncheckedDiskWaitForHash(t *testing.T) {
	n, file := newNode(t, nil), origintest.MakeQcow2(backendtest.MakeData(2<<20))
	for part, sound := range map[string]int{"/blocks?list=0": 200, "/holes": 200, "/raw": 206} {
		for isDamaged, want := range map[bool]int{false: sound, true: 503} {
			path := "/glimpse/v1/images/" + n.addImageOfGlance(file, "qcow2", isDamaged).ID + part
			if r := n.get(memberToken, path, "Range", "bytes=0-0"); r.code != want {
				t.Errorf("%s, damaged %v: %d", part, isDamaged, r.code)
			}
		}
	}
}

func TestNewDiskWaitsForHash(t *testing.T) {
	n, file := newNode(t, nil), backendtest.MakeData(2<<20)
	for isDamaged, want := range map[bool]int{false: 200, true: 415} {
		path, code := diskPath(n.addImageOfGlance(file, "raw", isDamaged).ID), 0
		testkit.WaitUntil(t, "the hash ends", func() bool { code = n.get(memberToken, path).code; return code != 409 })
		if code != want {
			t.Errorf("damaged %v: %d", isDamaged, code)
		}
	}
}

func TestRunningGuestDoesNotWaitForHash(t *testing.T) {
	n := newNode(t, nil)
	m := n.addImageOfGlance(backendtest.MakeData(2<<20), "raw", false)
	if r := n.get(memberToken, "/v2/images/"+m.ID+"/file", "Range", "bytes=0-65535"); r.code != 206 {
		t.Fatal(r.code)
	}
	release := n.origin.block()
	blocks := "/glimpse/v1/images/" + m.ID + "/blocks?list=0"
	if r := n.get(memberToken, blocks, "If-Match", `"`+*m.HashValue+`"`); r.code != 200 {
		t.Errorf("with the tag of the disk: %d %s", r.code, r.body)
	}
	n.request(adminToken, "PUT", "/glimpse/v1/images/"+m.ID+"/holds/hv1", "")
	if r := n.get(adminToken, blocks); r.code != 200 {
		t.Errorf("with a hold: %d %s", r.code, r.body)
	}
	release()
	testkit.WaitUntil(t, "the image is hashed", func() bool { return n.hasher.Stats().Matched == 1 })
}

// The database takes no result for a deleted image, while its guests can read for months.
func TestHeldImageIsHashedOnlyOnce(t *testing.T) {
	n := newNode(t, nil)
	m := n.addImageOfGlance(backendtest.MakeData(2<<20), "raw", true)
	testkit.Must(t, n.registry.HoldImage(t.Context(), m.ID, "a", false))
	if r := n.request(adminToken, "DELETE", "/v2/images/"+m.ID, ""); r.code != 204 {
		t.Fatal(r.code)
	}
	for range 3 {
		testkit.WaitUntil(t, "the hash ends", func() bool { return n.get(adminToken, diskPath(m.ID)).code == 415 })
		if r := n.get(adminToken, "/glimpse/v1/images/"+m.ID+"/blocks?list=0"); r.code != 200 {
			t.Errorf("the running guest: %d %s", r.code, r.body)
		}
	}
	if got := n.hasher.Stats().Mismatched; got != 1 {
		t.Errorf("the image was hashed %d times", got)
	}
}
