package importing

import (
	"context"
	"encoding/binary"
	"slices"
	"strings"
	"testing"

	"glimpse/proxy/images/importing/remote"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// qcow2Regions is another region whose images have the format qcow2.
type qcow2Regions struct{ regions }

func (r qcow2Regions) Open(ctx context.Context, token secret.Text, _, _, _ string) (remote.Image, error) {
	m, err := r.openRemote(ctx, token)
	m.DiskFormat = "qcow2"
	return m, err
}

func TestDownloadOfPartialDiskFails(t *testing.T) {
	// The first table of this file comes last, so only the store can show the table with the first cluster.
	whole := origintest.MakeQcow2([]byte(strings.Repeat("disk", 50_000)))
	be := binary.BigEndian
	first := whole[be.Uint64(whole[40:]):]
	whole = slices.Concat(whole, make([]byte, 2*geometry.ChunkSize), first)
	be.PutUint64(whole[40:], uint64(len(whole)-len(first)))
	far := slices.Clone(whole)
	be.PutUint64(far[uint32(be.Uint64(far[be.Uint64(far[40:]):])):], 1<<30)
	for _, raw := range []string{"", "main"} {
		for _, method := range []Method{WebDownload, GlanceDownload} {
			s := newSite(t)
			s.raw, s.configure = raw, func(c *Config) { c.Remote = qcow2Regions{regions{s.web}} }
			n, active := s.start("n1"), 0
			for _, c := range []struct {
				what    string
				file    []byte
				refusal string
			}{
				{"whole", whole, ""},
				{"half", whole[:len(whole)/2], "The qcow2 file is cut off"},
				{"cluster beyond the end", far, "The qcow2 file is cut off"},
				{"empty", nil, map[Method]string{WebDownload: "The file is empty"}[method]},
			} {
				m := n.queue()
				n.makeQcow2(m)
				s.web.data = string(c.file)
				r := Request{Image: s.get(m.ID), Method: method, URI: "http://mirror/a"}
				r.Remote.Region, r.Remote.ImageID = "other", m.ID
				said := n.runImport(r)
				status := s.get(m.ID).Status
				if (status == image.Active) != (c.refusal == "") || !strings.HasPrefix(said, c.refusal) {
					t.Errorf("%s, %s, raw store %q: the image is %s: %s", method, c.what, raw, status, said)
				}
				if status == image.Active {
					active++
				}
			}
			s.checkObjects(n, map[string]int{"main": active})
		}
	}
}
