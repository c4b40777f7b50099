package twins

import (
	"context"
	"errors"

	"glimpse/backends"
	"glimpse/registry"
	"glimpse/registry/image"
)

// IsOneObject reports whether two locations in stores of different types lead to one object. Such locations are no
// twins, but a server such as RadosGW offers one bucket through both S3 and Swift. The error says why the stores
// prove neither.
func (g *Guard) IsOneObject(ctx context.Context, imageID string, a, b image.Location) (bool, error) {
	x, y := image.ParseObject(a.URL), image.ParseObject(b.URL)
	_, first := x.Place()
	_, second := y.Place()
	if a.IsTwin(b) || x.Key != y.Key || first != second {
		return false, nil
	}
	var copies []Copy
	for _, l := range []image.Location{a, b} {
		c, err := g.openInTime(ctx, registry.ImageLocation{ImageID: imageID, Location: l})
		if errors.Is(err, backends.ErrNotFound) {
			return false, nil
		} else if err != nil {
			return false, err
		}
		defer c.Close()
		if c.Facts().ID != "" { // a pool of Ceph can have the name of a bucket
			return false, nil
		}
		copies = append(copies, c)
	}
	return g.isSame(ctx, copies[0], copies[1])
}
