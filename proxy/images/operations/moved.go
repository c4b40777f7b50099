package operations

import (
	"context"
	"slices"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/hashing"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/image"
)

// A download survives a move of its image if Glimpse knows the hash of both locations. A Glance or Nova leaves no such
// hash, so the copy computes it from the data that it reads anyway.

// newProofWithHash is newProof, but also computes the first hash of data that another service has written.
func (s *Copier) newProofWithHash(m image.Image, t origin.Resolved) *verifier {
	p := s.newProof(m, t)
	// The hash queue judges the data of an image that is still importing.
	if t.NeedsFirstHash() && t.Object.Size > 0 && (m.Status == image.Active || m.Status == image.Deactivated) {
		chunks := s.geometry.ChunkCount(t.Object.Size)
		p.Digests = hashing.NewDigests(s.hashLimit, s.geometry, chunks, p.algo, s.hashAlgo)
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
	c, ok, err := s.registry.VerifiedContent(ctx, p.t.LocationID)
	i := slices.IndexFunc(m.Locations, isCopy)
	if err != nil || !ok || i < 0 {
		return err
	}
	c.LocationID = m.Locations[i].ID
	return s.registry.SaveContent(ctx, c, nil)
}

// saveFirstHash leaves the record as it is. The registry refuses the hash if the location has another version now.
func (p *verifier) saveFirstHash(ctx context.Context, imageID string) (saved bool, err error) {
	s, o := p.s, p.t.Object
	c := registry.VerifiedContent{LocationID: p.t.LocationID, Algo: s.hashAlgo, Size: o.Size}
	if c.Hash = p.Sum(c.Algo); c.Hash == "" || p.Size() != o.Size || !p.t.NeedsFirstHash() {
		return false, nil
	}
	c.Key = string(chunk.ContentKey(c.Algo, c.Hash, c.Size, ""))
	refused, err := s.registry.SaveHashes(ctx, []registry.HashedData{{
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
func (s *Copier) PrepareDownloads(ctx context.Context, m image.Image, from, to image.Location) error {
	if _, hashed, err := s.registry.VerifiedContent(ctx, to.ID); hashed || err != nil {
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
