package importing

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"fmt"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/proxy/images/importing/plugins"
	"glimpse/registry/image"
)

// packRootFileSystem returns a tar archive with a first file of this size, and further small files.
func packRootFileSystem(t *testing.T, size, files int) (plain, compressed string) {
	var archive, zipped bytes.Buffer
	w := tar.NewWriter(&archive)
	for i := range files {
		testkit.Must(t, w.WriteHeader(&tar.Header{Name: fmt.Sprint("bin/", i), Size: int64(size)}))
		_, _ = w.Write(testkit.Bytes(size))
		size = 4000
	}
	testkit.Must(t, w.Close())
	z := gzip.NewWriter(&zipped)
	_, _ = z.Write(archive.Bytes())
	testkit.Must(t, z.Close())
	return archive.String(), zipped.String()
}

func TestRootFileSystemIsImportedUnlessCut(t *testing.T) {
	pipeline, err := plugins.New(plugins.Config{Plugins: []string{"image_decompression"}})
	testkit.Must(t, err)
	s := newSite(t)
	s.configure = func(c *Config) { c.Plugins = pipeline }
	n, active := s.start("n1"), 0
	for _, c := range []struct{ size, files, downloads int }{
		{1000, 2, 1},
		{1000, 80, 1},
		{200_000, 80, 2}, // the first file may be a disk, so the node begins to store it
	} {
		plain, compressed := packRootFileSystem(t, c.size, c.files)
		for _, whole := range []string{plain, compressed} {
			for _, way := range []string{"expected, then staged", "web-download"} {
				s.web.data = whole
				s.web.opened.Store(0)
				m := n.queue()
				said := waysOfArrival[way](n, m, whole, sha256Of(whole))
				if m = s.get(m.ID); m.Status != image.Active || string(m.DataHash()) != sha512Of(plain) {
					t.Errorf("%v, %s: the image is %s: %s", c, way, m.Status, said)
				}
				if got := int(s.web.opened.Load()); got > c.downloads {
					t.Errorf("%v: %d downloads", c, got)
				}
				active++
			}
			cut := whole[:len(whole)-2000]
			for file, want := range map[string]string{cut: "is incomplete", whole: sha256Of(whole)} {
				s.web.data = file
				if said := waysOfArrival["web-download"](n, n.queue(), file, sha256Of(cut)); !strings.Contains(said, want) {
					t.Errorf("%v: got %q, want %q", c, said, want)
				}
			}
		}
	}
	s.checkObjects(n, map[string]int{"main": active, "second": active / 2, "third": active / 2})
}
