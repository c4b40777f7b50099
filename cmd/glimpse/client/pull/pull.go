package pull

import (
	"context"
	"errors"
	"io"
	"time"

	"glimpse/cachestore/blake3"
	"glimpse/cmd/glimpse/client/imageapi"
)

// Config describes a download.
type Config struct {
	Session       *imageapi.Session
	Image         imageapi.Image     // Size must be set
	Manifest      *imageapi.Manifest // nil if not available
	ManifestErr   error              // why it is unknown if the image has a manifest; existing chunks in a part file are kept then
	Disk          *imageapi.Disk     // not nil: download the disk in the image instead of the image
	VerifyHash    bool               // also compute the hash of the image if the manifest proves it
	Nodes         []imageapi.Node    // nearest first, at least one
	Streams       int                // maximum number of parallel connections
	MaxNodes      int                // nodes to use at the same time
	StallTimeout  time.Duration      // after this time with almost no data, a transfer continues with another node
	GiveUpTimeout time.Duration      // maximum time without progress
	Progress      func(bytes int64)  // called with the number of new bytes, also concurrently
	OnRetry       func(cause error)  // called before a failed transfer is repeated, also concurrently; may be nil
}

// Report describes the result of a download.
type Report struct {
	Size            int64
	Fetched         int64  // correct bytes that were downloaded
	Reused          int64  // correct bytes of an earlier download
	Corrupt         int    // number of corrupt chunks
	FailedTransfers int    // number of failed transfers
	Nodes           int    // number of nodes that sent correct data
	HashAlgo        string // algorithm of the hash in the image's record; "" if the record has no hash
	HashProved      bool   // the manifest has proved this hash, so it was not computed again
	PartFile        string // part file that the next download can continue; "" if none
}

// Size returns the size of the file.
func (c Config) Size() int64 {
	if c.Disk != nil {
		return c.Disk.Size
	}
	return *c.Image.Size
}

func (c Config) reportRetry(cause error) {
	if c.OnRetry != nil && !excludesNode(cause) {
		c.OnRetry(cause)
	}
}

// manifestSuffices reports whether correct chunks prove the hash of the image, which costs much to compute.
func (c Config) manifestSuffices() bool {
	//mutate:replace TestOptionComputesImageHash !c.VerifyHash => true
	return !c.VerifyHash && c.Manifest.ProvesHash(c.Image)
}

// DownloadToFile downloads the image and replaces the file when the image is complete.
func (c Config) DownloadToFile(ctx context.Context, name string) (r Report, err error) {
	p, err := openPartFile(name, c)
	if err != nil {
		return r, err
	}
	defer p.close()
	switch {
	case c.Disk != nil:
		r, err = c.downloadDisk(ctx, p)
	case c.Manifest == nil:
		r, err = c.downloadStream(ctx, p)
	default:
		r, err = c.downloadChunks(ctx, p)
	}
	if imageapi.IsDamaged(err) || imageapi.CodeOf(err) == imageapi.NotFound {
		p.discard() // another attempt can't complete it
	}
	if err != nil && r.Fetched+r.Reused > 0 && p.checkIdentity() == nil {
		r.PartFile = p.file.Name()
	}
	return r, err
}

// orderedDownload fetches an image in order, over one connection at a time.
type orderedDownload struct {
	Config
	nodes        *nodePool
	lastProgress time.Time
	corrupt      []*node // nodes that sent wrong data at the current position
	maxCorrupt   int     // after this number of wrong copies, the download fails
	next         int     // chunk to write
	report       Report
}

func (c Config) newOrderedDownload() orderedDownload {
	return orderedDownload{
		Config: c, nodes: newNodePool(c.Session, c.Nodes, 1), lastProgress: time.Now(), maxCorrupt: max(3, len(c.Nodes)) + 1,
		report: Report{Size: c.Size()},
	}
}

// DownloadToWriter writes the image in order. Without a manifest, only the error at the end reports corrupt data.
func (c Config) DownloadToWriter(ctx context.Context, w io.Writer) (r Report, err error) {
	if c.Disk == nil && c.Manifest == nil {
		s := c.newStreamDownload(forwardSink{w})
		err := s.run(ctx)
		return s.report, err
	}
	d := c.newOrderedDownload()
	if c.Disk != nil {
		err = d.writeDisk(ctx, w)
	} else {
		err = d.writeChunks(ctx, w)
	}
	d.report.Nodes = len(d.nodes.deliveringNodes())
	return d.report, err
}

// fetch calls do with one node after the other, until it succeeds. Errors are the fault of the node, except for fatalError.
func (d *orderedDownload) fetch(ctx context.Context, do func(*node) error) error {
	for {
		n, err := d.nodes.acquireWithin(ctx, d.GiveUpTimeout-time.Since(d.lastProgress), avoidList{corrupt: d.corrupt})
		if err != nil {
			return err
		}
		err = do(n)
		var f *fatalError
		switch {
		case err == nil:
			d.nodes.release(n)
			//mutate:delete TestOrderedDownloadStaysWithNodeThatDelivers
			d.nodes.prefer(n) // a silent node would cost its timeout again for each range
			return nil
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case errors.As(err, &f):
			return f.error
		case imageapi.IsDamaged(err), imageapi.IsReplaced(err):
			return err
		case imageapi.CodeOf(err) == imageapi.WrongData:
			d.report.Corrupt++
			if d.corrupt = append(d.corrupt, n); len(d.corrupt) >= d.maxCorrupt {
				return err
			}
		default:
			d.report.FailedTransfers++
			if time.Since(d.lastProgress) > d.GiveUpTimeout {
				return err
			}
		}
		d.nodes.releaseFailed(n, err)
		d.reportRetry(err)
	}
}

func (d *orderedDownload) write(w io.Writer, n *node, data []byte) error {
	if _, err := w.Write(data); err != nil {
		return &fatalError{err}
	}
	d.nodes.markDelivered(n)
	d.report.Fetched += int64(len(data))
	d.lastProgress, d.corrupt = time.Now(), nil
	d.Progress(int64(len(data)))
	return nil
}

func (d *orderedDownload) writeDisk(ctx context.Context, w io.Writer) error {
	d.report.HashAlgo, d.report.HashProved = "blake3", true
	for d.report.Fetched < d.Size() {
		err := d.fetch(ctx, func(n *node) error {
			blocks := d.blockRange(d.report.Fetched, d.report.Fetched+imageapi.MaxBlocks*imageapi.BlockSize)
			return d.Session.ReadBlocks(ctx, n.URL, *d.Disk, blocks, d.StallTimeout, func(_ uint32, data []byte, _ [32]byte) error { return d.write(w, n, data) })
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (d *orderedDownload) writeChunks(ctx context.Context, w io.Writer) (err error) {
	m, verifier, proved := d.Manifest, imageapi.NewVerifier(d.Image), d.manifestSuffices()
	if !proved {
		w = io.MultiWriter(w, verifier)
	}
	buf, zeros := make([]byte, m.ChunkSize), make([]byte, m.ChunkSize)
	for d.next < len(m.Digests) {
		if m.IsZero(d.next) {
			_, length := m.ChunkRange(d.next)
			if _, err := w.Write(zeros[:length]); err != nil {
				return err
			}
			d.next, d.lastProgress = d.next+1, time.Now()
			d.Progress(length)
		} else if err := d.fetch(ctx, func(n *node) error { return d.writeRange(ctx, w, n, buf) }); err != nil {
			return err
		}
	}
	if proved {
		d.report.HashAlgo, d.report.HashProved = verifier.Algo, true
		return nil
	}
	d.report.HashAlgo, err = verifier.Finish()
	return err
}

// writeRange writes the chunks up to the next chunk of zeros.
func (d *orderedDownload) writeRange(ctx context.Context, w io.Writer, n *node, buf []byte) error {
	m, end := d.Manifest, d.next+1
	for end < len(m.Digests) && !m.IsZero(end) {
		end++
	}
	off, _ := m.ChunkRange(d.next)
	last, length := m.ChunkRange(end - 1)
	body, err := d.Session.OpenRange(ctx, n.URL, d.Image.ID, off, last+length-off, m.Size, d.StallTimeout)
	if err != nil {
		return err
	}
	defer body.Close()
	var h blake3.Hasher
	for ; d.next < end; d.next++ {
		_, length := m.ChunkRange(d.next)
		digest, _, err := readChunk(body, buf[:length], &h)
		if err != nil {
			return imageapi.Wrap(imageapi.Unreachable, err, "the transfer from "+n.URL+" failed")
		}
		//mutate:false TestChunkDownloadSucceedsWithOneGoodNode
		if digest != m.Digests[d.next] {
			return imageapi.Errorf(imageapi.WrongData, "chunk %d from %s is corrupt", d.next, n.URL)
		}
		if err := d.write(w, n, buf[:length]); err != nil {
			return err
		}
	}
	return nil
}
