package upstream

import (
	"crypto/sha512"
	"encoding/hex"
	"strings"
	"testing"

	"glimpse/registry"
	"glimpse/registry/image"
)

// replaceFile gives the image other data of the same size.
func (g *glance) replaceFile() {
	g.data, g.updated = strings.Repeat("new!", len(g.data)/4), "2026-01-02T03:04:06Z"
}

func TestImageWithoutHashHasNewData(t *testing.T) {
	g := newGlance(t, 300<<10)
	g.hash = ""
	n := newTestNode(t, g, "n1", nil)
	for range 2 {
		n.Responses.noteChange("/v2/images/" + imageID) // as after max_staleness
		if got, err := n.read("good", 0, -1); err != nil || got != g.data {
			t.Errorf("new data: %v, %v", got == g.data, err)
		}
		g.replaceFile()
	}
}

// The record of an image changes, and only one node has a client afterwards. The others have outdated records and valid tokens.
func TestNodesWithOutdatedRecordDontRead(t *testing.T) {
	for _, change := range []string{"hash follows", "other data"} {
		for last := range 3 {
			t.Run(change, func(t *testing.T) {
				g := newGlance(t, 300<<10)
				hash := g.hash
				if change == "hash follows" {
					g.hash = ""
				}
				nodes, _ := newTestCluster(t, g, "n1", "n2", "n3")
				for _, n := range nodes {
					if got, err := n.read("good", 0, -1); err != nil || got != g.data {
						t.Fatal("first read", err)
					}
				}
				if change == "other data" {
					g.replaceFile()
					sum := sha512.Sum512([]byte(g.data))
					hash = hex.EncodeToString(sum[:])
				}
				g.hash = hash
				nodes[last].Responses.noteChange("/v2/images/" + imageID) // as after max_staleness
				if got, err := nodes[last].read("good", 0, -1); err != nil || got != g.data {
					t.Errorf("node %d: %v; new data: %v", last+1, err, got == g.data)
				}
			})
		}
	}
}

// Nova repeats an interrupted upload with the rest of its file, and through another node if the first one has failed.
func TestInterruptedUploadIsNotContinued(t *testing.T) {
	nodes, all := newTestCluster(t, newGlance(t, 1), "n1", "n2", "n3")
	begin := func(n *node, id string, size int64) image.Kind {
		return image.KindOf(n.Forwarder.BeginUpload(t.Context(), imageID, registry.UploadRequest{ID: id, Size: size}))
	}
	none := image.KindOf(nil)
	if k := begin(nodes[0], "req-1", -1); k != none {
		t.Fatal("the first request", k)
	}
	all.Delete("n1")
	for _, c := range []struct {
		id   string
		size int64
		want image.Kind
	}{{"req-1", -1, image.Conflict}, {"req-1", 5, image.Conflict}, {"", -1, none}, {"", -1, none}, {"req-2", 9, none}, {"req-2", 9, none}, {"req-2", 5, image.Conflict}} {
		if k := begin(nodes[1], c.id, c.size); k != c.want {
			t.Errorf("%+v: %v", c, k)
		}
	}
}
