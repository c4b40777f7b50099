package commands

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"uuid"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
)

func TestPushFromURLGivesResultOfLocalFile(t *testing.T) {
	disk := append([]byte("disk"), make([]byte, 300_000)...)
	qcow2 := append([]byte("QFI\xfb\x00\x00\x00\x03"), make([]byte, 1000)...)
	pack := func(data []byte) []byte {
		var archive bytes.Buffer
		w := gzip.NewWriter(&archive)
		_, _ = w.Write(data)
		testkit.Must(t, w.Close())
		return archive.Bytes()
	}
	files := map[string][]byte{
		"disk.raw": disk, "disk.qcow2": qcow2, "qcow2.raw": qcow2, "packed.raw": pack(disk), "packed.qcow2": pack(qcow2),
		"raw.qcow2": disk, "cut.raw": pack(disk)[:100], "page.raw": []byte("<html>"), "page.iso": []byte("<html>"), "empty.raw": {},
	}
	dir, requests := t.TempDir(), atomic.Int32{}
	mirror := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1) == 2 && r.URL.RawQuery == "only-for-the-service" { // the client asks after the service, if at all
			w.WriteHeader(http.StatusForbidden)
		} else {
			_, _ = w.Write(files[filepath.Base(r.URL.Path)])
		}
	}))
	defer mirror.Close()
	s := startTestNode(t, "import.allowed_hosts=[127.0.0.1]", "import.allowed_ports=[]")
	session, err := imageapi.Open(t.Context(), imageapi.Login{Endpoint: s.url})
	testkit.Must(t, err)
	defer session.Close()
	type outcome struct {
		Code         int
		Format, Hash string
	}
	images := 0
	push := func(line string) (o outcome) {
		requests.Store(0)
		code, id, _ := runCommand(strings.Fields("push -q --endpoint " + s.url + " " + line)...)
		if o.Code = code; code == 0 {
			m, err := session.ShowRecord(t.Context(), strings.TrimSpace(id))
			testkit.Must(t, err)
			o.Format, o.Hash = m.Text("disk_format"), m.Text("os_hash_value")
			images++
		}
		return o
	}
	for name, file := range files {
		testkit.Must(t, os.WriteFile(filepath.Join(dir, name), file, 0o600))
		want := push(filepath.Join(dir, name))
		if isDisk := strings.HasPrefix(name, "disk") || strings.HasPrefix(name, "packed") || name == "qcow2.raw"; isDisk != (want.Hash != "") {
			t.Errorf("%s: %+v", name, want)
		}
		for _, more := range []string{"?only-for-the-service", " --id " + uuid.New().String(), " -p protected=true", ""} {
			if got := push("--from " + mirror.URL + "/" + name + more); got != want {
				t.Errorf("%s%s: got %+v, want %+v", name, more, got, want)
			}
		}
		if strings.HasPrefix(name, "disk") && requests.Load() != 1 {
			t.Errorf("%s: %d requests for a link that may work only once", name, requests.Load())
		}
	}
	if got := push("--disk-format raw --from " + mirror.URL + "/page.raw"); got.Code != 0 {
		t.Errorf("with a format: %+v", got)
	}
	if left := len(strings.Fields(s.user("image list --ids", 0))); left != images {
		t.Errorf("%d images after %d successful pushes", left, images)
	}
}

// A push that can't delete its image leaves the same as a push that is killed.
func TestPushFromURLNeverOffersWrongFile(t *testing.T) {
	files := map[string]string{"/page.raw": "<html>", "/cut.raw": "\x1f\x8b\x08\x00"}
	mirror := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = w.Write([]byte(files[r.URL.Path]))
	}))
	defer mirror.Close()
	s := startTestNode(t, "import.allowed_hosts=[127.0.0.1]", "import.allowed_ports=[]")
	node, err := url.Parse(s.url)
	testkit.Must(t, err)
	forward := httputil.NewSingleHostReverseProxy(node)
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodDelete {
			w.WriteHeader(http.StatusForbidden)
		} else {
			forward.ServeHTTP(w, r)
		}
	}))
	defer front.Close()
	for path := range files {
		if code, _, _ := runCommand("push", "-q", "--endpoint", front.URL, "--visibility", "public", "--from", mirror.URL+path); code == 0 {
			t.Errorf("%s was accepted", path)
		}
	}
	for _, query := range []string{"status=active", "visibility=public&status=active&os_hidden=true"} {
		answer, err := front.Client().Get(front.URL + "/v2/images?" + query)
		testkit.Must(t, err)
		var list struct{ Images []struct{ Name string } }
		testkit.Must(t, errors.Join(json.NewDecoder(answer.Body).Decode(&list), answer.Body.Close()))
		if len(list.Images) > 0 || answer.StatusCode != http.StatusOK {
			t.Errorf("%s: %s with %v", query, answer.Status, list.Images)
		}
	}
}

func TestPushDownloadsForServiceWithoutWebDownload(t *testing.T) {
	s := startTestNode(t, "import.methods=[glance-direct]")
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Write([]byte("disk"))
	}))
	defer web.Close()
	s.user("push -q --from "+web.URL+"/a.raw", 0)
	s.user("pull -q a.raw -", 0, "disk")
}
