package upstream

import (
	"context"
	"crypto/sha1" //nolint:gosec // as in Nova
	"encoding/json"
	"errors"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/registry"
	"glimpse/registry/image"
)

// Compute hosts use images as disks of guests, and the upstream service can delete an image at any time. So the nodes
// offer a disk only after one of them has a complete copy of the file, which it keeps while a host holds the image.

// maxReadOrder limits the blocks of a read order, so that an answer of another node has space for it. They have 1 GB.
const maxReadOrder = 16_000

// lookupTimeout limits each question of a lookup, which blocks a thread of Nova. Without an answer, Nova downloads.
const lookupTimeout = 500 * time.Millisecond

// withdrawn is the record of a held image that the upstream service has refused to a compute host.
type withdrawn struct {
	record
	// Holders has a name of a hold for each user who holds the image. Nodes of earlier versions send none.
	Holders []string `json:"glimpse_holders"`
	since   time.Time
}

// Disks asks the nodes for the complete copies that compute hosts use, and holds these copies.
type Disks struct {
	cfg       *settings
	images    *imageTable
	downloads *Downloads
	readers   *Readers
	nodes     *nodes
}

// ImageBySHA1 returns the id of the image whose id has this SHA-1, if a client has downloaded it from a node.
func (d *Disks) ImageBySHA1(ctx context.Context, sum [sha1.Size]byte) (string, error) {
	answer, err := d.nodes.askAll(ctx, lookupTimeout, question{Kind: askImageBySHA1, SHA1: sum})
	if err != nil {
		// A compute host hides the file of a guest if no node knows the image. So a node that hangs must not look like that.
		//mutate:replace TestNodeThatHangsDelaysNoLookup noDisk(err) => noDisk(chunk.ErrNotFound)
		return "", noDisk(err)
	}
	return string(answer), nil
}

// noDisk returns the error for a client.
func noDisk(err error) error {
	if errors.Is(err, chunk.ErrNotFound) {
		return image.Errorf(image.NotFound, "No node has a complete copy of the image.")
	}
	return image.Wrap(image.Unavailable, err, "A node of the cluster does not answer.")
}

// findImage answers ImageBySHA1 for this node.
func (cs *Copies) findImage(sum [sha1.Size]byte) ([]byte, error) {
	var ids []string
	cs.images.all(func(m *imageState) {
		if m.record.ID != "" {
			ids = append(ids, m.record.ID)
		}
	})
	for _, c := range cs.all() {
		ids = append(ids, c.record.ID)
	}
	for _, id := range ids {
		if sha1.Sum([]byte(id)) == sum { //nolint:gosec // as in Nova
			return []byte(id), nil
		}
	}
	return nil, chunk.ErrNotFound
}

// IsCopied is like HasCopy, but begins no copy.
func (d *Disks) IsCopied(ctx context.Context, imageID string) bool {
	_, err := d.nodes.askAll(ctx, lookupTimeout, question{Kind: askHasCopy, Image: imageID})
	return err == nil
}

// HasCopy reports whether a node has a complete copy of an image. If none has, a node begins to make one. That node must
// know about all others that they have none, so that the file is not read twice.
func (d *Disks) HasCopy(ctx context.Context, imageID string) bool {
	_, err := d.nodes.askAll(ctx, lookupTimeout, question{Kind: askHasCopy, Image: imageID})
	if err == nil {
		return true
	}
	if errors.Is(err, chunk.ErrNotFound) {
		err = d.beginCopy(ctx, imageID)
	}
	if err != nil {
		d.cfg.Log.Info("no node makes a complete copy of an image, so compute hosts must download it", "image", imageID, "error", err)
	}
	return false
}

// beginCopy makes the reader of an image read the whole file. If that node has restarted or left, another one becomes the reader.
func (d *Disks) beginCopy(ctx context.Context, imageID string) error {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	r := &readerStream{readers: d.readers, ctx: ctx}
	for failed := ""; ; {
		node, err := d.readers.findReader(ctx, question{Image: imageID, Failed: failed})
		if err != nil {
			return err
		}
		_, err = d.nodes.ask(ctx, node, question{Kind: askCopy, Image: imageID})
		if err == nil || !r.mayRetry(node, err) {
			return err
		}
		failed = node
	}
}

// startCopy makes this node read the file of an image, if its disk has enough space for a held copy.
func (cs *Copies) startCopy(imageID string) error {
	r, _, _ := cs.images.record(imageID)
	r.ID = imageID // also if the node has forgotten the record
	size := r.Size
	if c := cs.newest(r.slot()); c != nil && c.state() >= reads { // it has its space already
		size = 0
	}
	if free, total := cs.folder.freeSpace(cs.tasks.ctx); float64(free-size) <= keptFree*float64(total) {
		return errNoSpace
	}
	c, err := cs.useCopy(imageID, func(other record) bool { return other.slot() == r.slot() })
	if err != nil {
		return err
	}
	c.update(func() { c.wanted = true })
	cs.leaveCopy(c)
	return nil
}

// useCompleteCopy returns the copy of an image if it is complete, else nil. A held copy comes first, so that all holds are
// on one file. The caller ends the use with leaveCopy.
func (cs *Copies) useCompleteCopy(imageID string) *fileCopy {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for _, onlyHeld := range []bool{true, false} {
		for _, c := range cs.ofImageLocked(imageID) {
			if c.state() == hasRead && (!onlyHeld || c.isHeldNow()) && c.addUser() {
				return c
			}
		}
	}
	return nil
}

// HoldImage creates or renews the hold of a host on a complete copy. A host must hold a withdrawn image already.
func (d *Disks) HoldImage(ctx context.Context, imageID, host string, withdrawn bool) error {
	if err := registry.CheckText("The name of the host", host, 255); err != nil {
		return err
	}
	_, err := d.nodes.askAll(ctx, electionTimeout, question{
		Kind: askHold, Image: imageID, Host: host, IsHeld: withdrawn,
	})
	if err != nil {
		return noDisk(err)
	}
	return nil
}

// EndHold ends the hold of a host, if there is one.
func (d *Disks) EndHold(ctx context.Context, imageID, host string) error {
	answer, err := d.nodes.askAll(ctx, electionTimeout, question{Kind: askEndOfHold, Image: imageID, Host: host})
	if string(answer) == isForeign {
		return registry.ErrForeignHold
	}
	if err != nil && !errors.Is(err, chunk.ErrNotFound) {
		return noDisk(err)
	}
	return nil
}

// HeldImage returns an image that a host holds, for a compute host to which the upstream service has refused it.
func (d *Disks) HeldImage(ctx context.Context, imageID string) (image.Image, error) {
	answer, err := d.nodes.askAll(ctx, electionTimeout, question{Kind: askHeldRecord, Image: imageID})
	if err != nil {
		if m, ok := d.withdrawnImage(imageID, d.cfg.MaxStaleness+d.cfg.OutageGrace); ok && !errors.Is(err, chunk.ErrNotFound) {
			return m, nil
		}
		return image.Image{}, noDisk(err)
	}
	w := withdrawn{since: time.Now()}
	if err := json.Unmarshal(answer, &w); err != nil {
		return image.Image{}, err
	}
	d.images.update(imageID, func(m *imageState) { m.withdrawn = w })
	return d.downloads.newFile(w.record).Image, nil
}

// IsHolder reports whether a user held an image when HeldImage last returned it. If the node with the copy names no
// users, all count.
func (d *Disks) IsHolder(_ context.Context, imageID, user string) (bool, error) {
	var w withdrawn
	d.images.ifKnown(imageID, func(m *imageState) { w = m.withdrawn })
	return !w.since.IsZero() && (w.Holders == nil || registry.IsHolder(user, w.Holders)), nil
}

// WithdrawnImage returns an image that HeldImage has returned less than Config.MaxStaleness ago. So not every read of
// a guest needs a request to the upstream service.
func (d *Disks) WithdrawnImage(imageID string) (image.Image, bool) {
	return d.withdrawnImage(imageID, d.cfg.MaxStaleness)
}

func (d *Disks) withdrawnImage(imageID string, age time.Duration) (image.Image, bool) {
	var w withdrawn
	d.images.ifKnown(imageID, func(m *imageState) { w = m.withdrawn })
	if w.since.IsZero() || time.Since(w.since) > age {
		return image.Image{}, false
	}
	return d.downloads.newFile(w.record).Image, true
}

// ReadOrder returns the blocks of an image in the order in which guests read them when they boot, or nil.
func (d *Disks) ReadOrder(ctx context.Context, imageID string) ([]uint32, error) {
	answer, err := d.nodes.askAll(ctx, electionTimeout, question{Kind: askReadOrder, Image: imageID})
	if errors.Is(err, chunk.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, noDisk(err)
	}
	return registry.StoredReadOrder(registry.DecodeReadOrder(answer)), nil
}

// SaveReadOrder stores the order of a boot.
func (d *Disks) SaveReadOrder(ctx context.Context, imageID string, blocks []uint32) error {
	order := registry.EncodeReadOrder(blocks[:min(len(blocks), maxReadOrder)])
	if _, err := d.nodes.askAll(ctx, electionTimeout, question{Kind: askSaveReadOrder, Image: imageID, Order: order}); err != nil {
		return noDisk(err)
	}
	return nil
}
