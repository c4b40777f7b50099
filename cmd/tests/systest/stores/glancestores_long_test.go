//go:build long

package stores

import (
	"testing"
	"time"
)

// Glance and Glimpse use the same stores of every type. Each serves and deletes the images
// of the other. Both write the same locations, with and without encryption. Glimpse also
// serves locations in older forms.
func TestGlanceAndGlimpseShareStores(t *testing.T) {
	began := time.Now()
	p := newSharedDeployment(t)
	t.Logf("started in %v", time.Since(began))
	for _, s := range p.stores {
		t.Run(s.ID, func(t *testing.T) {
			p.of(t).exchange(s, true, false)
			p.of(t).oldForms(s)
		})
	}
	const key = "0123456789abcdef"
	p.g.Stop()
	p.startGlance("metadata_encryption_key = " + key)
	p.n.Stop()
	p.n.Start("api.metadata_encryption_key=" + key)
	p.encrypted = true
	for _, s := range p.stores {
		t.Run(s.ID+" encrypted", func(t *testing.T) { p.of(t).exchange(s, true) })
	}
	t.Logf("%d stores in %v", len(p.stores), time.Since(began))
}
