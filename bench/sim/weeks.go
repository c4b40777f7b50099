package sim

import "math/rand/v2"

// Step is a boot or an upload in a cloud.
type Step struct {
	Image      int
	Nodes      []int // at which hypervisors download the image at once; none: the image is uploaded
	IsSnapshot bool
}

// Weeks creates the trace of a cloud. The images below catalog exist at the start, and their popularity follows Zipf's
// law. Every fourth boot starts a group of guests. New versions replace images, and most snapshots are never read.
func Weeks(seed uint64, nodes, catalog, length int) (steps []Step) {
	r := rand.New(rand.NewPCG(seed, 1))
	draw, byRank := zipf(r, 1, catalog), r.Perm(catalog)
	var snapshots []int
	for i := range length {
		s := Step{Image: catalog + i}
		switch percent, last := r.IntN(100), len(snapshots)-1; {
		case percent < 4:
			byRank[draw()] = s.Image
		case percent < 14:
			s.IsSnapshot, snapshots = true, append(snapshots, s.Image)
		case percent < 15 && last >= 0:
			s.Image, s.Nodes, snapshots = snapshots[last], r.Perm(nodes)[:1], snapshots[:last]
		case r.IntN(4) == 0 && nodes > 1:
			s.Image, s.Nodes = byRank[draw()], r.Perm(nodes)[:2+r.IntN(nodes-1)]
		default:
			s.Image, s.Nodes = byRank[draw()], r.Perm(nodes)[:1]
		}
		steps = append(steps, s)
	}
	return steps
}
