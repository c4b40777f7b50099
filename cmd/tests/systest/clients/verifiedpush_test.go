package clients

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// The commands reach the service through a node in front of it.
func TestDailyPushKeepsVerifiedImageCurrent(t *testing.T) {
	t.Parallel()
	central, dir := testenv.Glimpse(t, "import.allowed_hosts=[127.0.0.1]", "import.allowed_ports=[]"), t.TempDir()
	p := nodetest.CommandRunner{T: t, Endpoint: testenv.Glimpse(t, "registry.url="+central.URL("")).URL("")}
	mirror := httptest.NewServer(http.FileServer(http.Dir(dir)))
	defer mirror.Close()
	write := func(name string, file []byte) (line string) {
		testkit.Must(t, os.WriteFile(filepath.Join(dir, name), file, 0o600))
		return fmt.Sprintf("%x *%s\n", sha256.Sum256(file), name)
	}
	release := func(disk string) (list []byte) {
		var archive bytes.Buffer
		w := gzip.NewWriter(&archive)
		_, _ = w.Write([]byte(disk))
		testkit.Must(t, w.Close())
		return []byte(write("a.raw", []byte(disk)) + write("a.raw.gz", archive.Bytes()))
	}
	for _, name := range []string{"a.raw", "a.raw.gz"} {
		daily := []string{"push", "--from", mirror.URL + "/" + name, "--checksums", mirror.URL + "/SHA256SUMS", "--if-changed"}
		write("SHA256SUMS", release("first"))
		first, said := p.MustRun(daily...)
		m := nodetest.On(t, central.API).Show(strings.TrimSpace(first))
		if isImport := name == "a.raw"; m["size"] != 5.0 || strings.Contains(said, "imported") != isImport ||
			(m["os_glance_verified_hash"] != nil) != isImport {
			t.Errorf("%s: %s %v", name, said, m)
		}
		if again, _ := p.MustRun(daily...); again != first {
			t.Errorf("%s: a second image", name)
		}
		write("SHA256SUMS", release("second"))
		release("swapped")
		if code, _, said := p.Run(daily...); code != 5 || strings.Count(said, "sha256:") != 2 {
			t.Errorf("%s was swapped: %d %s", name, code, said)
		}
		release("second")
		if second, _ := p.MustRun(daily...); second == first {
			t.Errorf("%s: no image of the new release", name)
		}
	}
	// The target hashes its uploads later, but not one with an expected hash.
	target := nodetest.CommandRunner{T: t, Endpoint: testenv.Glimpse(t, "api.hash_after_upload=true").URL("")}
	for _, command := range []string{"copy", "compare"} {
		nodetest.CommandRunner{T: t}.MustRun("replicate", command, "--from", central.URL(""), "--to", target.Endpoint)
	}
	disk := filepath.Join(dir, "a.raw")
	if _, said := target.MustRun("push", disk, "--checksum", nodetest.SHA512(t, disk)); !strings.Contains(said, "sha512 is correct") {
		t.Errorf("got %s", said)
	}
	archive := filepath.Join(dir, "a.raw.gz")
	if id, _ := p.MustRun("push", archive, "--container-format", "bare"); nodetest.On(t, central.API).Show(strings.TrimSpace(id))["size"] == 6.0 {
		t.Error("the archive was unpacked although the user has named a format")
	}
	if code, _, said := p.Run("push", archive, "--checksum", ""); code != 2 {
		t.Errorf("an empty checksum: %d %s", code, said)
	}
	if _, list := nodetest.On(t, central.API).Text("GET", "/v2/images", ""); strings.Count(list, `"self"`) != 5 {
		t.Errorf("got %s", list)
	}
}
