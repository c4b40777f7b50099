package operations

import (
	"context"
	"io"
	"slices"
	"sync"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/hashing"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/image"
)

// A download survives a move of its image if Glimpse knows the hash of both locations. A Glance or Nova leaves no such
// hash, so the copy computes it from the data that it reads anyway.

// newProofWithHash is newProof, but also computes the first hash of data that another service has written.
func (s *Service) newProofWithHash(m image.Image, t origin.Resolved) *verifier {
	p := s.newProof(m, t)
	// The hash queue judges the data of an image that is still importing.
	if t.NeedsFirstHash() && t.Object.Size > 0 && (m.Status == image.Active || m.Status == image.Deactivated) {
		chunks := s.cfg.Geometry.ChunkCount(t.Object.Size)
		p.Digests = hashing.NewDigests(s.cfg.HashLimit, s.cfg.Geometry, chunks, p.algo, s.cfg.HashAlgo)
	}
	return p
}

// passHashOn follows requireGood. It stores the hash for the location that was read, and for the location of m that
// isCopy selects. Otherwise the data is hashed when it is read again.
func (p *verifier) passHashOn(ctx context.Context, m image.Image, isCopy func(image.Location) bool) error {
	s := p.s
	if !p.t.Hashed {
		if saved, err := p.saveFirstHash(ctx, m.ID); !saved {
			return err
		}
	}
	c, ok, err := s.cfg.Registry.VerifiedContent(ctx, p.t.LocationID)
	i := slices.IndexFunc(m.Locations, isCopy)
	if err != nil || !ok || i < 0 {
		return err
	}
	c.LocationID = m.Locations[i].ID
	return s.cfg.Registry.SaveContent(ctx, c, nil)
}

// saveFirstHash leaves the record as it is. The registry refuses the hash if the location has another version now.
func (p *verifier) saveFirstHash(ctx context.Context, imageID string) (saved bool, err error) {
	s, o := p.s, p.t.Object
	c := registry.VerifiedContent{LocationID: p.t.LocationID, Algo: s.cfg.HashAlgo, Size: o.Size}
	if c.Hash = p.Sum(c.Algo); c.Hash == "" || p.Size() != o.Size || !p.t.NeedsFirstHash() {
		return false, nil
	}
	c.Key = string(chunk.ContentKey(c.Algo, c.Hash, c.Size, ""))
	refused, err := s.cfg.Registry.SaveHashes(ctx, []registry.HashedData{{
		ImageID: imageID, Content: c, Validator: o.Validator, Segments: p.EncodeManifest(), KeepsTime: true,
		Update: func(*image.Image) error { return nil },
	}})
	if err != nil || refused[0] != nil {
		return false, err
	}
	s.resolver.ContentSaved(c)
	return true, nil
}

// PrepareDownloads lets the downloads of the location from continue at the location to, whose data the caller has
// verified. If another service has made the copy, and Glimpse has no hash for the image, it reads all data of from.
func (s *Service) PrepareDownloads(ctx context.Context, m image.Image, from, to image.Location) error {
	if _, hashed, err := s.cfg.Registry.VerifiedContent(ctx, to.ID); hashed || err != nil {
		return err
	}
	t, err := s.resolver.ResolveUncached(ctx, m, from)
	if err != nil {
		return err
	}
	p := s.newProofWithHash(m, t)
	if t.NeedsFirstHash() {
		if _, err := s.reader.ReadAll(ctx, t, p); err != nil {
			return err
		}
		//mutate:false TestDownloadContinuesOnlyWithProvenData
		if err := p.requireGood(ctx); err != nil {
			return err
		}
	}
	return p.passHashOn(ctx, m, func(l image.Location) bool { return l.ID == to.ID })
}

// followingBody continues at another location when its own location leaves the image.
type followingBody struct {
	ctx      context.Context
	cancel   context.CancelFunc
	s        *Service
	copies   origin.Copies
	pos, end int64

	mu   sync.Mutex // for Close, which any goroutine may call
	body chunk.Body
}

func newFollowingBody(ctx context.Context, s *Service, c origin.Copies, body chunk.Body, off, n int64) *followingBody {
	b := &followingBody{s: s, copies: c, pos: off, end: off + n, body: body}
	b.ctx, b.cancel = context.WithCancel(ctx)
	return b
}

func (b *followingBody) Read(p []byte) (int, error) {
	for {
		n, err := b.body.Read(p)
		b.pos += int64(n)
		if err == nil || !b.follow(err) {
			return n, err
		}
		if n > 0 {
			return n, nil
		}
	}
}

// WriteTo passes w on as it is, so that the cache can still send without a copy.
func (b *followingBody) WriteTo(w io.Writer) (int64, error) {
	for start := b.pos; ; {
		n, err := b.body.WriteTo(w)
		b.pos += n
		if err == nil || !b.follow(err) {
			return b.pos - start, err
		}
	}
}

// follow reports whether the rest of the range is open at another location.
func (b *followingBody) follow(cause error) bool {
	// With chunk.WithEarlyBytes, the manifest has not proven a partial chunk.
	if b.pos == b.end || b.copies.Hashed && b.pos%b.s.cfg.Geometry.ChunkSize != 0 {
		return false
	}
	next, ok := b.copies.FindSuccessor(b.ctx, cause, b.s.cfg.Registry.Get)
	if !ok {
		return false
	}
	_ = b.body.Close() // the next reader may need its buffers
	body, err := b.s.cfg.Cache.Open(b.ctx, next.Object, b.pos, b.end-b.pos)
	if err != nil {
		return false
	}
	b.mu.Lock()
	b.copies, b.body = next, body
	b.mu.Unlock()
	if b.ctx.Err() != nil { // Close may have seen the former body
		_ = body.Close()
		return false
	}
	return true
}

func (b *followingBody) Close() error {
	b.cancel()
	b.mu.Lock()
	body := b.body
	b.mu.Unlock()
	return body.Close()
}
