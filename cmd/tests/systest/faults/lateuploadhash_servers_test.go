//go:build servers

package faults

import (
	"crypto/sha512"
	"encoding/hex"
	"os"
	"path/filepath"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// With api.hash_after_upload, a node is killed before it has hashed an upload. Another node adds the
// hashes.
func TestOtherNodeHashesUploadOfKilledNode(t *testing.T) {
	t.Parallel()
	nodes := testenv.Cluster(t, 2, "api.hash_after_upload=true")
	for _, n := range nodes { // so that the hash is outstanding when the node dies
		if code, body := nodetest.On(t, n.Ops).Text("POST", "/services", `{"do": "pause", "name": "hash-queue"}`, "Content-Type", "application/json"); code != 200 {
			t.Fatal(code, body)
		}
	}
	a, b := nodetest.On(t, nodes[0].API), nodetest.On(t, nodes[1].API)
	file := filepath.Join(t.TempDir(), "image")
	nodetest.WriteRandom(t, file, 10<<20+5)
	id := a.Create("hashed later", "raw")
	a.Upload(id, file)
	if m := b.Show(id); m["status"] != "active" || m["checksum"] != nil || m["os_hash_algo"] != nil || m["os_hash_value"] != nil {
		t.Errorf("after the upload: %v", m)
	}
	b.CheckDownload(id, file)
	nodes[0].Kill()

	if code, body := nodetest.On(t, nodes[1].Ops).Text("POST", "/services", `{"do": "resume", "name": "hash-queue"}`, "Content-Type", "application/json"); code != 200 {
		t.Fatal(code, body)
	}
	testkit.Must(t, nodetest.RunService(t, nodes[1], "hash-queue"))
	testkit.WaitUntil(t, "the image has its hashes", func() bool { return b.Show(id)["os_hash_value"] != nil })
	data, err := os.ReadFile(file)
	testkit.Must(t, err)
	sum := sha512.Sum512(data)
	if m := b.Show(id); m["os_hash_value"] != hex.EncodeToString(sum[:]) || m["os_hash_algo"] != "sha512" || m["checksum"] == nil {
		t.Errorf("after the queue: %v", m)
	}
	b.CheckDownload(id, file)
}
