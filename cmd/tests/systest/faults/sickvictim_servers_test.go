//go:build servers

package faults

import (
	"bytes"
	"context"
	"fmt"

	"glimpse/bench/testkit"
)

// This file has the requests that meet small faults.

// victimPrefix begins the ids of the victim's new images, so that a fault can choose their objects.
const victimPrefix = "badbad00-0bad"

func victimDownloads(ctx context.Context, c *smallCell, n *sickNode) error {
	return n.Download(ctx, c.victimToken, c.victimImage)
}

func victimUploads(ctx context.Context, c *smallCell, n *sickNode) error {
	_, err := c.uploadAsVictim(ctx, n)
	return err
}

// victimRepeatsUpload sends the data of one image, unless the image is active.
func victimRepeatsUpload(ctx context.Context, c *smallCell, n *sickNode) error {
	record, err := n.Call(ctx, c.victimToken, "GET", "/v2/images/"+c.victimImage.ID, nil)
	if err != nil || bytes.Contains(record, []byte(`"active"`)) {
		return err
	}
	return c.sendAsVictim(ctx, n, c.victimImage.ID)
}

func victimDeletes(_ context.Context, c *smallCell, n *sickNode) error {
	id, err := c.uploadAsVictim(c.t.Context(), n) // otherwise a busy machine would never reach the deletion
	if err == nil {
		_, err = n.Call(c.t.Context(), c.victimToken, "DELETE", "/v2/images/"+id, nil)
	}
	return err
}

func victimTags(ctx context.Context, c *smallCell, n *sickNode) error {
	_, err := n.Call(ctx, c.victimToken, "PUT", "/v2/images/"+c.victimImage.ID+"/tags/"+c.small.name, nil)
	return err
}

func victimListsMetadefs(ctx context.Context, c *smallCell, n *sickNode) error {
	_, err := n.Call(ctx, c.victimToken, "GET", "/v2/metadefs/namespaces", nil)
	return err
}

func (c *smallCell) createAsVictim(ctx context.Context, n *sickNode) (id string, err error) {
	id = victimPrefix + testkit.ID(c.t)[len(victimPrefix):]
	record := fmt.Appendf(nil, `{"id": %q, "disk_format": "raw", "container_format": "bare"}`, id)
	_, err = n.Call(ctx, c.victimToken, "POST", "/v2/images", record, "Content-Type", "application/json")
	return id, err
}

func (c *smallCell) sendAsVictim(ctx context.Context, n *sickNode, id string) error {
	_, err := n.Call(ctx, c.victimToken, "PUT", "/v2/images/"+id+"/file", testkit.DataBytes(c.t, smallImageSize),
		"Content-Type", "application/octet-stream", "X-Image-Meta-Store", c.uploadStore())
	return err
}

func (c *smallCell) uploadAsVictim(ctx context.Context, n *sickNode) (id string, err error) {
	if id, err = c.createAsVictim(ctx, n); err == nil {
		err = c.sendAsVictim(ctx, n, id)
	}
	return id, err
}
