package auditing

import (
	"context"
	"time"

	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

// uncheckedMax limits the locations without a first hash that one run looks at.
const uncheckedMax = 10_000

// HashUnchecked makes a run begin at once. From now on, each run first hashes the images that Glimpse has never
// compared with their hash, so that few guests must wait for that.
func (a *Auditor) HashUnchecked() {
	a.hashesUnchecked.Store(true)
	pause.Wake(a.reports.wake)
}

// auditUnchecked leaves out the images that downloads hash now, because the store would send their data twice.
func (p *pass) auditUnchecked(ctx context.Context, end time.Time) error {
	all, err := p.config.Audits.UncheckedLocations(ctx, uncheckedMax)
	p.isFirstHash = true
	defer func() { p.isFirstHash = false }()
	for _, d := range all {
		if err != nil || time.Now().After(end) {
			break
		}
		err = p.auditListed(ctx, d, func(m image.Image, _ image.Location) bool {
			return !p.config.Hashing.IsReading(m.ID) && !p.isHashed(ctx, m)
		})
	}
	return err
}

// isHashed is false if the database does not answer.
func (a *Auditor) isHashed(ctx context.Context, m image.Image) bool {
	for _, l := range m.Locations {
		if _, hashed, _ := a.config.Registry.VerifiedContent(ctx, l.ID); hashed {
			return true
		}
	}
	return false
}
