package importing

import (
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/proxy/images/operations"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/image"
)

func TestImportedDataHasGlancesName(t *testing.T) {
	s := newSite(t)
	s.raw = "third"
	n := s.start("n1")
	stage := func(m image.Image, file string, unchecked bool) image.Image {
		u := operations.Upload{Image: m, Body: strings.NewReader(file), Announced: -1}
		_, err := n.cfg.Uploader.Stage(t.Context(), operations.Staging{Upload: u, Unchecked: unchecked})
		testkit.Must(t, err)
		return m
	}
	qcow2 := func() image.Image { m := n.queue(); return stage(m, n.makeQcow2(m), false) }
	s.web.data = data
	want := map[string]int{}
	for name, r := range map[string]Request{
		"staged":                      {Image: n.stage(data), Method: GlanceDirect, Stores: []string{"main"}},
		"staged for another store":    {Image: n.stage(data), Method: GlanceDirect, Stores: []string{"second"}},
		"staged under a private name": {Image: stage(n.queue(), data, true), Method: GlanceDirect, Stores: []string{"main"}},
		"staged, and converted":       {Image: qcow2(), Method: GlanceDirect, Stores: []string{"main", "third"}},
		"downloaded":                  {Image: n.queue(), Method: WebDownload, URI: "http://a/b", Stores: []string{"main", "second"}},
	} {
		r.MustSucceed = true
		if task := s.wait(n.start(r).ID); task.Status != registry.TaskSuccess {
			t.Errorf("%s: %s", name, task.Message)
		}
		m := s.get(r.Image.ID)
		checkImported(t, m, image.Active, r.Stores...)
		for _, l := range m.Locations {
			want[l.Metadata[image.StoreKey]]++
			if key := origin.ObjectKey(l.URL); key != m.ID {
				t.Errorf("%s: image %s has the key %s", name, m.ID, key)
			}
		}
	}
	s.checkObjects(n, want)
}
