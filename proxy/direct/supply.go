package direct

import (
	"math"
	"math/bits"
	"slices"
	"time"
)

// Data names the data of an image in the cache. The zero value is unknown data.
type Data struct {
	Key  string `json:"key"`
	Size int64  `json:"size"`
}

// sampleCount places in the data stand for all of it.
const sampleCount = 32

// samples has one bit for each place.
type samples struct {
	Owned  uint32 `json:"owned,omitempty"` // the node supplies the other nodes of its zone with this place
	Cached uint32 `json:"cached,omitempty"`
}

func (s *Service) sample(d Data) (all samples) {
	for i := int64(0); i < sampleCount && d.Size > 0; i++ {
		owned, cached := s.cfg.Locate(d, d.Size/(2*sampleCount)*(2*i+1))
		if owned {
			all.Owned |= 1 << i
		}
		if cached {
			all.Cached |= 1 << i
		}
	}
	return all
}

// supplyLoad returns how many copies of the data a node must still send to the other targets. They use the same link as its
// clients, and the clients of the other targets wait for them. The owner of a small image would otherwise end a storm last.
func supplyLoad(owner *candidate, targets []*candidate) int {
	missing := 0
	for _, other := range targets {
		if other != owner && other.Zone == owner.Zone {
			missing += bits.OnesCount32(owner.answer.Samples.Owned &^ other.answer.Samples.Cached)
		}
	}
	return int(math.Round(float64(missing) / sampleCount))
}

const (
	// supplyTime limits the wait for copies, and supplyInterval is the time between two questions meanwhile.
	supplyTime, supplyInterval = 5 * time.Second, 200 * time.Millisecond
	// maxArrivals limits the data that a target remembers for supplyTime.
	maxArrivals = 1024
)

// isSupplying reports whether a node owns all of the data, and other targets are just reading it from there. A client of this
// node would take a share of the link from these copies, for which several clients each are waiting. The copies of so little data
// end soon, and then all targets are equal.
func isSupplying(owner *candidate, targets []*candidate) bool {
	return owner.answer.Samples.Owned == math.MaxUint32 && slices.ContainsFunc(targets, func(other *candidate) bool {
		return other != owner && other.Zone == owner.Zone && other.answer.Reads && other.answer.Samples.Cached != math.MaxUint32
	})
}
