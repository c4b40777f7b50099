//go:build long

package integrity

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strings"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// rotDuringOutage uploads the same data twice, and changes a byte in the object of one image. Both images are then read
// with cold caches while the nodes have no database. The sound image stays in the ledger.
func (c *sharedCloud) rotDuringOutage() {
	data := make([]byte, 1+c.r.IntN(9<<20))
	_, _ = testkit.RawDisk([32]byte{1, byte(c.r.Uint32()), byte(c.r.Uint32())}).Read(data) // never fails
	rotted, sound := c.uploadTwin(data), c.uploadTwin(data)
	for _, url := range queryTexts(c.t, c.db, "SELECT value FROM image_locations WHERE deleted = 0 AND image_id = '"+rotted.id+"'") {
		testkit.Must(c.t, flipStoredByte(strings.TrimPrefix(url, "file://"), int64(c.r.IntN(len(data)))))
	}
	for _, n := range c.nodes {
		c.sendTo(n.API, "DELETE", "/v2/cache/"+rotted.id, nil, "")
		c.sendTo(n.API, "DELETE", "/v2/cache/"+sound.id, nil, "")
	}
	if c.r.IntN(2) == 0 {
		c.killNode()
	}
	for _, n := range c.nodes {
		for _, v := range []*trackedImage{rotted, sound} {
			if c.r.IntN(4) > 0 { // else the node has neither the record nor the manifest
				c.sendTo(n.API, "HEAD", "/v2/images/"+v.id+"/file", nil, "")
			}
		}
	}
	readBoth := func(when string) {
		for _, v := range []*trackedImage{rotted, sound} {
			for _, n := range c.nodes {
				code, b := c.sendTo(n.API, "GET", "/v2/images/"+v.id+"/file", nil, "")
				if code != 0 && code < 500 && (code != http.StatusOK || !bytes.Equal(b, data)) {
					c.t.Errorf("%s, image %s (rotted: %v) on %s: %d with other data", when, v.id, v == rotted, n.API, code)
				}
			}
		}
	}
	c.link.SetCut(true)
	nodetest.Pause(c.t.Context(), time.Duration(c.r.IntN(2000))*time.Millisecond)
	readBoth("during the outage")
	c.link.SetCut(false)
	for _, n := range c.nodes {
		c.waitUntilFullyReady(n)
	}
	readBoth("after the outage")
	testkit.WaitUntil(c.t, "the rotted image is deleted", func() bool {
		code, _ := c.sendTo(c.nodes[0].API, "DELETE", "/v2/images/"+rotted.id, nil, "")
		return code == http.StatusNoContent || code == http.StatusNotFound
	})
	rotted.status = "deleted"
	c.mu.Lock()
	defer c.mu.Unlock()
	c.images = append(c.images, rotted, sound)
}

// uploadTwin uploads an image to a random node. No other client knows the image yet.
func (c *sharedCloud) uploadTwin(data []byte) *trackedImage {
	node := c.nodes[c.r.IntN(len(c.nodes))]
	c.waitUntilFullyReady(node)
	code, b := c.sendTo(node.API, "POST", "/v2/images", []byte(`{"disk_format": "raw", "container_format": "bare"}`), "application/json")
	var m struct{ ID string }
	if code != http.StatusCreated || json.Unmarshal(b, &m) != nil {
		c.t.Fatalf("create an image: %d %s", code, b)
	}
	if code, b = c.sendTo(node.API, "PUT", "/v2/images/"+m.ID+"/file", data, "application/octet-stream"); code != http.StatusNoContent {
		c.t.Fatalf("upload an image: %d %s", code, b)
	}
	return &trackedImage{id: m.ID, status: "active", data: data}
}
