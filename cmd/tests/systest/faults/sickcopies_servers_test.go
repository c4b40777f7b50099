//go:build servers

package faults

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
)

// A node that has lost a store copies from it through other nodes, and leaves the copies to it to them.
func TestSickNodeFailsNoCopy(t *testing.T) {
	t.Parallel()
	c := newSickCluster(t, sickCell{part: sickStore("file", connectFileStore), fault: notMounted, mode: withDatabase}, nil)
	c.addStore("keep=[{tag: kept}]")
	c.startAndFallSick(nil)
	c.eventually("the status names the node", c.statusNamesFault)
	sick, ctx := c.sick[0], t.Context()
	copyTo := func(store string, image faulttest.SickImage) {
		body := []byte(`{"method": {"name": "copy-image"}, "stores": ["` + store + `"]}`)
		_, err := sick.Call(ctx, "", "POST", "/v2/images/"+image.ID+"/import", body, "Content-Type", "application/json")
		testkit.Must(t, err)
		c.awaitCopy(image)
	}
	for _, image := range c.images.first[:3] {
		copyTo("main", image)
	}
	c.eventually("the sick node has the reports of the others", func() error {
		text, err := sick.askOps("/status.json")
		if err == nil && !strings.Contains(string(text), "can't use a store") {
			return fmt.Errorf("its status is %.300s", text)
		}
		return err
	})
	copyTo("tested", c.images.otherStore[0]) // the node that accepts a request has the first right to its job
	for _, image := range c.images.otherStore {
		_, err := sick.Call(ctx, "", "PUT", "/v2/images/"+image.ID+"/tags/kept", nil)
		testkit.Must(t, err)
	}
	for _, image := range c.images.otherStore {
		c.awaitCopy(image)
	}
}

// awaitCopy waits until both stores have an image.
func (c *sickCluster) awaitCopy(image faulttest.SickImage) {
	c.eventually("the copy exists", func() error {
		if strings.Contains(c.sick[0].Log(), "a store could not get an image") {
			c.t.Fatal("the sick node has failed a copy")
		}
		var record struct{ Stores string }
		text, err := c.nodes[0].Call(c.t.Context(), "", "GET", "/v2/images/"+image.ID, nil)
		if err != nil || json.Unmarshal(text, &record) != nil || !strings.Contains(record.Stores, ",") {
			return fmt.Errorf("%s: %w", text, err)
		}
		return nil
	})
}
