package push

import (
	"bytes"
	"compress/gzip"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
)

func packGzip(t *testing.T, data []byte) []byte {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = w.Write(data)
	testkit.Must(t, w.Close())
	return b.Bytes()
}

func (s *service) newRequest(t *testing.T, name string, file []byte) Request {
	t.Setenv("TMPDIR", t.TempDir())
	return Request{Config: s.newPush(t, file, false), FileName: name, BeginStep: func(string, int64) {}}
}

func TestFileIsJudgedUnlessUserNamesFormat(t *testing.T) {
	disk, ramdisk := append([]byte("disk"), make([]byte, 600_000)...), packGzip(t, []byte("070701\x00"))
	archive := packGzip(t, disk)
	for name, c := range map[string]struct {
		file, want []byte
		code       imageapi.Code
		refusal    string
	}{
		"a.raw":       {file: disk, want: disk},
		"a.raw.gz":    {file: archive, want: disk},
		"agent.gz":    {file: ramdisk, want: ramdisk},
		"cut.gz":      {archive[:len(archive)-3], nil, imageapi.WrongData, "is incomplete"},
		"large.gz":    {packGzip(t, make([]byte, 1<<20+1)), nil, imageapi.WrongData, "size limit of 1048576 bytes"},
		"a.7z":        {[]byte("7z\xbc\xaf\x27\x1c"), nil, imageapi.Usage, "7z archive"},
		"missing.img": {[]byte("\n<!DOCTYPE html>"), nil, imageapi.WrongData, "web page"},
	} {
		s := newService(t, nil, bytes.Clone)
		s.answer("/glimpse/v1/features", map[string]any{"image_size_cap": 1 << 20})
		r := s.newRequest(t, name, c.file)
		result, err := r.Do(t.Context())
		if imageapi.CodeOf(err) != c.code || err != nil && (!strings.Contains(err.Error(), c.refusal) || len(s.created) > 0) {
			t.Errorf("%s: %d images: %v", name, len(s.created), err)
		}
		if got := s.data[result.Image.ID]; !bytes.Equal(got, c.want) {
			t.Errorf("%s: the service has %d bytes, want %d", name, len(got), len(c.want))
		}
		r.KeepBytes = true
		if result, err = r.Do(t.Context()); err != nil || !bytes.Equal(s.data[result.Image.ID], c.file) {
			t.Errorf("%s with a format: %v", name, err)
		}
	}
}

// The service can't compare the hash, so this machine downloads the file.
func TestDownloadWithFormatMayBeRamdiskButNoArchive(t *testing.T) {
	for content, isRefused := range map[string]bool{"070701": false, "disk": true} {
		file := packGzip(t, []byte(content))
		mirror := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(file) }))
		s := newService(t, nil, bytes.Clone)
		r := s.newRequest(t, "a.gz", nil)
		r.URL, r.File, r.KeepBytes, r.Expected = mirror.URL, nil, true, hashOf(file)
		r.Attributes = map[string]any{"disk_format": "raw", "container_format": "bare"}
		result, err := r.Do(t.Context())
		if (imageapi.CodeOf(err) == imageapi.Usage) != isRefused || bytes.Equal(s.data[result.Image.ID], file) == isRefused {
			t.Errorf("%s: %v", content, err)
		}
		mirror.Close()
	}
}

// This service refuses downloads, as a policy can.
func TestImportThatCantBeReadIsJudgedByItsURL(t *testing.T) {
	mirror := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("<html>")) }))
	s := newImportService(t, "success")
	r := s.newRequest(t, "a.raw", nil)
	r.URL, r.File, r.Attributes = mirror.URL, nil, map[string]any{}
	if _, err := r.Do(t.Context()); imageapi.CodeOf(err) != imageapi.WrongData || len(s.remainingImages()) > 0 {
		t.Errorf("images %v: %v", s.remainingImages(), err)
	}
	mirror.Close()
	if result, err := r.Do(t.Context()); err != nil || result.Warning == "" || len(s.remainingImages()) != 1 {
		t.Errorf("without access to the URL: %+v, %v", result, err)
	}
}
