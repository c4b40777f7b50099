package importing

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"crypto/sha512"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
	"uuid"

	"glimpse/bench/testkit"
	"glimpse/proxy/images/importing/fetch"
	"glimpse/proxy/images/importing/plugins"
	"glimpse/proxy/images/operations"
	"glimpse/registry"
	"glimpse/registry/image"
)

func sha256Of(file string) string { return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(file))) }
func sha512Of(file string) string { return fmt.Sprintf("sha512:%x", sha512.Sum512([]byte(file))) }

func (s *site) expect(m image.Image, hash string) image.Image {
	s.t.Helper()
	m, err := s.reg.Update(s.t.Context(), m.ID, func(m *image.Image) error {
		m.Properties[image.ExpectedHashProperty] = hash
		return nil
	})
	testkit.Must(s.t, err)
	return m
}

// runImport returns the message of a task that has failed, or "".
func (n *testNode) runImport(r Request) string {
	r.MustSucceed, r.Caller.Token = true, "token"
	if task := n.site.wait(n.start(r).ID); task.Status != registry.TaskSuccess {
		return task.Message
	}
	return ""
}

func uploadOf(m image.Image, file string) operations.Upload {
	return operations.Upload{Image: m, Body: strings.NewReader(file), Announced: int64(len(file))}
}

// waysOfArrival give a file to an image that expects a hash. They return the text of the error, or "".
var waysOfArrival = map[string]func(n *testNode, m image.Image, file, hash string) string{
	"upload": func(n *testNode, m image.Image, file, hash string) string {
		if _, err := n.cfg.Uploader.Upload(n.site.t.Context(), uploadOf(n.site.expect(m, hash), file)); err != nil {
			return err.Error()
		}
		return ""
	},
	"expected, then staged": func(n *testNode, m image.Image, file, hash string) string {
		if _, err := n.Stage(n.site.t.Context(), uploadOf(n.site.expect(m, hash), file)); err != nil {
			return err.Error()
		}
		return n.runImport(Request{Image: m, Method: GlanceDirect})
	},
	"staged, then expected": func(n *testNode, m image.Image, file, hash string) string {
		_, err := n.Stage(n.site.t.Context(), uploadOf(m, file))
		testkit.Must(n.site.t, err)
		return n.runImport(Request{Image: n.site.expect(m, hash), Method: GlanceDirect})
	},
	"web-download": func(n *testNode, m image.Image, _, hash string) string {
		return n.runImport(Request{Image: n.site.expect(m, hash), Method: WebDownload, URI: "http://mirror/a", AllStores: true})
	},
	"glance-download": func(n *testNode, m image.Image, _, hash string) string {
		remote := RemoteImage{Region: "other", ImageID: uuid.New().String()}
		return n.runImport(Request{Image: n.site.expect(m, hash), Method: GlanceDownload, Remote: remote})
	},
}

func TestExpectedHashIsCheckedOnEveryWay(t *testing.T) {
	for raw, algorithms := range map[string][]func(string) string{"": {sha256Of, sha512Of}, "main": {sha256Of}} {
		s := newSite(t)
		s.raw = raw
		n := s.start("n1")
		file := n.makeQcow2(n.queue())
		s.web.data = file
		arrive := func(way, hash string) (image.Image, string) {
			m := n.queue()
			n.makeQcow2(m)
			said := waysOfArrival[way](n, m, file, strings.ToUpper(hash))
			return s.get(m.ID), said
		}
		for _, hashOf := range algorithms {
			for way := range waysOfArrival {
				m, said := arrive(way, hashOf("other"))
				if m.Status != image.Queued || m.VerifiedHash() != "" ||
					!strings.Contains(said, hashOf("other")) || !strings.Contains(said, hashOf(file)) {
					t.Errorf("%s, raw store %q: the image is %s with %v: %s", way, raw, m.Status, m.Properties, said)
				}
			}
		}
		s.checkObjects(n, nil)
		for _, hashOf := range algorithms {
			for way := range waysOfArrival {
				m, said := arrive(way, hashOf(file))
				_, expects := m.Properties[image.ExpectedHashProperty]
				if m.Status != image.Active || expects || string(m.VerifiedHash()) != hashOf(file) {
					t.Errorf("%s, raw store %q: the image is %s with %v: %s", way, raw, m.Status, m.Properties, said)
				}
			}
		}
	}
}

func TestNoDownloadFromBadMirrorBecomesActive(t *testing.T) {
	pack := func(disk []byte) []byte {
		var b bytes.Buffer
		w := gzip.NewWriter(&b)
		_, _ = w.Write(disk)
		testkit.Must(t, w.Close())
		return b.Bytes()
	}
	random, disk, other := testkit.Rand(t), testkit.Bytes(100_000), testkit.Bytes(100_000)
	type download struct{ wanted, sent []byte }
	var downloads []download
	packedDisk, packedOther := pack(disk), pack(other)
	for i := range 102 {
		d, swapped := download{disk, disk}, other
		if i%2 == 0 {
			d.wanted, swapped = packedDisk, packedOther
		}
		d.sent = slices.Clone(d.wanted)
		switch at := random.IntN(len(d.sent)); {
		case i >= 100: // the good ones
		case i%3 == 0:
			d.sent = d.sent[:at]
		case i%3 == 1:
			d.sent[at] ^= 1 << random.IntN(8)
		default:
			d.sent = swapped
		}
		downloads = append(downloads, d)
	}
	mirror := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		i, _ := strconv.Atoi(path.Base(r.URL.Path))
		_, _ = w.Write(downloads[i].sent)
	}))
	defer mirror.Close()
	fetcher := fetch.New(fetch.Rules{AllowedHosts: []string{"127.0.0.1"}}, fetch.Limits{})
	defer fetcher.Close()
	pipeline, err := plugins.New(plugins.Config{Plugins: []string{"image_decompression"}})
	testkit.Must(t, err)
	s := newSite(t)
	s.configure = func(c *Config) { c.Fetcher, c.Plugins = fetcher, pipeline }
	n := s.start("n1")
	for i, d := range downloads {
		hashOf := []func(string) string{sha256Of, sha512Of}[i/6%2]
		m := s.expect(n.queue(), hashOf(string(d.wanted)))
		said := n.runImport(Request{Image: m, Method: WebDownload, URI: fmt.Sprint(mirror.URL, "/", i)})
		m = s.get(m.ID)
		if i < 100 && (m.Status != image.Queued || !strings.Contains(said, hashOf(string(d.sent)))) {
			t.Errorf("bad download %d: the image is %s: %s", i, m.Status, said)
		}
		if i >= 100 && (m.Status != image.Active || string(m.DataHash()) != sha512Of(string(disk))) {
			t.Errorf("good download %d: the image is %s: %s", i, m.Status, said)
		}
	}
	s.checkObjects(n, map[string]int{"main": 2})
}
