//go:build long

package clients

import (
	"bytes"
	"crypto/sha1"
	"encoding/hex"
	"os"
	"path/filepath"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/tests/systest/nodetest"
)

// A user deletes the image of running guests. Both nodes restart, so that they read the data from the store
// again, and each through the other.
func TestClusterServesDeletedImageThatHostUses(t *testing.T) {
	t.Parallel()
	dsn, images := testenv.MariaDB(t), t.TempDir()
	first := testenv.MemberSettings(t, "one", dsn, "", images)
	one := testenv.Glimpse(t, first...)
	two := testenv.Glimpse(t, testenv.MemberSettings(t, "two", dsn, first[1][len("listen.gossip="):], images)...)
	nodes := []*testenv.Node{one, two}
	nodetest.WaitForCluster(t, nodes...)

	data := testkit.DataBytes(t, 66<<20) // in two extents
	file := filepath.Join(t.TempDir(), "image")
	testkit.Must(t, os.WriteFile(file, data, 0o600))
	id := nodetest.On(t, one.API).Create("x", "raw")
	nodetest.On(t, one.API).Upload(id, file)
	s, err := imageapi.Open(t.Context(), imageapi.Login{Endpoint: one.URL("")})
	testkit.Must(t, err)
	defer s.Close()
	name := sha1.Sum([]byte(id))
	find := func(n *testenv.Node) (imageapi.Disk, error) {
		d, err := s.FindDisk(t.Context(), n.URL(""), hex.EncodeToString(name[:]))
		return d, err
	}
	if ok, err := s.ServesDisks(t.Context(), two.URL("")); !ok || err != nil {
		t.Errorf("the node finds no disks: %v", err)
	}
	if life, _, err := s.HoldImage(t.Context(), two.URL(""), id, "host"); err != nil || life < 24*time.Hour {
		t.Fatal(life, err)
	}
	if code, body := nodetest.On(t, two.API).Text("DELETE", "/v2/images/"+id, ""); code != 204 {
		t.Fatal(code, body)
	}
	for _, n := range nodes {
		n.Stop()
	}
	for _, n := range nodes {
		n.Start()
	}
	nodetest.WaitForCluster(t, nodes...)
	for _, n := range nodes {
		nodetest.WaitForServices(t, n)
		testkit.Must(t, nodetest.RunService(t, n, "scrubber"))
		testkit.Must(t, nodetest.RunService(t, n, "reaper"))
		d, err := find(n)
		if err != nil || d.ImageID != id || d.Size != int64(len(data)) {
			t.Fatalf("got %+v, %v", d, err)
		}
		err = s.ReadBlocks(t.Context(), n.URL(""), d, []uint32{1055, 0, 1023}, time.Minute, func(block uint32, b []byte, _ [32]byte) error {
			if !bytes.Equal(b, data[block<<16:block<<16+uint32(len(b))]) {
				t.Errorf("block %d has other data", block)
			}
			return nil
		})
		testkit.Must(t, err)
	}

	testkit.Must(t, s.ReleaseImage(t.Context(), one.URL(""), id, "host"))
	testkit.Must(t, nodetest.RunService(t, two, "scrubber"))
	if n := nodetest.CountFiles(t, images); n > 0 {
		t.Errorf("%d files are left after the last hold", n)
	}
	testkit.WaitUntil(t, "the node has forgotten the image", func() bool {
		_, err := find(one)
		return imageapi.CodeOf(err) == imageapi.NotFound
	})
}
