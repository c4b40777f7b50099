package upstream

import (
	"context"
	"crypto/sha512"
	"encoding/hex"
	"encoding/json"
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

// olderPeers are nodes that don't know question.Key.
type olderPeers struct{ testPeers }

func (p olderPeers) Ask(ctx context.Context, id string, q []byte) ([]byte, error) {
	var asked map[string]any
	if err := json.Unmarshal(q, &asked); err != nil {
		return nil, err
	}
	delete(asked, "key")
	q, err := json.Marshal(asked)
	if err != nil {
		return nil, err
	}
	return p.testPeers.Ask(ctx, id, q)
}

// The coordinator n1 has the new record. The other nodes claim that they can read the image, but have the old one.
func TestNodesOfEarlierVersionAreLastChoice(t *testing.T) {
	g := newGlance(t, 300<<10)
	nodes, _ := newTestCluster(t, g, "n1", "n2", "n3", "n4", "n5", "n6")
	for _, n := range nodes {
		if _, err := n.read("good", 0, -1); err != nil {
			t.Fatal(err)
		}
	}
	g.replaceFile()
	sum := sha512.Sum512([]byte(g.data))
	g.hash = hex.EncodeToString(sum[:])
	nodes[0].cfg.Peers = olderPeers{nodes[0].cfg.Peers.(testPeers)}
	nodes[0].Responses.noteChange("/v2/images/" + imageID)
	if got, err := nodes[0].read("good", 0, -1); err != nil || got != g.data {
		t.Errorf("%v; new data: %v", err, got == g.data)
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
