package upstream

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"strings"
	"sync"

	"glimpse/cachestore/chunk"
	"glimpse/registry"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// maxUploads limits the uploads that a node remembers.
const maxUploads = 4_096

// uploadTable has the last uploads. They are no part of imageState, because the upstream service has not permitted them yet.
type uploadTable struct {
	mu    sync.Mutex
	sizes *simplelru.LRU[string, int64] // -1: unknown; by image and request
}

// forwarded is an upload that a node forwards to the upstream service.
type forwarded struct {
	Request string `json:"request"` // hash of the request id
	Size    int64  `json:"size"`    // -1: unknown
}

// BeginUpload returns Conflict if the upload may have only the rest of an image, which a Glance does not notice; see
// registry.UploadRequest. All nodes remember it before its first byte is forwarded, because this node can fail.
func (f *Forwarder) BeginUpload(ctx context.Context, imageID string, q registry.UploadRequest) error {
	if q.ID == "" {
		return nil
	}
	sum := sha256.Sum256([]byte(q.ID))
	_, err := f.nodes.askAll(ctx, lookupTimeout, question{Kind: askUpload, Image: strings.ToLower(imageID), Upload: &forwarded{hex.EncodeToString(sum[:]), q.Size}})
	if err == nil {
		return registry.ErrPartialUpload
	}
	return context.Cause(ctx)
}

// noteUpload remembers an upload. The error is chunk.ErrNotFound unless it may continue an earlier one.
func (f *Forwarder) noteUpload(imageID string, u *forwarded) error {
	if u == nil {
		return errors.New("the question has no upload")
	}
	f.uploads.mu.Lock()
	defer f.uploads.mu.Unlock()
	key := imageID + " " + u.Request
	size, known := f.uploads.sizes.Get(key)
	//mutate:replace TestInterruptedUploadIsNotContinued known && => known && false &&
	if known && (u.Size < 0 || u.Size != size) {
		return nil
	}
	f.uploads.sizes.Add(key, u.Size)
	return chunk.ErrNotFound
}
