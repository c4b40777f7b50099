package node

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// The edge node knows nothing of the centre's stores: one has no zone, and one is the folder of a single node.
func TestEdgeNodeGetsItsProofFromOtherNodes(t *testing.T) {
	t.Parallel() // the nodes wait for their gossip
	c := newFarCloud(t)
	centre := c.start("centre", []string{"common", "own"},
		"stores.common.zone=", "stores.own.zone=", "stores.own.shared=false")
	edge := c.start("edge", []string{"edge"}, "cluster.edge=true")
	for _, store := range []string{"common", "own"} {
		id := path.Base(centre.user().with("X-Image-Meta-Store", store).upload("", "data"))
		command := c.openCommand(centre)
		copyToEdge := func() {
			m, err := centre.db.Images.Get(t.Context(), id)
			testkit.Must(t, err)
			testkit.Must(t, command.Copier.Copy(t.Context(), m, "edge", nil))
		}
		copyToEdge()
		centre.user().expect(204, "DELETE", "/v2/stores/edge/"+id, "")
		c.expectFiles("edge")

		// Without the file at the centre, a recorded deletion waits, and the doctor says so.
		copyToEdge()
		file := filepath.Join(c.dir, store, id)
		testkit.Must(t, os.Rename(file, file+".aside"))
		var left image.Location
		_, err := centre.db.Images.Update(t.Context(), id, func(m *image.Image) error {
			left, m.Locations = m.Locations[1], m.Locations[:1]
			return nil
		})
		testkit.Must(t, err)
		_, err = centre.db.Uploads.MarkForDeletion(t.Context(), id, left)
		testkit.Must(t, err)
		_, err = edge.reaper.RunOnce(t.Context())
		testkit.Must(t, err)
		c.expectFiles("edge", id)
		if doubts := edge.forDoctor(command).Doubts; len(doubts) != 1 || doubts[0].ImageID != id {
			t.Errorf("doubts: %v", doubts)
		}
		testkit.Must(t, os.Rename(file+".aside", file))
		_, err = edge.reaper.RunOnce(t.Context())
		testkit.Must(t, err)
		c.expectFiles("edge")
	}
}

func TestDoctorExplainsDeletionsThatWait(t *testing.T) {
	t.Parallel()
	c := newFarCloud(t)
	testkit.Must(t, os.Symlink("main", filepath.Join(c.dir, "alias")))
	n := c.start("main", []string{"main", "alias", "old"},
		"stores.alias.zone=main", "stores.old.zone=main", "stores.old.read_only=true")
	id := path.Base(n.user().upload("", "data"))
	_, err := n.db.Images.Update(t.Context(), id, func(m *image.Image) error {
		m.Locations = []image.Location{image.LocationIn("gone", secret.Text("file:///gone/"+id))}
		return nil
	})
	testkit.Must(t, err)
	for _, store := range []string{"main", "old"} {
		_, err := n.db.Deletions.ReleaseObject(t.Context(), id, store, n.id, secret.Text("file://"+filepath.Join(c.dir, store, id)))
		testkit.Must(t, err)
	}
	_, err = n.db.Deletions.ReleaseObject(t.Context(), id, "gone", registry.UnknownNode, "file:///gone/lost")
	testkit.Must(t, err)
	command := c.openCommand(n)
	testkit.Eventually(t, func() (bool, string) {
		_, _ = n.reaper.RunOnce(t.Context()) // the report shows the result
		report := fmt.Sprint(n.forDoctor(command).Examine(t.Context()).Report)
		return strings.Contains(report, "the store main has doubtful deletions (1, for the images "+id) &&
			strings.Contains(report, "deletions wait for the read-only store old (1)") &&
			strings.Contains(report, "no node has found in its folder (1, for the images "+id) &&
			strings.Contains(report, "alias and main are two ids") && !strings.Contains(report, "old are two"), report
	})
}
